//! Heartbeat (key 12): a member is alive, and learns whether its group rebalances.

use base::limits::REQUEST_DEADLINE_DEFAULT;
use coordinator::GroupsRequest;
use futures::FutureExt;
use futures::future::BoxFuture;
use kafka_protocol::messages::{HeartbeatRequest, HeartbeatResponse};

use super::{ask, member};
use crate::call::Call;
use crate::dispatch::{Context, Outcome};

pub(crate) fn start(call: &Call, context: Context, request: HeartbeatRequest) -> BoxFuture<'static, Outcome> {
    let HeartbeatRequest { group_id, generation_id, member_id, group_instance_id, .. } = request;
    let member = member(&group_id, generation_id, &member_id, group_instance_id.as_ref());
    let answer = ask(call, &group_id, REQUEST_DEADLINE_DEFAULT, GroupsRequest::Heartbeat(member));
    async move {
        let error_code = answer.await.err().map_or(0, |failure| failure.error().code());
        context.answer(HeartbeatResponse::default().with_error_code(error_code))
    }
    .boxed()
}
