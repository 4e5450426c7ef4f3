//! ShareGroupHeartbeat (key 76) and ShareGroupDescribe (key 77).

use std::sync::Arc;

use auth::acl::ResourceType;
use coordinator::GroupsReply;
use coordinator::share::{ShareCall, ShareHeartbeat, ShareMember, ShareReply};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    GroupId, ShareGroupDescribeRequest, ShareGroupDescribeResponse, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse, TopicName, share_group_describe_response as described,
    share_group_heartbeat_response as beat,
};

use super::Refusal;
use crate::call::Call;
use crate::client::Client;
use crate::topics::{TopicRef, Uuid, View};

pub(crate) async fn heartbeat(
    call: Arc<Call>,
    client: Client,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    try_heartbeat(&call, &client, request).await.unwrap_or_else(|(error, message)| {
        ShareGroupHeartbeatResponse::default().with_error_code(error.code()).with_error_message(message.map(Into::into))
    })
}

async fn try_heartbeat(
    call: &Call,
    client: &Client,
    request: ShareGroupHeartbeatRequest,
) -> Result<ShareGroupHeartbeatResponse, Refusal> {
    super::admit(call, &request.group_id)?;
    for topic in request.subscribed_topic_names.iter().flatten() {
        call.caller.authorize(ResourceType::Topic, topic).map_err(|denied| (denied.into(), None))?;
    }
    let heartbeat = ShareHeartbeat {
        member: request.member_id.to_string(),
        epoch: request.member_epoch,
        client_id: client.id.to_string(),
        client_host: client.host_as_shown(),
        rack: request.rack_id.map(|rack| rack.to_string()),
        topics: request.subscribed_topic_names.map(|names| names.iter().map(|name| name.to_string()).collect()),
    };
    let reply = super::ask(call, &request.group_id, ShareCall::Heartbeat(heartbeat)).await?;
    let GroupsReply::Share(ShareReply::Heartbeat { epoch, assigned }) = reply else {
        return Err((ResponseError::UnknownServerError, None));
    };
    let assignment = assigned.map(|topics| {
        let topics = topics.into_iter().map(|(id, count)| {
            beat::TopicPartitions::default()
                .with_topic_id(Uuid::from_bytes(id.0))
                .with_partitions((0..count.cast_signed()).collect())
        });
        beat::Assignment::default().with_topic_partitions(topics.collect())
    });
    let interval = call.broker.metadata().share_settings(&request.group_id).heartbeat_interval;
    Ok(ShareGroupHeartbeatResponse::default()
        .with_member_id(Some(request.member_id))
        .with_member_epoch(epoch)
        .with_heartbeat_interval_ms(interval.0 as i32)
        .with_assignment(assignment))
}

pub(crate) async fn describe(call: Arc<Call>, request: ShareGroupDescribeRequest) -> ShareGroupDescribeResponse {
    let mut groups = Vec::new();
    for id in crate::api::distinct(request.group_ids) {
        let group = match describe_one(&call, &id).await {
            Ok(group) if request.include_authorized_operations => {
                group.with_authorized_operations(call.caller.operations(ResourceType::Group, &id))
            }
            Ok(group) => group,
            Err((error, message)) => described::DescribedGroup::default()
                .with_error_code(error.code())
                .with_error_message(message.map(Into::into)),
        };
        groups.push(group.with_group_id(id));
    }
    ShareGroupDescribeResponse::default().with_groups(groups)
}

async fn describe_one(call: &Call, id: &GroupId) -> Result<described::DescribedGroup, Refusal> {
    let group = super::described(call, id).await?;
    if !group
        .members
        .values()
        .flat_map(|member| &member.topics)
        .all(|topic| call.caller.sees(ResourceType::Topic, topic))
    {
        return Err((ResponseError::TopicAuthorizationFailed, None));
    }
    let view = call.view(true);
    Ok(described::DescribedGroup::default()
        .with_group_state(group.state().as_str().into())
        .with_group_epoch(group.epoch)
        .with_assignment_epoch(group.epoch)
        .with_assignor_name("simple".into())
        .with_members(group.members.into_iter().map(|(id, it)| member(&view, id, it)).collect()))
}

fn member(view: &View, id: String, member: ShareMember) -> described::Member {
    let assigned = member.assigned.into_iter().filter_map(|(id, count)| {
        let name = TopicName(view.name(&TopicRef::Id(id))?.to_owned().into());
        Some(
            described::TopicPartitions::default()
                .with_topic_id(Uuid::from_bytes(id.0))
                .with_topic_name(name)
                .with_partitions((0..count.cast_signed()).collect()),
        )
    });
    described::Member::default()
        .with_member_id(id.into())
        .with_rack_id(member.rack.map(Into::into))
        .with_member_epoch(member.epoch)
        .with_client_id(member.client_id.into())
        .with_client_host(member.client_host.into())
        .with_subscribed_topic_names(member.topics.into_iter().map(|name| TopicName(name.into())).collect())
        .with_assignment(described::Assignment::default().with_topic_partitions(assigned.collect()))
}
