//! Topics: replicated logs that any Kafka client reads and writes.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::{ErrorCode, GroupId};
use engine::GroupView;
use metadata::{Metadata, TopicRecord};
use ports::{Ports, node_name};
use rpc::{Call, OpError};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{NodeAnswer, latest};

pub(crate) mod configure;
pub(crate) mod consume;
pub(crate) mod create;
pub(crate) mod declared;
pub(crate) mod decoding;
pub(crate) mod delete;
pub(crate) mod describe;
pub(crate) mod export;
mod files;
mod format;
mod grow;
pub(crate) mod list;
pub(crate) mod position;
pub(crate) mod produce;
mod ranked;
pub(crate) mod reassign;
pub(crate) mod scan;
mod search;
mod wait;

pub(crate) fn operations() -> Vec<rpc::Operation<ports::Ports>> {
    vec![
        configure::operation(),
        reassign::operation(),
        consume::operation(),
        create::operation(),
        delete::operation(),
        describe::operation(),
        export::operation(),
        files::operation(),
        grow::operation(),
        wait::operation(),
        list::operation(),
        produce::operation(),
        search::operation(),
    ]
}

/// A topic in a list.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct TopicView {
    pub name: String,
    /// The id that Kafka clients see (KIP-516), in hexadecimal.
    pub topic_id: String,
    /// How many partitions it has.
    pub partitions: usize,
    /// Its replication factor; null if it gets up to three replicas as nodes join.
    pub replication_factor: Option<u16>,
    /// How many voters the partition with the fewest has.
    pub voters_min: usize,
    /// The topic's own settings.
    pub config: BTreeMap<String, String>,
    /// Which of these settings have no effect, or work differently than in Kafka.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// How long ago it was created.
    pub age_ms: u64,
    /// Whether muster itself writes it.
    pub system: bool,
    /// Whether it is compacted. It may then have fewer records than `records_kept`.
    pub compacted: bool,
}

/// The amount that a topic or partition keeps. A figure is null if no replica of some partition tells it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Kept {
    /// The size of one copy of its record batches, as compressed. It includes those in tiered storage.
    pub size_bytes: Option<u64>,
    /// Counted by offsets, so it includes the ends of transactions and the records that compaction has removed.
    pub records_kept: Option<i64>,
}

impl Kept {
    fn records_text(self, topic: &TopicView) -> String {
        match self.records_kept {
            Some(kept @ 1..) if topic.compacted => format!("<={kept}"),
            kept => rpc::human::optional(kept, ""),
        }
    }
}

/// The replica of each group that has applied the most.
pub(crate) struct Replicas<'a>(BTreeMap<GroupId, &'a GroupView>);

impl<'a> Replicas<'a> {
    pub fn new(asked: &'a [NodeAnswer]) -> Self {
        let mut best = BTreeMap::<GroupId, &GroupView>::new();
        let all = crate::common::statuses(asked).flat_map(|status| &status.groups);
        for replica in all.filter(|replica| !matches!(replica.role.as_str(), "recovering" | "learner")) {
            let known = best.entry(replica.group).or_insert(replica);
            // Nodes of release 0.2.0 do not tell the size.
            if (replica.bytes.is_some(), replica.applied) > (known.bytes.is_some(), known.applied) {
                *known = replica;
            }
        }
        Replicas(best)
    }

    pub fn of(&self, group: GroupId) -> Option<&'a GroupView> {
        self.0.get(&group).copied()
    }

    pub fn kept(&self, partitions: &[GroupId]) -> Kept {
        let replicas = || partitions.iter().map(|group| self.0.get(group));
        Kept {
            size_bytes: replicas()
                .map(|replica| replica?.tier.as_ref().map(|it| it.bytes + it.pending_bytes).or(replica?.bytes))
                .sum(),
            records_kept: replicas().map(|replica| Some(replica?.high_watermark? - replica?.log_start_offset?)).sum(),
        }
    }
}

pub(crate) fn view(metadata: &Metadata, topic: &TopicRecord, age_ms: u64) -> TopicView {
    TopicView {
        name: topic.name.clone(),
        topic_id: topic.topic_id.to_string(),
        partitions: topic.partitions.len(),
        replication_factor: topic.replication_factor,
        voters_min: topic.partitions.iter().map(|group| metadata.voters(*group)).min().unwrap_or(0),
        config: topic.config.iter().cloned().collect(),
        notes: caveats(&topic.config),
        compacted: stream::topic::Compaction::of(&metadata.topic_config(topic)).is_some(),
        system: metadata.own_topic(&topic.name).is_some(),
        age_ms,
    }
}

