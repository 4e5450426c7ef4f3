//! SyncGroup (key 14): the leader of a group says who reads what, and every member is told its part.

use std::sync::Arc;

use base::limits::REQUEST_DEADLINE_MAX;
use coordinator::{Assigned, GroupsReply, GroupsRequest, Sync};
use kafka_protocol::messages::{SyncGroupRequest, SyncGroupResponse};

use super::{ask_and_wait, member, text, unexpected};
use crate::call::Call;

pub(crate) async fn answer(call: Arc<Call>, request: SyncGroupRequest) -> SyncGroupResponse {
    let assignments =
        request.assignments.into_iter().map(|it| Assigned { member: text(&it.member_id), assignment: it.assignment });
    let instance = request.group_instance_id.as_ref();
    let sync = Sync {
        member: member(&request.group_id, request.generation_id, &request.member_id, instance),
        protocol_type: request.protocol_type.as_ref().map(text),
        protocol: request.protocol_name.as_ref().map(text),
        assignments: assignments.collect(),
    };
    // The coordinator knows how long the leader may take.
    let answer = ask_and_wait(&call, &request.group_id, REQUEST_DEADLINE_MAX, GroupsRequest::Sync(sync));
    // A rebalance can take minutes. Do not keep the snapshot of the caller's rights alive for that long.
    drop(call);
    let response = SyncGroupResponse::default();
    match answer.await {
        Ok(GroupsReply::Synced(synced)) => response
            .with_protocol_type(Some(synced.protocol_type.into()))
            .with_protocol_name(Some(synced.protocol.into()))
            .with_assignment(synced.assignment),
        Ok(other) => response.with_error_code(unexpected(other).error().code()),
        Err(failure) => response.with_error_code(failure.error().code()),
    }
}
