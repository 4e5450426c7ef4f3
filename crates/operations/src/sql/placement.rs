//! Decides which node keeps a topic's columns and index, and which one runs a query.

use base::{GroupId, NodeId, hash64};
use engine::PartitionBatches;
use metadata::{Metadata, NodeLifecycle, TopicRecord};
use query_protocol::parts::{Extent, Kind};
use stream::topic::{QUERY_COLUMNS, QUERY_INDEX};

/// The files that a topic's settings ask for.
pub fn wanted_kinds(topic: &TopicRecord) -> impl Iterator<Item = Kind> {
    let is_on =
        |wanted| topic.config.iter().any(|(key, value)| key == wanted && value.trim().eq_ignore_ascii_case("true"));
    [(Kind::Columns, QUERY_COLUMNS), (Kind::Index, QUERY_INDEX)]
        .into_iter()
        .filter(move |(_, key)| is_on(*key))
        .map(|(kind, _)| kind)
}

/// The node that keeps these files: one with a replica of the first partition, by rendezvous hashing.
///
/// A node that is drained or down for a short time stays the keeper, because another would have to build everything again.
#[must_use]
pub fn keeper(metadata: &Metadata, topic: &TopicRecord) -> Option<NodeId> {
    wanted_kinds(topic).next()?;
    let first = metadata.partitions.get(topic.partitions.first()?)?;
    let stays = |node: &NodeId| {
        metadata
            .nodes
            .get(node)
            .is_some_and(|it| matches!(it.lifecycle, NodeLifecycle::Active | NodeLifecycle::Draining))
    };
    first.replicas.iter().map(|replica| replica.node).filter(stays).max_by_key(|node| hash64(&[first.group.0, node.0]))
}

/// The keeper of the first topic with files that the text seems to name. A wrong guess only makes the query slower.
pub(super) fn keeper_for_text(metadata: &Metadata, sql: &str) -> Option<NodeId> {
    let words = sql.split(|c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c)).filter(|word| !word.is_empty());
    let searched = words.clone().skip_while(|word| !word.eq_ignore_ascii_case("search"));
    searched.chain(words).find_map(|word| {
        let plain = word.trim_start_matches("public.").to_lowercase();
        keeper(metadata, metadata.topics.get(word).or_else(|| metadata.topics.get(&plain))?)
    })
}

/// `None` if the partition is gone, or its leader is too old to tell.
#[must_use]
pub fn extent_of(metadata: &Metadata, group: GroupId, read: &PartitionBatches) -> Option<Extent> {
    let stability = read.stability?;
    let partition = metadata.partitions.get(&group)?;
    let topic_id = u128::from_be_bytes(metadata.topics.get(&partition.topic)?.topic_id.0);
    Some(Extent {
        start: read.log_start_offset,
        end: stability.last_stable_offset,
        compacted_below: stability.compacted_below,
        compacted_bytes: stability.compacted_bytes,
        lineage: hash64(&[topic_id as u64, (topic_id >> 64) as u64, partition.epoch_base.into()]),
    })
}
