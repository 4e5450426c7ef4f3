//! The replicated state of share groups.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use base::{TopicId, Wall};
use imbl::OrdMap;
use minicbor::{Decode, Encode};

use crate::GroupState;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub struct SharePartition {
    #[n(0)]
    pub topic_id: TopicId,
    #[n(1)]
    pub index: i32,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
#[cbor(index_only)]
pub enum DeadCause {
    #[n(0)]
    Rejected,
    #[n(1)]
    DeliveredTooOften,
}

/// Offsets that were delivered equally often, and are not finished.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Pending {
    #[n(0)]
    pub first: i64,
    /// The offset after the last one.
    #[n(1)]
    pub end: i64,
    #[n(2)]
    pub deliveries: u16,
    /// They are not delivered again, and wait to be written to the dead-letter topic.
    #[n(3)]
    pub dead: Option<DeadCause>,
}

/// A group's place in one partition. Every offset below `next` is finished unless it is pending.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Progress {
    #[n(0)]
    pub topic: String,
    #[n(1)]
    pub next: i64,
    #[n(2)]
    pub pending: Vec<Pending>,
    /// How many partitions the topic had when the group got this place. Since cluster version 5.
    #[n(3)]
    pub topic_partitions: Option<u32>,
    /// Those since the group was last reset. Since cluster version 6.
    #[n(4)]
    pub missed: Option<Missed>,
}

/// Records that were deleted before a group had finished them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Missed {
    /// Offsets, and so also transaction markers and what compaction had removed.
    #[n(0)]
    pub count: u64,
    /// When the last of them were noticed.
    #[n(1)]
    pub at: Wall,
}

impl Missed {
    #[must_use]
    pub fn plus(self, other: Missed) -> Missed {
        Missed { count: self.count.saturating_add(other.count), at: self.at.max(other.at) }
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct ShareMember {
    #[n(0)]
    pub epoch: i32,
    #[n(1)]
    pub client_id: String,
    #[n(2)]
    pub client_host: String,
    #[n(3)]
    pub rack: Option<String>,
    #[n(4)]
    pub topics: BTreeSet<String>,
    /// Each topic with its number of partitions. Every member reads all of them.
    #[n(5)]
    pub assigned: BTreeMap<TopicId, u32>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct ShareGroup {
    #[n(0)]
    pub epoch: i32,
    #[cbor(n(1), with = "wire::ord_map")]
    pub members: OrdMap<String, ShareMember>,
    #[cbor(n(2), with = "wire::ord_map")]
    pub partitions: OrdMap<SharePartition, Progress>,
}

/// The new values of everything that has changed in one group; `None` removes. A later command supersedes a lost one.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ShareCommand {
    #[n(0)]
    pub group: String,
    #[n(1)]
    pub epoch: Option<i32>,
    #[n(2)]
    pub members: BTreeMap<String, Option<ShareMember>>,
    #[n(3)]
    pub partitions: BTreeMap<SharePartition, Option<Progress>>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct ShareGroups {
    #[cbor(n(0), with = "wire::ord_map")]
    pub(crate) groups: OrdMap<String, ShareGroup>,
    /// About the encoded size.
    #[n(1)]
    pub(super) bytes: usize,
}

impl Progress {
    /// The first offset that is not finished.
    #[must_use]
    pub fn start(&self) -> i64 {
        self.pending.first().map_or(self.next, |pending| pending.first)
    }

    /// How many of these offsets are not finished.
    #[must_use]
    pub fn unfinished(&self, offsets: Range<i64>) -> i64 {
        let within = |first: i64, end: i64| (end.min(offsets.end) - first.max(offsets.start)).max(0);
        within(self.next, i64::MAX) + self.pending.iter().map(|pending| within(pending.first, pending.end)).sum::<i64>()
    }
}

impl ShareGroup {
    #[must_use]
    pub fn state(&self) -> GroupState {
        if self.members.is_empty() { GroupState::Empty } else { GroupState::Stable }
    }
}

fn size(key: &impl Encode<()>, value: &impl Encode<()>) -> usize {
    wire::encode(&(key, value)).len()
}

fn update<K: Ord + Clone + Encode<()>, V: Clone + Encode<()>>(
    table: &mut OrdMap<K, V>,
    changes: impl IntoIterator<Item = (K, Option<V>)>,
    bytes: &mut usize,
) {
    for (key, value) in changes {
        *bytes -= table.remove(&key).map_or(0, |old| size(&key, &old));
        if let Some(value) = value {
            *bytes += size(&key, &value);
            table.insert(key, value);
        }
    }
}

impl ShareGroups {
    pub fn apply(&mut self, ShareCommand { group: name, epoch, members, partitions }: ShareCommand) {
        let own_bytes = name.len() + size_of::<[u64; 32]>();
        let mut group = self.groups.remove(&name).inspect(|_| self.bytes -= own_bytes).unwrap_or_default();
        update(&mut group.members, members, &mut self.bytes);
        update(&mut group.partitions, partitions, &mut self.bytes);
        if let Some(epoch) = epoch {
            self.bytes += own_bytes;
            self.groups.insert(name, ShareGroup { epoch, ..group });
        }
    }

    /// As [`crate::Groups::positions`], with the first offset that a group has never delivered.
    pub fn positions(&self) -> impl Iterator<Item = (&str, TopicId, i32, i64)> {
        let all = self.groups.values().flat_map(|group| &group.partitions);
        all.map(|(partition, progress)| (progress.topic.as_str(), partition.topic_id, partition.index, progress.next))
    }

    /// The groups that have missed records.
    pub fn missed(&self) -> impl Iterator<Item = (&String, Missed)> {
        let sum = |group: &ShareGroup| group.partitions.values().filter_map(|it| it.missed).reduce(Missed::plus);
        self.groups.iter().filter_map(move |(name, group)| Some((name, sum(group)?)))
    }

    /// Differs between replicas that have diverged. It takes no longer for a large state.
    #[must_use]
    pub fn digest(&self) -> u64 {
        base::hash64(&[self.groups.len() as u64, self.bytes as u64])
    }
}
