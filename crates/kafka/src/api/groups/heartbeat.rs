//! Heartbeat (key 12): a member is alive, and learns whether its group rebalances.

use std::sync::Arc;

use base::limits::REQUEST_DEADLINE_DEFAULT;
use coordinator::GroupsRequest;
use kafka_protocol::messages::{HeartbeatRequest, HeartbeatResponse};

use super::{ask, member};
use crate::call::Call;

pub(crate) async fn answer(call: Arc<Call>, request: HeartbeatRequest) -> HeartbeatResponse {
    let HeartbeatRequest { group_id, generation_id, member_id, group_instance_id, .. } = request;
    let member = member(&group_id, generation_id, &member_id, group_instance_id.as_ref());
    let answer = ask(&call, &group_id, REQUEST_DEADLINE_DEFAULT, GroupsRequest::Heartbeat(member));
    let error_code = answer.await.err().map_or(0, |failure| failure.error().code());
    HeartbeatResponse::default().with_error_code(error_code)
}
