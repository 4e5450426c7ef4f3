//! What all replicas of a coordinator know.

mod consumer;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use base::simulation::{Plant, planted};
use base::{TopicId, hash64};
use bytes::Bytes;
use imbl::OrdMap;
use minicbor::{Decode, Decoder, Encode, Encoder, decode, encode};

use crate::request::TopicCommit;
use crate::transactions::{InTransaction, Marker};
use crate::undecided::{UndecidedOffsets, UndecidedSnapshot};
pub(crate) use consumer::LEAVE_GROUP;
pub use consumer::{
    Assignment, ClassicMember, ConsumerGroup, ConsumerGroupChanges, ConsumerMember, CurrentAssignment, MemberChanges,
    MemberMetadata, STATIC_MEMBER_AWAY,
};

/// A change, as it stands in the log.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum GroupsCommand {
    /// The group is a classic one, and its members and generation are these from now on. Its offsets stay.
    #[n(0)]
    Put {
        #[n(0)]
        group: String,
        #[n(1)]
        record: GroupRecord,
    },
    /// The group is gone, with its offsets.
    #[n(1)]
    Delete {
        #[n(0)]
        group: String,
    },
    #[n(2)]
    Commit {
        #[n(0)]
        group: String,
        #[n(1)]
        topics: Vec<TopicCommit>,
    },
    #[n(3)]
    DeleteOffsets {
        #[n(0)]
        group: String,
        #[n(1)]
        topics: TopicPartitions,
    },
    #[n(8)]
    CommitInTransaction {
        #[n(0)]
        group: String,
        #[n(1)]
        topics: Vec<TopicCommit>,
        #[n(2)]
        transaction: InTransaction,
    },
    #[n(9)]
    EndTransaction(#[n(0)] Marker),
    /// The group is one of the newer protocol, and this is different in it from now on. Its offsets stay.
    #[n(16)]
    Change {
        #[n(0)]
        group: String,
        #[n(1)]
        changes: ConsumerGroupChanges,
    },
}

/// Partitions by topic.
pub type TopicPartitions = BTreeMap<String, Vec<i32>>;

/// The members of a classic group, as of its last complete generation.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct GroupRecord {
    /// Empty: it never had members.
    #[n(0)]
    pub protocol_type: String,
    #[n(1)]
    pub generation: i32,
    /// What its members agreed on. None without members.
    #[n(2)]
    pub protocol: Option<String>,
    #[n(3)]
    pub leader: Option<String>,
    /// By member id.
    #[n(4)]
    pub members: BTreeMap<String, MemberRecord>,
    /// When it became what it is, in milliseconds since 1970.
    #[n(5)]
    pub since: i64,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct MemberRecord {
    #[n(0)]
    pub instance: Option<String>,
    #[n(1)]
    pub client_id: String,
    #[n(2)]
    pub client_host: String,
    #[n(3)]
    pub session_timeout_ms: i32,
    #[n(4)]
    pub rebalance_timeout_ms: i32,
    /// What it said of itself for the group's protocol.
    #[n(5)]
    #[cbor(with = "wire::blob")]
    pub metadata: Bytes,
    #[n(6)]
    #[cbor(with = "wire::blob")]
    pub assignment: Bytes,
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct CommittedOffset {
    #[n(0)]
    pub offset: i64,
    /// Of the last record read; -1: unknown.
    #[n(1)]
    pub leader_epoch: i32,
    #[n(2)]
    pub metadata: String,
    /// When it was committed, in milliseconds since 1970.
    #[n(3)]
    pub committed: i64,
    /// When it expires, by the wish of old clients.
    #[n(4)]
    pub expires: Option<i64>,
}

impl CommittedOffset {
    /// A position that a link has copied never expires, because its group has no members here. This value of `expires` tells it
    /// from those that consumers commit.
    pub const COPIED: Option<i64> = Some(i64::MAX - 1);
}

/// A group's offsets in one topic.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct TopicOffsets {
    #[n(0)]
    pub topic_id: TopicId,
    #[n(1)]
    pub partitions: BTreeMap<i32, CommittedOffset>,
}

