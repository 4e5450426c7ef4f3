//! LeaveGroup (key 13): members leave, or an administrator removes them.

use std::sync::Arc;

use base::limits::REQUEST_DEADLINE_DEFAULT;
use coordinator::{GroupError, GroupsReply, GroupsRequest, Leaving};
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::{LeaveGroupRequest, LeaveGroupResponse};

use super::{ask, text, unexpected};
use crate::call::Call;
use crate::errors;

/// Since when several members can leave at once, each with its own error (KIP-345).
const SEVERAL_SINCE: i16 = 3;

pub(crate) async fn answer(call: Arc<Call>, request: LeaveGroupRequest) -> LeaveGroupResponse {
    let several = call.version >= SEVERAL_SINCE;
    let members =
        if several { request.members } else { vec![MemberIdentity::default().with_member_id(request.member_id)] };
    let leaving = |it: &MemberIdentity| Leaving {
        member: text(&it.member_id),
        instance: it.group_instance_id.as_ref().map(text),
    };
    let leave = GroupsRequest::Leave { group: text(&request.group_id), members: members.iter().map(leaving).collect() };
    let answer = ask(&call, &request.group_id, REQUEST_DEADLINE_DEFAULT, leave);
    let response = LeaveGroupResponse::default();
    match answer.await {
        Ok(GroupsReply::Left(left)) if several => {
            let left = members.into_iter().zip(left).map(|(member, refusal)| one(member, refusal.as_ref()));
            response.with_members(left.collect())
        }
        Ok(GroupsReply::Left(left)) => response.with_error_code(code(left.first().and_then(Option::as_ref))),
        Ok(other) => response.with_error_code(unexpected(other).error().code()),
        Err(failure) => response.with_error_code(failure.error().code()),
    }
}

fn one(member: MemberIdentity, refusal: Option<&GroupError>) -> MemberResponse {
    MemberResponse::default()
        .with_member_id(member.member_id)
        .with_group_instance_id(member.group_instance_id)
        .with_error_code(code(refusal))
}

fn code(refusal: Option<&GroupError>) -> i16 {
    refusal.map_or(0, |refusal| errors::refused_by_coordinator(refusal).code())
}
