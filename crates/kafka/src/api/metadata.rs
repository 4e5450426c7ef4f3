//! Metadata (key 3): brokers, topics, and who leads each partition. Creates topics that do not exist, if allowed.

use std::collections::BTreeSet;
use std::sync::Arc;

use auth::acl::{AclOperation, CLUSTER_NAME, ResourceType};
use base::{GroupId, NodeId};
use engine::{Request, Target};
use futures::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{BrokerId, MetadataRequest, TopicName};
use metadata::{OFFSETS_TOPIC, OwnTopic, PartitionRecord, TopicRecord};
use tracing::info;

use crate::api::admin::broker_ids;
use crate::api::create_topics::{self, NewTopic};
use crate::api::internal_topics;
use crate::call::Call;
use crate::limits::TOPIC_READY_WAIT;
use crate::topics::{TopicRef, Uuid, View, broker_id};

const WRITE: i32 = 1 << AclOperation::Write as i32;
/// "Not asked for."
const OPERATIONS_UNKNOWN: i32 = i32::MIN;

pub(crate) async fn answer(call: Arc<Call>, request: MetadataRequest) -> MetadataResponse {
    let wanted = wanted(&request, call.version);
    // Until version 4 clients could not say, and meant yes.
    let creates = call.creates_topics() && (request.allow_auto_topic_creation || call.version < 4);
    if wanted.iter().flatten().any(|topic| matches!(topic, TopicRef::Name(name) if name.as_str() == OFFSETS_TOPIC)) {
        internal_topics::provide_offsets(&call).await;
    }
    if creates {
        create_missing(&call, &wanted).await;
    }
    let view = call.view(true);
    let operations = request.include_topic_authorized_operations;
    let visible = view.metadata.topics.values().filter(|topic| call.caller.sees(ResourceType::Topic, &topic.name));
    let topics: Vec<_> = match &wanted {
        None => visible.map(|topic| describe(&call, &view, topic, operations)).collect(),
        Some(wanted) => wanted.iter().map(|topic| find(&call, &view, topic, operations, creates)).collect(),
    };
    // Every node that is named has to be listed, even if it went down a moment ago: kafka-python would never ask again.
    let controller = controller(&call);
    let leaders = topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.leader_id.0);
    let named: BTreeSet<i32> = leaders.chain([controller.0]).collect();
    let is_listed = |node| call.broker.is_up(node) || broker_id(node).is_some_and(|id| named.contains(&id));
    let brokers = view.brokers(is_listed).map(|broker| {
        MetadataResponseBroker::default()
            .with_node_id(BrokerId(broker.id))
            .with_host(broker.host)
            .with_port(broker.port)
            .with_rack(broker.rack)
    });
    let mut response = MetadataResponse::default()
        .with_brokers(brokers.collect())
        .with_cluster_id(Some(view.metadata.cluster.to_string().into()))
        .with_controller_id(controller)
        .with_topics(topics);
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = call.caller.operations(ResourceType::Cluster, CLUSTER_NAME);
    }
    response
}

/// The leader of `__meta` if it is up, or -1.
pub(super) fn controller(call: &Call) -> BrokerId {
    let leader = call.broker.leader(GroupId::META).filter(|(node, _)| call.broker.is_up(*node));
    BrokerId(leader.and_then(|(node, _)| broker_id(node)).unwrap_or(-1))
}

/// The topics asked for; `None` is all.
fn wanted(request: &MetadataRequest, version: i16) -> Option<Vec<TopicRef>> {
    let topics = request.topics.as_ref().filter(|topics| version > 0 || !topics.is_empty())?;
    Some(super::distinct(topics.iter().map(|topic| TopicRef::either(topic.name.as_ref(), topic.topic_id)).collect()))
}

/// Creates the topics that do not exist, and waits a moment for their leaders. After a failure the
/// answer has the topic as unknown, or without a leader, and clients ask again.
async fn create_missing(call: &Call, wanted: &Option<Vec<TopicRef>>) {
    let view = call.view(false);
    let mut missing: BTreeSet<&str> = wanted
        .iter()
        .flatten()
        .filter_map(|topic| match topic {
            TopicRef::Name(name) => Some(name.as_str()),
            TopicRef::Id(_) => None,
        })
        .filter(|name| !view.metadata.topics.contains_key(*name) && !internal_topics::NAMES.contains(name))
        .filter(|name| call.caller.sees(ResourceType::Topic, name))
        .filter(|name| stream::topic::check_name(name).is_ok() && view.metadata.check_collision(name).is_ok())
        .collect();
    let named = missing.len();
    missing.retain(|name| view.metadata.check_new_name(name).is_ok());
    if missing.len() < named {
        // A console is made with its VM, perhaps a moment ago through another node: it must not be denied.
        let _ = call.request(Target::Here, TOPIC_READY_WAIT, Request::Barrier).await;
    }
    missing.retain(|name| call.caller.authorize_creation(name).is_ok());
    if missing.is_empty() {
        return;
    }
    let partitions = call.default_partitions();
    let replication_factor = view.metadata.default_replication_factor();
    let create = |name: &&str| {
        let topic = NewTopic { name: (*name).to_owned(), partitions, replication_factor, ..NewTopic::default() };
        create_topics::create(call, topic, TOPIC_READY_WAIT)
    };
    let results = join_all(missing.iter().map(create)).await;
    let made: Vec<&str> = missing.iter().zip(results).filter_map(|(name, result)| result.ok().map(|_| *name)).collect();
    if !made.is_empty() {
        info!(topics = ?made, "created topics that a client asked for");
        call.wait_until(TOPIC_READY_WAIT, |view| made.iter().all(|name| call.has_leaders(view, name))).await;
    }
}

