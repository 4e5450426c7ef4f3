//! ConsumerGroupHeartbeat (key 68; KIP-848): a member joins, stays or leaves, and is told which partitions to read.

use std::sync::Arc;

use auth::acl::ResourceType;
use base::TopicId;
use base::limits::REQUEST_DEADLINE_DEFAULT;
use coordinator::{Assignment, ConsumerHeartbeat, ConsumerHeartbeatReply, GroupError, GroupsReply, GroupsRequest};
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, consumer_group_heartbeat_request as request,
    consumer_group_heartbeat_response as response,
};

use super::{Failure, ask, text, unexpected};
use crate::call::Call;
use crate::client::Client;
use crate::topics::Uuid;

/// Since when members choose their own ids (KIP-1082).
const OWN_MEMBER_ID_SINCE: i16 = 1;

pub(crate) async fn answer(
    call: Arc<Call>,
    client: Client,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    let mut topics = request.subscribed_topic_names.iter().flatten();
    let authorized = call.caller.authorize(ResourceType::Group, &request.group_id);
    if let Err(denied) =
        authorized.and_then(|()| topics.try_for_each(|it| call.caller.authorize(ResourceType::Topic, it)))
    {
        return refused(&Failure::Denied(denied));
    }
    if call.version >= OWN_MEMBER_ID_SINCE && request.member_id.is_empty() {
        let invalid = GroupError::InvalidRequest { reason: "the member id is empty".to_owned() };
        return refused(&Failure::Refused(invalid));
    }
    let heartbeat = ConsumerHeartbeat {
        group_id: text(&request.group_id),
        member_id: text(&request.member_id),
        member_epoch: request.member_epoch,
        instance_id: request.instance_id.as_ref().map(text),
        rack_id: request.rack_id.as_ref().map(text),
        client_id: text(&client.id),
        client_host: client.host_as_shown(),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|ms| *ms >= 0),
        subscribed_topic_names: request.subscribed_topic_names.map(|names| names.iter().map(|it| text(it)).collect()),
        subscribed_topic_regex: request.subscribed_topic_regex.as_ref().map(text),
        subject: call.caller.rights.subject().cloned(),
        server_assignor: request.server_assignor.as_ref().map(text),
        topic_partitions: request.topic_partitions.map(owned),
    };
    let heartbeat = GroupsRequest::ConsumerHeartbeat(Box::new(heartbeat));
    let answer = ask(&call, &request.group_id, REQUEST_DEADLINE_DEFAULT, heartbeat);
    match answer.await {
        Ok(GroupsReply::ConsumerHeartbeat(reply)) => success(reply),
        Ok(other) => refused(&unexpected(other)),
        Err(failure) => refused(&failure),
    }
}

fn owned(topics: Vec<request::TopicPartitions>) -> Assignment {
    let mut owned = Assignment::new();
    for topic in topics.into_iter().filter(|topic| !topic.partitions.is_empty()) {
        owned.entry(TopicId(topic.topic_id.into_bytes())).or_default().extend(topic.partitions);
    }
    owned
}

fn success(reply: ConsumerHeartbeatReply) -> ConsumerGroupHeartbeatResponse {
    let assignment = reply.assignment.map(|assignment| {
        let topics = assignment.into_iter().map(|(topic, partitions)| {
            response::TopicPartitions::default()
                .with_topic_id(Uuid::from_bytes(topic.0))
                .with_partitions(partitions.into_iter().collect())
        });
        response::Assignment::default().with_topic_partitions(topics.collect())
    });
    ConsumerGroupHeartbeatResponse::default()
        .with_member_id(Some(reply.member_id.into()))
        .with_member_epoch(reply.member_epoch)
        .with_heartbeat_interval_ms(reply.heartbeat_interval_ms)
        .with_assignment(assignment)
}

fn refused(failure: &Failure) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse::default()
        .with_error_code(failure.error().code())
        .with_error_message(failure.message())
}
