//! Offsets that were committed in transactions, until it is decided whether they count (KIP-98, KIP-447).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::TopicId;
use base::simulation::{Plant, planted};
use imbl::OrdMap;
use minicbor::{Decode, Encode};

use crate::transactions::{Ended, EndedTransactions, Marker};
use crate::{CommittedOffset, TopicCommit, TopicPartitions};

/// Of one producer in one group, by topic and partition.
type Offsets = BTreeMap<(String, i32), UndecidedOffset>;

#[derive(Clone, PartialEq, Eq, Debug)]
struct UndecidedOffset {
    topic_id: TopicId,
    offset: CommittedOffset,
    /// Which of all writes it came with.
    write: i64,
}

/// See the module. Clones are cheap.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct UndecidedOffsets {
    groups: OrdMap<String, Arc<BTreeMap<i64, Offsets>>>,
    producers: OrdMap<i64, BTreeSet<String>>,
    /// What comes in the name of a transaction that is over is late.
    ended: EndedTransactions,
    /// Counts them, to tell which offset is the newer one.
    writes: i64,
    size: usize,
}

/// [`UndecidedOffsets`] as checkpoints keep them.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub(crate) struct UndecidedSnapshot {
    #[n(0)]
    offsets: Vec<UndecidedRecord>,
    #[n(1)]
    ended: BTreeMap<i64, Ended>,
    #[n(2)]
    writes: i64,
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
struct UndecidedRecord {
    #[n(0)]
    group: String,
    #[n(1)]
    producer_id: i64,
    #[n(2)]
    topic: String,
    #[n(3)]
    topic_id: TopicId,
    #[n(4)]
    partition: i32,
    #[n(5)]
    offset: CommittedOffset,
    #[n(6)]
    write: i64,
}

/// What a partition counts for besides its texts.
const RECORD_BYTES: usize = 192;

impl UndecidedOffsets {
    /// See [`crate::Groups::size`].
    pub fn size(&self) -> usize {
        self.size
    }

    pub fn has_group(&self, group: &str) -> bool {
        self.groups.contains_key(group)
    }

    /// See [`crate::Groups::positions`].
    pub fn positions(&self) -> impl Iterator<Item = (&str, TopicId, i32, i64)> {
        let all = self.groups.values().flat_map(|producers| producers.values()).flatten();
        all.map(|((topic, partition), it)| (topic.as_str(), it.topic_id, *partition, it.offset.offset))
    }

    /// Each producer that has offsets, with the number of its earliest write.
    pub fn open(&self) -> BTreeMap<i64, i64> {
        let mut earliest = BTreeMap::new();
        for (producer, offsets) in self.groups.values().flat_map(|producers| producers.iter()) {
            for write in offsets.values().map(|it| it.write) {
                earliest.entry(*producer).and_modify(|it: &mut i64| *it = write.min(*it)).or_insert(write);
            }
        }
        earliest
    }

    /// Whether this transaction of the producer is over.
    pub fn is_over(&self, producer_id: i64, number: u64) -> bool {
        self.ended.includes(producer_id, number)
    }

    /// The group's partitions that have an undecided offset.
    pub fn partitions(&self, group: &str) -> TopicPartitions {
        let keys: BTreeSet<_> =
            self.groups.get(group).into_iter().flat_map(|of| of.values()).flat_map(BTreeMap::keys).collect();
        let mut partitions = TopicPartitions::new();
        for (topic, partition) in keys {
            partitions.entry(topic.clone()).or_default().push(*partition);
        }
        partitions
    }

    /// Offsets of an open transaction.
    pub fn commit(&mut self, group: &str, topics: Vec<TopicCommit>, producer_id: i64, number: u64) {
        if self.is_over(producer_id, number) {
            return;
        }
        self.writes += 1;
        let write = self.writes;
        for TopicCommit { topic, topic_id, partitions } in topics {
            for (partition, offset) in partitions {
                let undecided = UndecidedOffset { topic_id, offset, write };
                self.insert(group, producer_id, (topic.clone(), partition), undecided);
            }
        }
    }

    fn insert(&mut self, group: &str, producer_id: i64, key: (String, i32), undecided: UndecidedOffset) {
        let size = |it: &UndecidedOffset| key.0.len() + it.offset.metadata.len() + RECORD_BYTES;
        self.size += size(&undecided);
        let offsets = Arc::make_mut(self.groups.entry(group.to_owned()).or_default());
        let offsets = offsets.entry(producer_id).or_default();
        if let Some(earlier) = offsets.get(&key) {
            self.size -= size(earlier);
        }
        offsets.insert(key, undecided);
        self.producers.entry(producer_id).or_default().insert(group.to_owned());
    }

