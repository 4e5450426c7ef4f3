//! SyncGroup (key 14): the leader of a group says who reads what, and every member is told its part.

use base::limits::REQUEST_DEADLINE_MAX;
use coordinator::{Assigned, GroupsReply, GroupsRequest, Sync};
use futures::FutureExt;
use futures::future::BoxFuture;
use kafka_protocol::messages::{SyncGroupRequest, SyncGroupResponse};
use kafka_protocol::protocol::StrBytes;

use super::{ask_and_wait, member, text, unexpected};
use crate::call::Call;
use crate::dispatch::{Context, Outcome};

pub(crate) fn start(call: &Call, context: Context, request: SyncGroupRequest) -> BoxFuture<'static, Outcome> {
    let assignments = request.assignments.into_iter();
    let sync = Sync {
        member: member(
            &request.group_id,
            request.generation_id,
            &request.member_id,
            request.group_instance_id.as_ref(),
        ),
        protocol_type: request.protocol_type.as_ref().map(text),
        protocol: request.protocol_name.as_ref().map(text),
        assignments: assignments
            .map(|it| Assigned { member: text(&it.member_id), assignment: it.assignment })
            .collect(),
    };
    // The coordinator knows how long the leader may take.
    let answer = ask_and_wait(call, &request.group_id, REQUEST_DEADLINE_MAX, GroupsRequest::Sync(sync));
    async move {
        let failure = match answer.await {
            Ok(GroupsReply::Synced(synced)) => {
                let response = SyncGroupResponse::default()
                    .with_protocol_type(Some(StrBytes::from_string(synced.protocol_type)))
                    .with_protocol_name(Some(StrBytes::from_string(synced.protocol)))
                    .with_assignment(synced.assignment);
                return context.answer(response);
            }
            Ok(other) => unexpected(other),
            Err(failure) => failure,
        };
        context.answer(SyncGroupResponse::default().with_error_code(failure.error().code()))
    }
    .boxed()
}
