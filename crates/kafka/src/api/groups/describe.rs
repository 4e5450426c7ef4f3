//! DescribeGroups (key 15): members of groups, and what each of them reads.

use auth::acl::ResourceType;
use base::limits::REQUEST_DEADLINE_DEFAULT;
use coordinator::{Described, GroupState, GroupsReply, GroupsRequest, MemberRecord};
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse};
use kafka_protocol::protocol::StrBytes;

use super::{ask, text, unexpected};
use crate::api::distinct;
use crate::call::Call;
use crate::dispatch::{Context, Outcome};

/// Since when an unknown group is an error (KIP-1043). Before, it is a dead one.
const NOT_FOUND_SINCE: i16 = 6;

pub(crate) fn start(call: &Call, context: Context, request: DescribeGroupsRequest) -> BoxFuture<'static, Outcome> {
    let groups = distinct(request.groups).into_iter().map(|group_id| {
        let operations =
            request.include_authorized_operations.then(|| call.caller.operations(ResourceType::Group, &group_id));
        let describe = GroupsRequest::Describe { group: text(&group_id) };
        let answer = ask(call, &group_id, REQUEST_DEADLINE_DEFAULT, describe);
        async move {
            let mut response = DescribedGroup::default().with_group_id(group_id);
            response.authorized_operations = operations.unwrap_or(response.authorized_operations);
            match answer.await {
                Ok(GroupsReply::Described(Some(group))) => success(response, *group),
                Ok(GroupsReply::Described(None)) => unknown(response, context.version),
                Ok(other) => response.with_error_code(unexpected(other).error().code()),
                Err(failure) => response.with_error_code(failure.error().code()),
            }
        }
    });
    let groups = join_all(groups.collect::<Vec<_>>());
    async move { context.answer(DescribeGroupsResponse::default().with_groups(groups.await)) }.boxed()
}

fn unknown(response: DescribedGroup, version: i16) -> DescribedGroup {
    let response = response.with_group_state(StrBytes::from_static_str("Dead"));
    if version < NOT_FOUND_SINCE {
        return response;
    }
    let message = format!("there is no group '{}'", response.group_id.as_str());
    response
        .with_error_code(ResponseError::GroupIdNotFound.code())
        .with_error_message(Some(StrBytes::from_string(message)))
}

fn success(response: DescribedGroup, group: Described) -> DescribedGroup {
    let Described { state, record } = group;
    // While a group rebalances, nobody has agreed on anything yet.
    let stable = state == GroupState::Stable;
    let protocol = record.protocol.filter(|_| stable).unwrap_or_default();
    let member = |(id, member): (String, MemberRecord)| {
        DescribedGroupMember::default()
            .with_member_id(StrBytes::from_string(id))
            .with_group_instance_id(member.instance.map(StrBytes::from_string))
            .with_client_id(StrBytes::from_string(member.client_id))
            .with_client_host(StrBytes::from_string(member.client_host))
            .with_member_metadata(if stable { member.metadata } else { bytes::Bytes::new() })
            .with_member_assignment(member.assignment)
    };
    response
        .with_group_state(StrBytes::from_static_str(state.as_str()))
        .with_protocol_type(StrBytes::from_string(record.protocol_type))
        .with_protocol_data(StrBytes::from_string(protocol))
        .with_members(record.members.into_iter().map(member).collect())
}
