//! DescribeTopicPartitions (key 75; KIP-966): what Metadata says about topics, sorted by name and in pages.

use std::collections::BTreeSet;

use auth::acl::ResourceType;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition as Partition, DescribeTopicPartitionsResponseTopic as Topic,
};
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, TopicName};

use super::metadata::find;
use crate::call::Call;
use crate::limits::KAFKA_DESCRIBED_PARTITIONS_MAX;
use crate::topics::TopicRef;

pub(crate) fn answer(call: &Call, request: &DescribeTopicPartitionsRequest) -> DescribeTopicPartitionsResponse {
    let view = call.view(false);
    let mut response = DescribeTopicPartitionsResponse::default();
    let mut names: BTreeSet<&str> = request.topics.iter().map(|topic| topic.name.as_str()).collect();
    let cursor = request.cursor.as_ref().map(|cursor| (cursor.topic_name.as_str(), cursor.partition_index));
    if cursor.is_some_and(|(name, index)| index < 0 || !(names.is_empty() || names.contains(name))) {
        let invalid = Topic::default().with_error_code(ResponseError::InvalidRequest.code());
        let topics = request.topics.iter().map(|topic| invalid.clone().with_name(Some(topic.name.clone())));
        return response.with_topics(topics.collect());
    }
    if names.is_empty() {
        names.extend(view.metadata.topics.keys().map(String::as_str));
        names.retain(|name| call.caller.sees(ResourceType::Topic, name));
    }
    let start = cursor.unwrap_or_default();
    let mut left =
        usize::try_from(request.response_partition_limit).unwrap_or(0).clamp(1, KAFKA_DESCRIBED_PARTITIONS_MAX);
    for &name in names.range(start.0..) {
        let topic_name = TopicName(name.to_owned().into());
        let found = find(call, &view, &TopicRef::Name(topic_name.0.clone()), true, false);
        let mut rest = found.partitions.into_iter().filter(|it| (name, it.partition_index) >= start);
        let partitions: Vec<Partition> = rest.by_ref().take(left).map(partition).collect();
        left -= partitions.len();
        let next = rest.next();
        if !partitions.is_empty() || next.is_none() {
            let topic = Topic::default()
                .with_error_code(found.error_code)
                .with_name(found.name)
                .with_is_internal(found.is_internal)
                .with_topic_id(found.topic_id)
                .with_topic_authorized_operations(found.topic_authorized_operations);
            response.topics.push(topic.with_partitions(partitions));
        }
        if let Some(next) = next {
            let cursor = Cursor::default().with_topic_name(topic_name).with_partition_index(next.partition_index);
            response.next_cursor = Some(cursor);
            break;
        }
    }
    response
}

fn partition(partition: MetadataResponsePartition) -> Partition {
    Partition::default()
        .with_partition_index(partition.partition_index)
        .with_leader_id(partition.leader_id)
        .with_leader_epoch(partition.leader_epoch)
        .with_replica_nodes(partition.replica_nodes)
        .with_isr_nodes(partition.isr_nodes)
        .with_offline_replicas(partition.offline_replicas)
        // Raft decides who may lead. Empty, not null: Java's client iterates over both lists.
        .with_eligible_leader_replicas(Some(Vec::new()))
        .with_last_known_elr(Some(Vec::new()))
}