    /// Offsets count that were written with or after `write`: undecided ones from before will not, even if their
    /// transactions are committed later.
    fn replace(&mut self, group: &str, write: i64, is_replaced: impl Fn(&(String, i32)) -> bool) {
        let Some(producers) = self.groups.get_mut(group).map(Arc::make_mut) else { return };
        for offsets in producers.values_mut() {
            offsets.retain(|key, offset| {
                let stays = offset.write >= write || !is_replaced(key);
                if !stays {
                    self.size -= key.0.len() + offset.offset.metadata.len() + RECORD_BYTES;
                }
                stays
            });
        }
        producers.retain(|_, offsets| !offsets.is_empty());
        if producers.is_empty() {
            self.groups.remove(group);
        }
    }

    /// The group commits these offsets outside of transactions.
    pub fn committed(&mut self, group: &str, topics: &[TopicCommit]) {
        if self.has_group(group) {
            let includes = |(topic, partition): &(String, i32)| {
                topics.iter().any(|commit| commit.topic == *topic && commit.partitions.contains_key(partition))
            };
            self.replace(group, i64::MAX, includes);
        }
    }

    /// A transaction ends. Returns the offsets that count from now on, by group.
    pub fn end(&mut self, marker: &Marker) -> Vec<(String, Vec<TopicCommit>)> {
        let Marker { producer_id, commit, .. } = *marker;
        self.writes += 1;
        if !self.ended.end(marker, self.writes) {
            return Vec::new();
        }
        let mut counts = Vec::new();
        for group in self.producers.remove(&producer_id).unwrap_or_default() {
            let offsets = self.take(&group, producer_id);
            if !(commit || planted(Plant::AbortedOffsetsCount)) || offsets.is_empty() {
                continue;
            }
            let mut topics: BTreeMap<String, TopicCommit> = BTreeMap::new();
            for ((topic, partition), UndecidedOffset { topic_id, offset, write }) in offsets {
                self.replace(&group, write, |key| key.0 == topic && key.1 == partition);
                let new = || TopicCommit { topic: topic.clone(), topic_id, partitions: BTreeMap::new() };
                topics.entry(topic.clone()).or_insert_with(new).partitions.insert(partition, offset);
            }
            counts.push((group, topics.into_values().collect()));
        }
        counts
    }

    fn take(&mut self, group: &str, producer_id: i64) -> Offsets {
        let Some(producers) = self.groups.get_mut(group).map(Arc::make_mut) else { return Offsets::new() };
        let offsets = producers.remove(&producer_id).unwrap_or_default();
        if producers.is_empty() {
            self.groups.remove(group);
        }
        let sizes = offsets.iter().map(|(key, it)| key.0.len() + it.offset.metadata.len() + RECORD_BYTES);
        self.size -= sizes.sum::<usize>();
        offsets
    }

    /// `None` if there never were any, as older nodes know it.
    pub fn snapshot(&self) -> Option<UndecidedSnapshot> {
        // `producers` and `size` are derived from `groups`.
        let UndecidedOffsets { groups, producers: _, ended, writes, size: _ } = self;
        let mut offsets = Vec::new();
        for (group, producers) in groups {
            for (producer_id, of) in producers.iter() {
                offsets.extend(of.iter().map(|((topic, partition), it)| UndecidedRecord {
                    group: group.clone(),
                    producer_id: *producer_id,
                    topic: topic.clone(),
                    topic_id: it.topic_id,
                    partition: *partition,
                    offset: it.offset.clone(),
                    write: it.write,
                }));
            }
        }
        (*writes > 0).then(|| UndecidedSnapshot { offsets, ended: ended.to_map(), writes: *writes })
    }

    pub fn restore(snapshot: Option<UndecidedSnapshot>) -> UndecidedOffsets {
        let Some(UndecidedSnapshot { offsets, ended, writes }) = snapshot else { return UndecidedOffsets::default() };
        let ended = EndedTransactions::from_map(ended);
        let mut restored = UndecidedOffsets { ended, writes, ..UndecidedOffsets::default() };
        for UndecidedRecord { group, producer_id, topic, topic_id, partition, offset, write } in offsets {
            let undecided = UndecidedOffset { topic_id, offset, write };
            restored.insert(&group, producer_id, (topic, partition), undecided);
        }
        restored
    }
}
