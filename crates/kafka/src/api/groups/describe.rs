//! DescribeGroups (key 15): members of groups, and what each of them reads.

use std::sync::Arc;

use auth::acl::ResourceType;
use base::limits::REQUEST_DEADLINE_DEFAULT;
use coordinator::{Described, GroupState, GroupsReply, GroupsRequest, MemberRecord};
use futures::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse};
use kafka_protocol::protocol::StrBytes;

use super::{ask, text, unexpected};
use crate::api::distinct;
use crate::call::Call;

/// Since when an unknown group is an error (KIP-1043). Before, it is a dead one.
const NOT_FOUND_SINCE: i16 = 6;

pub(crate) async fn answer(call: Arc<Call>, request: DescribeGroupsRequest) -> DescribeGroupsResponse {
    let group_ids = distinct(request.groups);
    let groups = group_ids.iter().map(|group_id| async {
        let mut response = DescribedGroup::default().with_group_id(group_id.clone());
        if request.include_authorized_operations {
            response.authorized_operations = call.caller.operations(ResourceType::Group, group_id);
        }
        match ask(&call, group_id, REQUEST_DEADLINE_DEFAULT, GroupsRequest::Describe { group: text(group_id) }).await {
            Ok(GroupsReply::Described(Some(group))) => success(response, *group),
            Ok(GroupsReply::Described(None)) => unknown(response, call.version),
            Ok(other) => response.with_error_code(unexpected(other).error().code()),
            Err(failure) => response.with_error_code(failure.error().code()),
        }
    });
    DescribeGroupsResponse::default().with_groups(join_all(groups).await)
}

fn unknown(response: DescribedGroup, version: i16) -> DescribedGroup {
    let response = response.with_group_state("Dead".into());
    if version < NOT_FOUND_SINCE {
        return response;
    }
    let message = format!("there is no group '{}'", response.group_id.as_str());
    response.with_error_code(ResponseError::GroupIdNotFound.code()).with_error_message(Some(message.into()))
}

fn success(response: DescribedGroup, group: Described) -> DescribedGroup {
    let Described { state, record } = group;
    // While a group rebalances, nobody has agreed on anything yet.
    let stable = state == GroupState::Stable;
    let protocol = record.protocol.filter(|_| stable).unwrap_or_default();
    let member = |(id, member): (String, MemberRecord)| {
        DescribedGroupMember::default()
            .with_member_id(id.into())
            .with_group_instance_id(member.instance.map(StrBytes::from_string))
            .with_client_id(member.client_id.into())
            .with_client_host(member.client_host.into())
            .with_member_metadata(if stable { member.metadata } else { bytes::Bytes::new() })
            .with_member_assignment(member.assignment)
    };
    response
        .with_group_state(state.as_str().into())
        .with_protocol_type(record.protocol_type.into())
        .with_protocol_data(protocol.into())
        .with_members(record.members.into_iter().map(member).collect())
}
