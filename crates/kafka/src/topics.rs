//! Topics, partitions, leaders and brokers as Kafka's clients name them.

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::acl::ResourceType;
use base::{GroupId, Millis, NodeId, TopicId};
use compute::addresses::{KAFKA_PORT, broker_host};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;
use metadata::cluster_settings::{AUTO_CREATE_TOPICS, NUM_PARTITIONS};
use metadata::{Metadata, NodeRecord, TopicRecord};
use parking_lot::RwLock;
use tokio::time::{Instant, timeout_at};

use crate::access::Caller;
use crate::call::Call;

/// Kafka's ids are 16 bytes, zero for none.
pub(crate) type Uuid = uuid::Uuid;

type Names = Arc<BTreeMap<TopicId, String>>;

/// Topic names by topic id, made once per state of the metadata.
#[derive(Default)]
pub(crate) struct Directory {
    cached: RwLock<Option<(Arc<Metadata>, Names)>>,
}

impl Directory {
    fn names(&self, metadata: &Arc<Metadata>) -> Names {
        let cached = self.cached.read().clone();
        if let Some((of, names)) = cached
            && Arc::ptr_eq(&of, metadata)
        {
            return names;
        }
        let names: Names =
            Arc::new(metadata.topics.values().map(|topic| (topic.topic_id, topic.name.clone())).collect());
        *self.cached.write() = Some((metadata.clone(), names.clone()));
        names
    }
}

/// How a request names a topic.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum TopicRef {
    Name(StrBytes),
    Id(TopicId),
}

impl TopicRef {
    /// By id from version `ids_since` on, by name before.
    pub(crate) fn of(name: &TopicName, id: Uuid, version: i16, ids_since: i16) -> TopicRef {
        if version >= ids_since { TopicRef::Id(TopicId(id.into_bytes())) } else { TopicRef::Name(name.0.clone()) }
    }

    /// Where a request may use either: by id if there is one. Java sends an empty name beside it.
    pub(crate) fn either(name: Option<&TopicName>, id: Uuid) -> TopicRef {
        match name {
            Some(name) if id.is_nil() => TopicRef::Name(name.0.clone()),
            _ => TopicRef::Id(TopicId(id.into_bytes())),
        }
    }
}

/// The cluster at one moment, as one caller may use it.
pub(crate) struct View {
    pub(crate) metadata: Arc<Metadata>,
    names: Option<Names>,
    pub(crate) caller: Arc<Caller>,
}

impl View {
    /// The topic, if the caller has the right that its request needs. Without it, a name is refused whether it exists or not.
    pub(crate) fn topic(&self, topic: &TopicRef) -> Result<&TopicRecord, ResponseError> {
        let name = self.name(topic).ok_or(ResponseError::UnknownTopicId)?;
        self.caller.authorize(ResourceType::Topic, name)?;
        self.metadata.topics.get(name).ok_or(ResponseError::UnknownTopicOrPartition)
    }

    /// The name that a request means, whether there is such a topic or not.
    pub(crate) fn name<'a>(&'a self, topic: &'a TopicRef) -> Option<&'a str> {
        match topic {
            TopicRef::Name(name) => Some(name),
            TopicRef::Id(id) => self.names.as_ref()?.get(id).map(String::as_str),
        }
    }

    pub(crate) fn partition(&self, topic: &TopicRef, partition: i32) -> Result<GroupId, ResponseError> {
        partition_of(self.topic(topic)?, partition)
    }

    /// The leader epoch of a term of the partition, as clients know it.
    pub(crate) fn epoch(&self, group: GroupId, term: u64) -> Option<i32> {
        let base = self.metadata.partitions.get(&group)?.epoch_base;
        i32::try_from(u64::from(base).checked_add(term)?).ok()
    }

    /// A broker that clients can connect to.
    pub(crate) fn broker(&self, node: NodeId) -> Option<BrokerAddress> {
        self.metadata.nodes.get(&node).and_then(|node| BrokerAddress::of(node, &self.caller))
    }

