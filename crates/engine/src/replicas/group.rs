//! One replica of a group.

use std::collections::{BTreeMap, VecDeque};

use archive::LostRecords;
use base::{Mono, ReplicaId};
use journal::Checkpoint;
use multiraft::Role;
use stream::{ArchivedRange, CommittedBatch, Partition, Update};
use wire::{Entry, Membership, SnapshotMeta};

use super::archived::Archived;
use super::cleaner::Delays;
use super::outlines::Outlines;
use super::spans::{Span, Spans};
use super::stats::GroupStats;
use crate::machines::coordinators::Coordinating;
use crate::origin::Origin;

/// The state machine to which a replica's entries are applied.
pub(crate) enum Machine {
    /// The tables of `__meta`, which everything reads: [`super::Replicas::metadata`].
    Meta,
    Partition(Box<Partition>),
}

/// How far a replica has come in this process.
pub(crate) enum GroupStage {
    /// Its birth checkpoint is being written.
    Birth(Box<Checkpoint>),
    /// What the journal holds is being applied.
    Replay { checkpoint: SnapshotMeta, recovered: Box<journal::RecoveredGroup>, unapplied: Vec<Entry> },
    /// Raft runs it.
    Running,
}

/// A request that waits for the entry that it proposed in `term`.
pub(crate) struct Waiter {
    pub term: u64,
    pub what: Awaited,
}

pub(crate) enum Awaited {
    Command(Origin),
    /// The last batch of a produce request; its first offset is the answer.
    Produced(PendingProduce),
    /// The deletion of records.
    Deleted(Origin),
}

impl Awaited {
    pub fn origin(&self) -> Origin {
        match self {
            Awaited::Command(origin) | Awaited::Deleted(origin) => *origin,
            Awaited::Produced(produce) => produce.origin,
        }
    }
}

/// A produce request that is answered with the offset of its first record.
#[derive(Clone, Copy)]
pub(crate) struct PendingProduce {
    pub origin: Origin,
    pub base_offset: i64,
}

/// A retry of batches that the partition has taken before. It is answered once the original is applied.
pub(crate) struct Retry {
    pub produce: PendingProduce,
    pub last_offset: i64,
}

/// A round of the journal that holds entries of a replica, and is not durable yet.
#[derive(Clone, Copy)]
pub(crate) struct InFlightRound {
    pub number: u64,
    pub last_index: u64,
}

/// One replica of a group on this node.
pub(crate) struct Group {
    pub replica: ReplicaId,
    pub machine: Machine,
    pub stage: GroupStage,
    pub applied: u64,
    pub applied_term: u64,
    /// The membership as of `applied`.
    pub membership: Membership,
    /// Of a partition, the newest table of `__meta` that a change of its members up to `applied` was based on.
    pub basis: u64,
    pub role: Role,
    pub term: u64,
    /// The replica leads and has applied its own Noop, so it takes proposals.
    pub active: bool,
    /// The time at which the replica last became active.
    pub led_since: Option<Mono>,
    /// Requests by the index that must be applied before they are answered.
    pub waiters: BTreeMap<u64, Waiter>,
    /// Requests with acks=1, by the index that must be durable here before they are answered.
    pub unsynced: BTreeMap<u64, PendingProduce>,
    pub rounds: VecDeque<InFlightRound>,
    pub repeats: Vec<Retry>,
    pub stats: GroupStats,
    /// The partition as of its last archived entry.
    pub archived: Option<Box<Archived>>,
    /// The records in the log.
    pub spans: Spans,
    pub outlines: Outlines,
    /// The scrubber has verified the indexed records below this offset.
    pub scrubbed_below: i64,
    /// The records below this offset are in no file of the log once the last sweep has ended.
    pub swept_below: i64,
    /// The delays of the partition's compaction.
    pub delays: Delays,
    /// Some of its records cannot be read, and others have them.
    pub damaged: bool,
    /// Records that cannot be read, and that nobody else has, by the offset of the first.
    pub lost: BTreeMap<i64, LostRecords>,
    /// On the leader: the time of the last search for idle producers, and the partition's end at that time.
    pub looked: Option<(Mono, i64)>,
    /// On the leader of a coordinating partition: the coordinator.
    pub coordinating: Option<Box<Coordinating>>,
    update: Update,
}

impl Group {
    pub fn new(replica: ReplicaId, machine: Machine, stage: GroupStage) -> Group {
        Group {
            replica,
            machine,
            stage,
            applied: 0,
            applied_term: 0,
            membership: Membership::default(),
            basis: 0,
            role: Role::Follower,
            term: 0,
            active: false,
            led_since: None,
            waiters: BTreeMap::new(),
            unsynced: BTreeMap::new(),
            rounds: VecDeque::new(),
            repeats: Vec::new(),
            stats: GroupStats::default(),
            archived: None,
            spans: Spans::default(),
            outlines: Outlines::default(),
            scrubbed_below: 0,
            swept_below: 0,
            delays: Delays::default(),
            damaged: false,
            lost: BTreeMap::new(),
            looked: None,
            coordinating: None,
            update: Update { reset: Some(0), ..Update::default() },
        }
    }

    pub fn running(&self) -> bool {
        matches!(self.stage, GroupStage::Running)
    }

    /// The last entry that has left the log.
    pub fn archived_through(&self) -> u64 {
        self.archived.as_ref().map_or(0, |archived| archived.meta.index)
    }

    /// The replica's state is now that of a checkpoint.
    pub fn set_applied(&mut self, checkpoint: &SnapshotMeta) {
        self.applied = checkpoint.index;
        self.applied_term = checkpoint.term;
        self.membership = checkpoint.membership.clone();
    }

    pub fn partition(&mut self) -> Option<&mut Partition> {
        match &mut self.machine {
            Machine::Partition(partition) => Some(partition),
            Machine::Meta => None,
        }
    }

    /// The partition begins anew.
    pub fn replace_partition(&mut self, partition: Partition) {
        self.update = Update { reset: Some(partition.next_offset()), ..Update::default() };
        self.machine = Machine::Partition(Box::new(partition));
    }

    pub fn committed(&mut self, batch: CommittedBatch) {
        self.spans.add(Span::of_batch(batch.base_offset, batch.last_offset, batch.max_timestamp, batch.data.len()));
        self.update.committed.push(batch);
    }

    /// Readers get batches up to this index from the disk.
    pub fn evict(&mut self, index: u64) {
        self.update.evict_through = self.update.evict_through.max(index);
    }

    /// These entries are in the archive from now on.
    pub fn archived(&mut self, ranges: Vec<ArchivedRange>) {
        self.update.archived = Some(ranges);
    }

    /// News for the readers, if this is a partition.
    pub fn take_update(&mut self) -> Option<Update> {
        let Machine::Partition(partition) = &self.machine else { return None };
        let mut update = std::mem::take(&mut self.update);
        update.leader_epoch = partition.leading().and_then(|term| partition.leader_epoch(term));
        update.high_watermark = partition.next_offset();
        update.log_start_offset = partition.log_start_offset();
        update.transactions = partition.transaction_index();
        Some(update)
    }
}
