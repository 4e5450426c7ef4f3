//! ListGroups (key 16): the groups that this node coordinates. Tools ask every node.

use std::sync::Arc;

use auth::acl::{AclOperation, ResourceType};
use base::ErrorCode;
use base::limits::REQUEST_DEADLINE_DEFAULT;
use coordinator::{GroupsReply, GroupsRequest, Listed};
use engine::Target;
use futures::future::join_all;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{GroupId, ListGroupsRequest, ListGroupsResponse};
use kafka_protocol::protocol::StrBytes;
use metadata::CoordinatorKind;

use super::{Failure, ask_at, unexpected};
use crate::call::Call;

pub(crate) async fn answer(call: Arc<Call>, request: ListGroupsRequest) -> ListGroupsResponse {
    let metadata = call.broker.metadata();
    let coordinators = metadata.coordinators.get(&CoordinatorKind::ConsumerGroups).into_iter().flatten();
    let ask =
        |coordinator: &_| ask_at(&call, *coordinator, Target::Here, REQUEST_DEADLINE_DEFAULT, GroupsRequest::List);
    let answers = join_all(coordinators.map(ask).collect::<Vec<_>>());
    // Do not keep this version of the metadata alive while waiting for the coordinator.
    drop(metadata);
    let (mut groups, mut error_code) = (Vec::new(), 0);
    for answer in answers.await {
        match answer {
            Ok(GroupsReply::Listed(listed)) => {
                groups.extend(listed.into_iter().filter(|group| is_wanted(&request, group)).map(describe));
            }
            // Another node coordinates those groups, and lists them.
            Err(Failure::Failed(ErrorCode::NotLeader)) => {}
            Ok(other) => error_code = unexpected(other).error().code(),
            Err(failure) => error_code = failure.error().code(),
        }
    }
    if !call.caller.may_on_cluster(AclOperation::Describe) {
        groups.retain(|it| call.caller.sees(ResourceType::Group, &it.group_id));
    }
    ListGroupsResponse::default().with_error_code(error_code).with_groups(groups)
}

fn is_wanted(request: &ListGroupsRequest, group: &Listed) -> bool {
    let has = |filter: &[StrBytes], value: &str| {
        filter.is_empty() || filter.iter().any(|wanted| wanted.eq_ignore_ascii_case(value))
    };
    has(&request.states_filter, group.state.as_str()) && has(&request.types_filter, group.kind.as_str())
}

fn describe(group: Listed) -> ListedGroup {
    ListedGroup::default()
        .with_group_id(GroupId(group.group.into()))
        .with_protocol_type(group.protocol_type.into())
        .with_group_state(group.state.as_str().into())
        .with_group_type(group.kind.as_str().into())
}