/// What an offset, a topic, a member or a group counts for besides its texts and bytes.
const RECORD_BYTES: usize = 64;

impl GroupRecord {
    /// About what it takes in memory and in the log.
    #[must_use]
    pub fn size(&self) -> usize {
        let texts = self.protocol_type.len() + text_size(self.protocol.as_ref()) + text_size(self.leader.as_ref());
        self.members.iter().map(|(id, member)| id.len() + member.size()).sum::<usize>() + texts + RECORD_BYTES
    }
}

impl MemberRecord {
    fn size(&self) -> usize {
        let texts = text_size(self.instance.as_ref()) + self.client_id.len() + self.client_host.len();
        texts + self.metadata.len() + self.assignment.len() + RECORD_BYTES
    }
}

impl TopicOffsets {
    fn size(&self) -> usize {
        partitions_size(&self.partitions)
    }
}

impl TopicCommit {
    pub(crate) fn size(&self) -> usize {
        self.topic.len() + partitions_size(&self.partitions)
    }
}

fn partitions_size(partitions: &BTreeMap<i32, CommittedOffset>) -> usize {
    partitions.values().map(|offset| offset.metadata.len() + RECORD_BYTES).sum::<usize>() + RECORD_BYTES
}

fn text_size(text: Option<&String>) -> usize {
    text.map_or(0, String::len)
}

/// All groups of one coordinator. Clones are cheap.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Groups {
    /// See [`Groups::size`].
    size: usize,
    /// Classic ones. A name is either here or in `consumers`.
    groups: OrdMap<String, Arc<GroupRecord>>,
    consumers: OrdMap<String, ConsumerGroup>,
    /// By group and topic.
    offsets: OrdMap<String, OrdMap<String, Arc<TopicOffsets>>>,
    undecided: UndecidedOffsets,
}

/// [`Groups`] as checkpoints keep them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct GroupsSnapshot {
    #[n(0)]
    groups: BTreeMap<String, GroupRecord>,
    #[n(1)]
    offsets: BTreeMap<String, BTreeMap<String, TopicOffsets>>,
    #[n(2)]
    undecided: Option<UndecidedSnapshot>,
    #[n(16)]
    consumers: BTreeMap<String, ConsumerGroupChanges>,
}

impl<C> Encode<C> for Groups {
    fn encode<W: encode::Write>(&self, to: &mut Encoder<W>, context: &mut C) -> Result<(), encode::Error<W::Error>> {
        self.snapshot().encode(to, context)
    }
}

impl<'b, C> Decode<'b, C> for Groups {
    fn decode(from: &mut Decoder<'b>, context: &mut C) -> Result<Groups, decode::Error> {
        GroupsSnapshot::decode(from, context).map(Groups::restore)
    }
}

impl Groups {
    /// A classic group.
    #[must_use]
    pub fn group(&self, group: &str) -> Option<&GroupRecord> {
        self.groups.get(group).map(Arc::as_ref)
    }