/// What is said of one topic. If it does not exist although `creates` says that it should have been made, a name that
/// clients may not give to a topic is refused for good. Any other topic may still come, as consoles do: clients ask again.
pub(super) fn find(
    call: &Call,
    view: &View,
    wanted: &TopicRef,
    operations: bool,
    creates: bool,
) -> MetadataResponseTopic {
    match (view.topic(wanted), wanted) {
        (Ok(topic), _) => describe(call, view, topic, operations),
        // The name is empty instead of null, at which Java's consumer throws and never asks again. It has old ids after a failover.
        (Err(error), TopicRef::Id(id)) => MetadataResponseTopic::default()
            .with_error_code(error.code())
            .with_topic_id(Uuid::from_bytes(id.0))
            .with_name(Some(TopicName::default())),
        (Err(error), TopicRef::Name(name)) => {
            let never_made =
                || view.metadata.check_new_name(name).is_err() || view.metadata.check_collision(name).is_err();
            let invalid = stream::topic::check_name(name).is_err() || (creates && never_made());
            let error = match error {
                ResponseError::TopicAuthorizationFailed => error,
                _ if invalid => ResponseError::InvalidTopicException,
                _ if creates => call.caller.authorize_creation(name).map_or_else(Into::into, |()| error),
                _ => error,
            };
            MetadataResponseTopic::default().with_error_code(error.code()).with_name(Some(TopicName(name.clone())))
        }
    }
}

fn describe(call: &Call, view: &View, topic: &TopicRecord, operations: bool) -> MetadataResponseTopic {
    let partitions = topic.partitions.iter().enumerate().map(|(index, group)| partition(call, view, index, *group));
    let operations =
        if operations { call.caller.operations(ResourceType::Topic, &topic.name) } else { OPERATIONS_UNKNOWN };
    let operations = if view.metadata.check_writable(&topic.name).is_ok() { operations } else { operations & !WRITE };
    MetadataResponseTopic::default()
        .with_name(Some(TopicName(topic.name.clone().into())))
        .with_topic_id(Uuid::from_bytes(topic.topic_id.0))
        .with_is_internal(matches!(view.metadata.own_topic(&topic.name), Some(OwnTopic::Offsets | OwnTopic::History)))
        .with_partitions(partitions.collect())
        .with_topic_authorized_operations(operations)
}

fn partition(call: &Call, view: &View, index: usize, group: GroupId) -> MetadataResponsePartition {
    let record = view.metadata.partitions.get(&group);
    let nodes = record.map(PartitionRecord::nodes).unwrap_or_default();
    let in_sync = nodes.iter().filter(|node| record.is_some_and(|record| is_in_sync(call, record, **node)));
    let leader = call.leader(view, group);
    // At epoch -1 clients would forget which one they had seen, and follow an older leader.
    let last_epoch = || call.broker.term(group).and_then(|term| view.epoch(group, term)).unwrap_or(-1);
    MetadataResponsePartition::default()
        .with_error_code(if leader.is_some() { 0 } else { ResponseError::LeaderNotAvailable.code() })
        .with_partition_index(i32::try_from(index).unwrap_or(i32::MAX))
        .with_leader_id(BrokerId(leader.map_or(-1, |leader| leader.id)))
        .with_leader_epoch(leader.map_or_else(last_epoch, |leader| leader.epoch))
        .with_replica_nodes(broker_ids(&nodes))
        .with_isr_nodes(broker_ids(in_sync))
        .with_offline_replicas(broker_ids(nodes.iter().filter(|node| !call.broker.is_up(**node))))
}

/// Whether a node's replica leads, or votes and keeps up with the leader.
pub(crate) fn is_in_sync(call: &Call, partition: &PartitionRecord, node: NodeId) -> bool {
    let (broker, group) = (&call.broker, partition.group);
    let votes = partition.replicas.iter().any(|replica| replica.node == node && replica.voter);
    let leads = || broker.leader(group).is_some_and(|(leader, _)| leader == node);
    broker.is_up(node) && (votes && !broker.lags(group, node) || leads())
}