    /// Those of the nodes that `is_up`: clients would wait for the others.
    pub(crate) fn brokers(&self, is_up: impl Fn(NodeId) -> bool) -> impl Iterator<Item = BrokerAddress> {
        self.metadata
            .nodes
            .values()
            .filter(move |node| is_up(node.member.node))
            .filter_map(|node| BrokerAddress::of(node, &self.caller))
    }
}

pub(crate) fn partition_of(topic: &TopicRecord, partition: i32) -> Result<GroupId, ResponseError> {
    let group = usize::try_from(partition).ok().and_then(|partition| topic.partitions.get(partition));
    group.copied().ok_or(ResponseError::UnknownTopicOrPartition)
}

/// Where a node's Kafka listener is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct BrokerAddress {
    pub(crate) id: i32,
    pub(crate) host: StrBytes,
    pub(crate) port: i32,
    pub(crate) rack: Option<StrBytes>,
}

impl BrokerAddress {
    fn of(record: &NodeRecord, caller: &Caller) -> Option<BrokerAddress> {
        let member = &record.member;
        let (host, port) = if caller.guest.is_some() {
            (broker_host(member.node), KAFKA_PORT)
        } else {
            let (host, port) = member.address.kafka.rsplit_once(':')?;
            let host = host.strip_prefix('[').and_then(|h| h.strip_suffix(']')).unwrap_or(host);
            (host.to_owned(), port.parse().ok()?)
        };
        let rack = member.labels.get("rack").or_else(|| member.labels.get("zone"));
        Some(BrokerAddress {
            id: broker_id(member.node)?,
            host: StrBytes::from_string(host),
            port: i32::from(port),
            rack: rack.map(|rack| StrBytes::from_string(rack.clone())),
        })
    }
}

/// Kafka's broker ids have 31 bits.
pub(crate) fn broker_id(node: NodeId) -> Option<i32> {
    i32::try_from(node.0).ok()
}

/// A partition's leader as clients see it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Leader {
    pub(crate) node: NodeId,
    pub(crate) id: i32,
    pub(crate) epoch: i32,
}

impl Call {
    /// Whether topics are created on first use. The cluster's setting overrides the node's flag.
    pub(crate) fn creates_topics(&self) -> bool {
        self.broker.metadata().cluster_setting(AUTO_CREATE_TOPICS).unwrap_or(self.config.auto_create_topics)
    }

    /// The partitions of a new topic. The cluster's setting overrides the node's flag.
    pub(crate) fn default_partitions(&self) -> u32 {
        self.broker.metadata().cluster_setting(NUM_PARTITIONS.key).unwrap_or(self.config.default_partitions)
    }

    /// The cluster now, with topic ids if the request uses them.
    pub(crate) fn view(&self, by_id: bool) -> View {
        let metadata = self.broker.metadata();
        let names = by_id.then(|| self.directory.names(&metadata));
        View { metadata, names, caller: self.caller.clone() }
    }

    /// The partition's leader, if it is known and can be reached by clients.
    pub(crate) fn leader(&self, view: &View, group: GroupId) -> Option<Leader> {
        let (node, term) = self.broker.leader(group).filter(|(node, _)| self.broker.is_up(*node))?;
        Some(Leader { node, id: view.broker(node)?.id, epoch: view.epoch(group, term)? })
    }

    /// Waits until `ready` says so, looking again whenever the cluster changes; whether it did by then.
    pub(crate) async fn wait_until(&self, wait: Millis, ready: impl Fn(&View) -> bool) -> bool {
        let deadline = Instant::now() + std::time::Duration::from_millis(wait.0);
        let mut changes = self.broker.changes();
        loop {
            changes.borrow_and_update();
            if ready(&self.view(false)) {
                return true;
            }
            match timeout_at(deadline, changes.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) | Err(_) => return ready(&self.view(false)),
            }
        }
    }

    /// Whether all partitions of a topic have leaders.
    pub(crate) fn has_leaders(&self, view: &View, topic: &str) -> bool {
        let topic = view.metadata.topics.get(topic);
        topic.is_some_and(|topic| topic.partitions.iter().all(|group| self.leader(view, *group).is_some()))
    }
}