    /// Every classic group with members or offsets, in the order of their names.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &GroupRecord)> {
        self.groups.iter().map(|(name, record)| (name.as_str(), record.as_ref()))
    }

    /// A group of the newer protocol.
    #[must_use]
    pub fn consumer_group(&self, group: &str) -> Option<&ConsumerGroup> {
        self.consumers.get(group)
    }

    /// Every group of the newer protocol, in the order of their names.
    pub fn consumer_groups(&self) -> impl Iterator<Item = (&str, &ConsumerGroup)> {
        self.consumers.iter().map(|(name, group)| (name.as_str(), group))
    }

    /// Whether there is such a group, of either kind.
    #[must_use]
    pub fn exists(&self, group: &str) -> bool {
        self.groups.contains_key(group) || self.consumers.contains_key(group)
    }

    /// The names of all groups from this one on, in order.
    pub fn names_from(&self, name: &str) -> impl Iterator<Item = &str> {
        let from = (Bound::Included(name), Bound::Unbounded);
        let classic = self.groups.range::<_, str>(from).map(|(name, _)| name.as_str());
        let consumer = self.consumers.range::<_, str>(from).map(|(name, _)| name.as_str());
        itertools::merge(classic, consumer)
    }

    /// About what all groups and offsets take in memory, which is also about their size in a checkpoint.
    #[must_use]
    pub fn size(&self) -> usize {
        self.size + self.undecided.size()
    }

    /// The group's partitions that have an offset of an open transaction.
    #[must_use]
    pub fn undecided(&self, group: &str) -> TopicPartitions {
        self.undecided.partitions(group)
    }

    /// Whether open transactions have offsets for the group.
    #[must_use]
    pub fn has_undecided(&self, group: &str) -> bool {
        self.undecided.has_group(group)
    }

    /// Whether the transaction has ended, as far as these groups know.
    #[must_use]
    pub fn is_over(&self, transaction: &InTransaction) -> bool {
        self.undecided.is_over(transaction.producer_id, transaction.number)
    }

    /// The producers whose transactions have offsets here, each with a number that its later transactions will not have.
    #[must_use]
    pub fn open_transactions(&self) -> BTreeMap<i64, i64> {
        self.undecided.open()
    }

    /// The offsets of all groups, also those in open transactions. Each comes with its topic's name and id, and its partition.
    pub fn positions(&self) -> impl Iterator<Item = (&str, TopicId, i32, i64)> {
        let committed = self.offsets.values().flatten().flat_map(|(topic, offsets)| {
            offsets.partitions.iter().map(|(partition, it)| (topic.as_str(), offsets.topic_id, *partition, it.offset))
        });
        committed.chain(self.undecided.positions())
    }

    /// Of one group, by topic.
    pub fn offsets(&self, group: &str) -> impl Iterator<Item = (&str, &TopicOffsets)> {
        self.offsets_after(group, None)
    }

    /// Of one group, by topic: those behind `after`, or all.
    pub fn offsets_after(&self, group: &str, after: Option<&str>) -> impl Iterator<Item = (&str, &TopicOffsets)> {
        let from = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let topics = self.offsets.get(group).into_iter().flat_map(move |topics| topics.range::<_, str>(from));
        topics.map(|(topic, offsets)| (topic.as_str(), offsets.as_ref()))
    }

    #[must_use]
    pub fn topic_offsets(&self, group: &str, topic: &str) -> Option<&TopicOffsets> {
        self.offsets.get(group)?.get(topic).map(Arc::as_ref)
    }

    /// Carries out a command from the log.
    pub fn apply(&mut self, command: GroupsCommand) {
        match command {
            GroupsCommand::Put { group, record } => self.put(group, record),
            GroupsCommand::Change { group, changes } => self.change(group, changes),
            GroupsCommand::Delete { group } => {
                self.forget(&group);
                let topics = self.offsets.remove(&group).unwrap_or_default();
                self.size -= topics.iter().map(|(topic, offsets)| topic.len() + offsets.size()).sum::<usize>();
            }
            GroupsCommand::Commit { group, topics } => {
                self.undecided.committed(&group, &topics);
                self.commit(group, topics);
            }
            GroupsCommand::CommitInTransaction { group, topics, transaction } => {
                self.undecided.commit(&group, topics, transaction.producer_id, transaction.number);
            }
            GroupsCommand::EndTransaction(marker) => {
                for (group, topics) in self.undecided.end(&marker) {
                    self.commit(group, topics);
                }
            }
            GroupsCommand::DeleteOffsets { group, topics } => self.delete_offsets(&group, &topics),
        }
    }

    fn put(&mut self, group: String, record: GroupRecord) {
        self.forget(&group);
        self.size += group.len() + record.size();
        self.groups.insert(group, Arc::new(record));
    }

    fn change(&mut self, group: String, changes: ConsumerGroupChanges) {
        let mut changed = self.consumers.get(&group).cloned().unwrap_or_default();
        self.forget(&group);
        changed.apply(changes);
        self.size += group.len() + changed.size();
        self.consumers.insert(group, changed);
    }

    /// Without its offsets.
    fn forget(&mut self, group: &str) {
        let classic = self.groups.remove(group).map(|record| record.size());
        let consumer = self.consumers.remove(group).map(|group| group.size());
        self.size -= classic.or(consumer).map_or(0, |size| group.len() + size);
    }

    fn commit(&mut self, group: String, topics: Vec<TopicCommit>) {
        if !self.exists(&group) {
            self.put(group.clone(), GroupRecord::default());
        }
        let offsets = self.offsets.entry(group).or_default();
        for TopicCommit { topic, topic_id, partitions } in
            topics.into_iter().filter(|topic| !topic.partitions.is_empty())
        {
            let name_size = topic.len();
            let known = offsets.entry(topic).or_default();
            if !known.partitions.is_empty() {
                self.size -= name_size + known.size();
            }
            let known = Arc::make_mut(known);
            if known.topic_id != topic_id {
                *known = TopicOffsets { topic_id, partitions: BTreeMap::new() };
            }
            known.partitions.extend(partitions);
            self.size += name_size + known.size();
        }
    }

    fn delete_offsets(&mut self, group: &str, topics: &TopicPartitions) {
        let Some(offsets) = self.offsets.get_mut(group) else { return };
        for (topic, partitions) in topics {
            let Some(known) = offsets.get_mut(topic).map(Arc::make_mut) else { continue };
            self.size -= topic.len() + known.size();
            known.partitions.retain(|partition, _| !partitions.contains(partition));
            if known.partitions.is_empty() {
                offsets.remove(topic);
            } else {
                self.size += topic.len() + known.size();
            }
        }
        if offsets.is_empty() {
            self.offsets.remove(group);
        }
    }

    #[must_use]
    pub fn snapshot(&self) -> GroupsSnapshot {
        let Groups { size: _, groups, consumers, offsets, undecided } = self;
        let groups = groups.iter().map(|(name, record)| (name.clone(), record.as_ref().clone())).collect();
        let topics = |topics: &OrdMap<String, Arc<TopicOffsets>>| {
            topics.iter().map(|(topic, offsets)| (topic.clone(), offsets.as_ref().clone())).collect()
        };
        let offsets = offsets.iter().map(|(group, of)| (group.clone(), topics(of))).collect();
        let consumers = consumers.iter().map(|(name, group)| (name.clone(), group.snapshot())).collect();
        GroupsSnapshot { groups, offsets, undecided: undecided.snapshot(), consumers }
    }

    #[must_use]
    pub fn restore(snapshot: GroupsSnapshot) -> Groups {
        let GroupsSnapshot { groups, offsets, undecided, consumers } = snapshot;
        let groups = groups.into_iter().map(|(name, record)| (name, Arc::new(record))).collect();
        let topics = |topics: BTreeMap<String, TopicOffsets>| -> OrdMap<_, _> {
            topics.into_iter().map(|(topic, offsets)| (topic, Arc::new(offsets))).collect()
        };
        let offsets = offsets.into_iter().filter(|_| !planted(Plant::CheckpointLosesOffsets));
        let offsets = offsets.map(|(group, of)| (group, topics(of))).collect();
        let consumers = consumers.into_iter().map(|(name, changes)| {
            let mut group = ConsumerGroup::default();
            group.apply(changes);
            (name, group)
        });
        let undecided = UndecidedOffsets::restore(undecided);
        let mut restored = Groups { size: 0, groups, consumers: consumers.collect(), offsets, undecided };
        restored.size = restored.measured();
        restored
    }

    fn measured(&self) -> usize {
        let groups = self.groups.iter().map(|(name, record)| name.len() + record.size());
        let consumers = self.consumers.iter().map(|(name, group)| name.len() + group.size());
        let topics = self.offsets.values().flatten().map(|(topic, offsets)| topic.len() + offsets.size());
        groups.chain(consumers).chain(topics).sum()
    }

    /// A hash of everything, to compare replicas by.
    #[must_use]
    pub fn digest(&self) -> u64 {
        digest(&wire::encode(&self.snapshot()))
    }
}

/// A hash of an encoded snapshot.
pub(crate) fn digest(bytes: &[u8]) -> u64 {
    bytes.chunks(8).fold(bytes.len() as u64, |digest, chunk| {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        hash64(&[digest, u64::from_le_bytes(word)])
    })
}
