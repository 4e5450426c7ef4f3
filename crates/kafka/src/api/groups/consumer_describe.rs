//! ConsumerGroupDescribe (key 69; KIP-848): members of groups, with what they read and what they are to read.
//!
//! A classic group is "not found" here, after which clients send DescribeGroups.

use std::sync::Arc;

use auth::acl::ResourceType;
use base::limits::REQUEST_DEADLINE_DEFAULT;
use coordinator::{ConsumerDescribed, ConsumerMember, GroupsReply, GroupsRequest};
use kafka_protocol::messages::consumer_group_describe_response::{Assignment, DescribedGroup, Member, TopicPartitions};
use kafka_protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::{Failure, ask, text, unexpected};
use crate::api::distinct;
use crate::call::Call;
use crate::topics::{TopicRef, Uuid, View};

/// Which protocol a member uses (KIP-1099).
const CLASSIC_MEMBER: i8 = 0;
const CONSUMER_MEMBER: i8 = 1;

pub(crate) async fn answer(call: Arc<Call>, request: ConsumerGroupDescribeRequest) -> ConsumerGroupDescribeResponse {
    let mut groups = Vec::new();
    for group_id in distinct(request.group_ids) {
        let describe = GroupsRequest::ConsumerDescribe { group: text(&group_id) };
        let mut group = match ask(&call, &group_id, REQUEST_DEADLINE_DEFAULT, describe).await {
            Ok(GroupsReply::ConsumerDescribed(group)) => success(&call.view(true), group),
            Ok(other) => refused(&unexpected(other)),
            Err(failure) => refused(&failure),
        };
        if request.include_authorized_operations {
            group.authorized_operations = call.caller.operations(ResourceType::Group, &group_id);
        }
        groups.push(group.with_group_id(group_id));
    }
    ConsumerGroupDescribeResponse::default().with_groups(groups)
}

fn refused(failure: &Failure) -> DescribedGroup {
    DescribedGroup::default().with_error_code(failure.error().code()).with_error_message(failure.message())
}

fn success(view: &View, group: ConsumerDescribed) -> DescribedGroup {
    for id in group.members.values().flat_map(|it| it.target.keys().chain(it.current.assigned.keys())) {
        if let Some(name) = view.name(&TopicRef::Id(*id))
            && let Err(denied) = view.caller.authorize(ResourceType::Topic, name)
        {
            return refused(&Failure::Denied(denied));
        }
    }
    DescribedGroup::default()
        .with_group_state(group.group_state.as_str().into())
        .with_group_epoch(group.group_epoch)
        .with_assignment_epoch(group.assignment_epoch)
        .with_assignor_name(group.assignor_name.into())
        .with_members(group.members.into_iter().map(|(id, it)| member(view, id, it)).collect())
}

fn member(view: &View, id: String, member: ConsumerMember) -> Member {
    let ConsumerMember { metadata, target, current } = member;
    let names = metadata.subscribed_topic_names.into_iter().map(|name| TopicName(name.into()));
    Member::default()
        .with_member_id(id.into())
        .with_instance_id(metadata.instance_id.map(StrBytes::from_string))
        .with_rack_id(metadata.rack_id.map(StrBytes::from_string))
        .with_member_epoch(current.member_epoch)
        .with_client_id(metadata.client_id.into())
        .with_client_host(metadata.client_host.into())
        .with_subscribed_topic_names(names.collect())
        .with_subscribed_topic_regex(Some(metadata.subscribed_topic_regex.into()))
        .with_assignment(assignment(view, current.assigned))
        .with_target_assignment(assignment(view, target))
        .with_member_type(if metadata.classic.is_some() { CLASSIC_MEMBER } else { CONSUMER_MEMBER })
}

/// Deleted topics are left out.
fn assignment(view: &View, assignment: coordinator::Assignment) -> Assignment {
    let topics = assignment.into_iter().filter_map(|(id, partitions)| {
        let name = view.topic(&TopicRef::Id(id)).ok()?.name.clone();
        let topic =
            TopicPartitions::default().with_topic_id(Uuid::from_bytes(id.0)).with_topic_name(TopicName(name.into()));
        Some(topic.with_partitions(partitions.into_iter().collect()))
    });
    Assignment::default().with_topic_partitions(topics.collect())
}
