//! AlterPartitionReassignments (key 45) and ListPartitionReassignments (key 46; KIP-455, KIP-860).

use std::sync::Arc;

use base::Millis;
use futures::StreamExt;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_partition_reassignments_request::ReassignablePartition;
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
};
use metadata::{Command, Metadata, Reassignment};
use tokio::time::Instant;

use super::{
    authorize_and_catch_up, broker_ids, by_topic, code_and_message, invalid_assignment, named_or_all, node_ids,
    partition, time_left,
};
use crate::api::create_topics::{Failure, command_result, deadline};
use crate::call::Call;
use crate::limits::PARTITION_CHANGES_MAX;

/// Answers once the reassignments are recorded. The replicas move afterwards.
pub(crate) async fn alter(
    call: Arc<Call>,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let (began, deadline) = (Instant::now(), deadline(request.timeout_ms));
    let may_resize = request.allow_replication_factor_change;
    let (code, message) = code_and_message(authorize_and_catch_up(&call, deadline).await);
    let response = AlterPartitionReassignmentsResponse::default()
        .with_allow_replication_factor_change(may_resize)
        .with_error_code(code)
        .with_error_message(message);
    if code != 0 {
        return response;
    }
    let (call, metadata) = (&call, &call.broker.metadata());
    let asked = request.topics.into_iter().flat_map(|topic| std::iter::repeat(topic.name).zip(topic.partitions));
    let changes = futures::stream::iter(asked.collect::<Vec<_>>()).map(|(topic, asked)| async move {
        let done =
            async { record(call, check(metadata, &topic, &asked, may_resize)?, time_left(began, deadline)?).await };
        let (code, message) = code_and_message(done.await);
        let result = ReassignablePartitionResponse::default().with_partition_index(asked.partition_index);
        (topic, result.with_error_code(code).with_error_message(message))
    });
    let results: Vec<_> = changes.buffered(PARTITION_CHANGES_MAX).collect().await;
    let topics = by_topic(results)
        .map(|(topic, rows)| ReassignableTopicResponse::default().with_name(topic).with_partitions(rows));
    response.with_responses(topics.collect())
}

fn check(
    metadata: &Metadata,
    topic: &str,
    asked: &ReassignablePartition,
    may_resize: bool,
) -> Result<Command, Failure> {
    let partition = partition(metadata, topic, asked.partition_index)?;
    let group = partition.group;
    let Some(brokers) = &asked.replicas else { return Ok(Command::Reassign { group, wanted: Reassignment::Cancel }) };
    let (nodes, factor) = (node_ids(brokers)?, metadata.replica_target(partition));
    metadata.check_assignment(Some(partition), &nodes).map_err(invalid_assignment)?;
    if !may_resize && nodes.len() != factor {
        let message = format!("the replication factor would change from {factor} to {}", nodes.len());
        return Err((ResponseError::InvalidReplicationFactor, message));
    }
    Ok(Command::Reassign { group, wanted: Reassignment::To(nodes) })
}

async fn record(call: &Call, command: Command, deadline: Millis) -> Result<(), Failure> {
    command_result(call, command, deadline).await.map(drop).map_err(|(error, message)| match error {
        // The command's only precondition, and its only argument that can be wrong.
        ResponseError::PolicyViolation => (ResponseError::NoReassignmentInProgress, message),
        ResponseError::InvalidRequest => invalid_assignment(message),
        _ => (error, message),
    })
}

pub(crate) async fn list(
    call: Arc<Call>,
    request: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let (code, message) = code_and_message(authorize_and_catch_up(&call, deadline(request.timeout_ms)).await);
    let response = ListPartitionReassignmentsResponse::default().with_error_code(code).with_error_message(message);
    if code != 0 {
        return response;
    }
    let metadata = call.broker.metadata();
    let named = request.topics.map(|topics| topics.into_iter().map(|it| (it.name, it.partition_indexes)));
    let ongoing = named_or_all(&metadata, named).into_iter().filter_map(|(topic, index)| {
        let partition = partition(&metadata, &topic, index).ok()?;
        let ((from, to), all) = (partition.reassignment()?, partition.nodes());
        let row = OngoingPartitionReassignment::default()
            .with_partition_index(index)
            .with_replicas(broker_ids(&all))
            .with_adding_replicas(broker_ids(to.iter().filter(|node| !from.contains(node))))
            .with_removing_replicas(broker_ids(all.iter().filter(|node| !to.contains(node))));
        Some((topic, row))
    });
    let topics = by_topic(ongoing)
        .map(|(topic, rows)| OngoingTopicReassignment::default().with_name(topic).with_partitions(rows));
    response.with_topics(topics.collect())
}
