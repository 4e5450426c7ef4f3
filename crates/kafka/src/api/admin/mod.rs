//! Requests of the tools that operate a cluster: where replicas are, who leads, and how the nodes stand.

pub(crate) mod acls;
pub(crate) mod broker_configs;
pub(crate) mod config_resources;
pub(crate) mod elect_leaders;
pub(crate) mod features;
pub(crate) mod log_dirs;
pub(crate) mod quorum;
pub(crate) mod reassignments;
pub(crate) mod scram_credentials;

use std::collections::{BTreeMap, BTreeSet};

use base::{Millis, NodeId};
use engine::{Request, Target};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{BrokerId, TopicName};
use metadata::{Metadata, PartitionRecord};
use tokio::time::Instant;

use super::code_and_message;
use super::create_topics::Failure;
use crate::call::Call;
use crate::errors;
use crate::topics::broker_id;

/// Waits until this node knows all that the cluster has decided so far, as Kafka's controller does.
pub(super) async fn catch_up(call: &Call, deadline: Millis) -> Result<(), Failure> {
    let reply = call.request(Target::Here, deadline, Request::Barrier).await;
    reply.map(drop).map_err(|error| (errors::admin(error.code), error.message))
}

/// How a request about the whole cluster begins.
async fn authorize_and_catch_up(call: &Call, deadline: Millis) -> Result<(), Failure> {
    call.caller.authorize_cluster()?;
    catch_up(call, deadline).await
}

/// What is left of a request's time.
fn time_left(began: Instant, deadline: Millis) -> Result<Millis, Failure> {
    match deadline.0.saturating_sub(u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX)) {
        0 => Err((ResponseError::RequestTimedOut, "the request timed out before this partition's turn".to_owned())),
        left => Ok(Millis(left)),
    }
}

/// The partitions that a request names, each once, or all if it has no list.
fn named_or_all(
    metadata: &Metadata,
    named: Option<impl Iterator<Item = (TopicName, Vec<i32>)>>,
) -> BTreeSet<(TopicName, i32)> {
    let each = |(topic, indexes): (TopicName, Vec<i32>)| indexes.into_iter().map(move |index| (topic.clone(), index));
    let all = metadata
        .topics
        .values()
        .map(|it| (TopicName(it.name.clone().into()), (0..).take(it.partitions.len()).collect()));
    named.map_or_else(|| all.flat_map(each).collect(), |named| named.flat_map(each).collect())
}

fn by_topic<T>(rows: impl IntoIterator<Item = (TopicName, T)>) -> impl Iterator<Item = (TopicName, Vec<T>)> {
    let mut topics: BTreeMap<TopicName, Vec<T>> = BTreeMap::new();
    rows.into_iter().for_each(|(topic, row)| topics.entry(topic).or_default().push(row));
    topics.into_iter()
}

fn partition<'a>(metadata: &'a Metadata, topic: &str, index: i32) -> Result<&'a PartitionRecord, Failure> {
    let group = metadata.topics.get(topic).and_then(|topic| topic.partitions.get(usize::try_from(index).ok()?));
    // Without the name, which may be long and would be repeated for each partition.
    let unknown = || (ResponseError::UnknownTopicOrPartition, "there is no such partition".to_owned());
    group.and_then(|group| metadata.partitions.get(group)).ok_or_else(unknown)
}

pub(super) fn invalid_assignment(reason: impl ToString) -> Failure {
    (ResponseError::InvalidReplicaAssignment, reason.to_string())
}

/// The nodes of an assignment.
pub(super) fn node_ids(brokers: &[BrokerId]) -> Result<Vec<NodeId>, Failure> {
    let node = |BrokerId(id): &BrokerId| {
        u64::try_from(*id).map(NodeId).map_err(|_| invalid_assignment(format!("{id} is not a broker id")))
    };
    brokers.iter().map(node).collect()
}

pub(super) fn broker_ids<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> Vec<BrokerId> {
    nodes.into_iter().copied().filter_map(broker_id).map(BrokerId).collect()
}
