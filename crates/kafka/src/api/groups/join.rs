//! JoinGroup (key 11): a consumer joins its group, and waits until the others have done so too.

use std::sync::Arc;

use base::Millis;
use base::limits::REQUEST_DEADLINE_MAX;
use coordinator::{GroupError, GroupsReply, GroupsRequest, Join, Joined, JoinedMember, Protocol};
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use kafka_protocol::protocol::StrBytes;

use super::{Failure, ask_and_wait, text, unexpected};
use crate::call::Call;
use crate::client::Client;
use crate::limits::GROUP_JOIN_SLACK;

/// Since when a new member first asks for an id (KIP-394).
const MEMBER_ID_REQUIRED_SINCE: i16 = 4;
/// Since when the answer has no protocol, instead of an empty name, after an error.
const NULL_PROTOCOL_SINCE: i16 = 7;
/// Since when a leader can be told to skip the assignment (KIP-814).
const SKIP_ASSIGNMENT_SINCE: i16 = 9;

pub(crate) async fn answer(call: Arc<Call>, client: Client, request: JoinGroupRequest) -> JoinGroupResponse {
    let version = call.version;
    let rebalance_timeout_ms = if version == 0 { request.session_timeout_ms } else { request.rebalance_timeout_ms };
    let patience = Millis(u64::try_from(rebalance_timeout_ms).unwrap_or(0) + GROUP_JOIN_SLACK.0);
    let protocol = |name: &StrBytes, metadata| Protocol { name: text(name), metadata };
    let join = Join {
        group: text(&request.group_id),
        member: text(&request.member_id),
        instance: request.group_instance_id.as_ref().map(text),
        client_id: text(&client.id),
        client_host: client.host_as_shown(),
        session_timeout_ms: request.session_timeout_ms,
        rebalance_timeout_ms,
        protocol_type: text(&request.protocol_type),
        protocols: request.protocols.into_iter().map(|it| protocol(&it.name, it.metadata)).collect(),
        needs_member_id: version >= MEMBER_ID_REQUIRED_SINCE && request.group_instance_id.is_none(),
        can_skip_assignment: version >= SKIP_ASSIGNMENT_SINCE,
    };
    let deadline = patience.min(REQUEST_DEADLINE_MAX);
    let answer = ask_and_wait(&call, &request.group_id, deadline, GroupsRequest::Join(join));
    // A rebalance can take minutes. Do not keep the snapshot of the caller's rights alive for that long.
    drop(call);
    match answer.await {
        Ok(GroupsReply::Joined(joined)) => success(joined),
        Ok(other) => refused(&unexpected(other), request.member_id, version),
        Err(failure) => refused(&failure, request.member_id, version),
    }
}

fn success(joined: Joined) -> JoinGroupResponse {
    let member = |it: JoinedMember| {
        JoinGroupResponseMember::default()
            .with_member_id(it.member.into())
            .with_group_instance_id(it.instance.map(StrBytes::from_string))
            .with_metadata(it.metadata)
    };
    JoinGroupResponse::default()
        .with_generation_id(joined.generation)
        .with_protocol_type(Some(joined.protocol_type.into()))
        .with_protocol_name(Some(joined.protocol.into()))
        .with_leader(joined.leader.into())
        .with_skip_assignment(joined.skip_assignment)
        .with_member_id(joined.member.into())
        .with_members(joined.members.into_iter().map(member).collect())
}

fn refused(failure: &Failure, member: StrBytes, version: i16) -> JoinGroupResponse {
    let member = match failure {
        Failure::Refused(GroupError::MemberIdRequired { member }) => member.clone().into(),
        _ => member,
    };
    JoinGroupResponse::default()
        .with_error_code(failure.error().code())
        .with_protocol_name((version < NULL_PROTOCOL_SINCE).then(StrBytes::default))
        .with_member_id(member)
}