/// A sentence for each setting that has no effect, or works differently than in Kafka.
fn caveats(config: &[(String, String)]) -> Vec<String> {
    let frees_nothing =
        stream::topic::Tiering::of(config).filter(|it| it.local == stream::topic::Retention::of(config));
    let of_tiers = frees_nothing.map(|_| {
        "remote.storage.enable frees no disk space without a shorter local.retention.ms or local.retention.bytes"
            .to_owned()
    });
    config
        .iter()
        .filter_map(|(key, value)| Some(format!("{key} {}", stream::topic::caveat(key, value)?)))
        .chain(of_tiers)
        .collect()
}

/// The offsets that a partition has, if one of the [`crate::common::leaders`] has told.
pub(crate) fn kept_offsets(
    metadata: &Metadata,
    leaders: &BTreeMap<GroupId, (base::NodeId, &GroupView)>,
    topic: &str,
    partition: i32,
) -> Option<std::ops::Range<i64>> {
    let group = metadata.topics.get(topic)?.partitions.get(usize::try_from(partition).ok()?)?;
    leaders.get(group)?.1.offsets()
}

/// The cluster's state. The leader is only asked if this node does not know the topic.
pub(crate) async fn metadata_with(call: &Call<Ports>, name: &str) -> Result<Arc<Metadata>, OpError> {
    match call.context.core.metadata() {
        known if known.topics.contains_key(name) => Ok(known),
        _ => latest(call).await,
    }
}

/// The topic of that name.
pub(crate) fn find<'a>(metadata: &'a Metadata, name: &str) -> Result<&'a TopicRecord, OpError> {
    metadata.topics.get(name).ok_or_else(|| {
        let error = OpError::not_found(format!("there is no topic {name:?}"));
        error.hint("see all topics with `muster topic list`").suggest(name, metadata.topics.keys().map(String::as_str))
    })
}

/// All partitions of a topic, or the one that is named, each with its group.
pub(crate) fn chosen(topic: &TopicRecord, only: Option<u32>) -> Result<Vec<(usize, GroupId)>, OpError> {
    let all = topic.partitions.iter().copied().enumerate();
    let Some(only) = only else { return Ok(all.collect()) };
    let found: Vec<_> = all.filter(|(partition, _)| *partition == only as usize).collect();
    if found.is_empty() {
        let last = topic.partitions.len().saturating_sub(1);
        return Err(OpError::field("partition", format!("is {only}, but the topic has only partitions 0 to {last}")));
    }
    Ok(found)
}

/// The failure of a command about a topic. If there is none of that name, with the nearest one.
fn with_nearest(call: &Call<Ports>, name: &str, failed: OpError) -> OpError {
    match failed.code {
        ErrorCode::NotFound => find(&call.context.core.metadata(), name).err().unwrap_or(failed),
        _ => failed,
    }
}

/// The names of a partition's nodes: (all replicas, voters).
pub(crate) fn replica_names(metadata: &Metadata, group: GroupId) -> (Vec<String>, Vec<String>) {
    let Some(partition) = metadata.partitions.get(&group) else { return Default::default() };
    let name = |replica: &metadata::ReplicaRecord| node_name(metadata, replica.node);
    let voters = partition.replicas.iter().filter(|replica| replica.voter).map(name).collect();
    (partition.replicas.iter().map(name).collect(), voters)
}

/// The names of the nodes that an operator has assigned a partition to.
fn assigned_names(metadata: &Metadata, group: GroupId) -> Option<Vec<String>> {
    let assignment = metadata.partitions.get(&group)?.assignment.as_ref().filter(|it| it.balancing.is_none())?;
    Some(assignment.nodes.iter().map(|node| node_name(metadata, *node)).collect())
}

/// The names of a partition's nodes that did not answer.
fn down(metadata: &Metadata, asked: &[NodeAnswer], group: GroupId) -> Vec<String> {
    let has_replica =
        |node| metadata.partitions.get(&group).is_some_and(|it| it.replicas.iter().any(|it| it.node == node));
    let down = asked.iter().filter(|one| one.answer.is_err() && has_replica(one.record.member.node));
    down.map(|one| one.record.member.name.clone()).collect()
}
