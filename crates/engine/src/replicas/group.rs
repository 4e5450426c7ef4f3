//! A replica of any Raft group has a role, an applied index, and requests that wait for its entries.

use std::collections::{BTreeMap, VecDeque};

use base::{Mono, ReplicaId};
use journal::Checkpoint;
use multiraft::Role;
use stream::Partition;
use wire::{Entry, Membership, SnapshotMeta};

use super::machine::Machine;
use super::partition::PartitionReplica;
use super::stats::GroupStats;
use super::volumes::VolumeReplica;
use crate::origin::Origin;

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
    /// A command of a mirror or a tier.
    Applied(Origin),
    /// A command of a volume.
    Blocks(Origin),
}

impl Awaited {
    pub fn origin(&self) -> Origin {
        match self {
            Awaited::Command(origin)
            | Awaited::Deleted(origin)
            | Awaited::Applied(origin)
            | Awaited::Blocks(origin) => *origin,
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

/// A write batch of the journal that holds entries of a replica, and is not durable yet.
#[derive(Clone, Copy)]
pub(crate) struct InFlightWriteBatch {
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
    /// The index of the newest tables on which an applied change of members was based. `__meta` does not use it.
    pub basis: u64,
    pub role: Role,
    pub term: u64,
    /// The replica leads and has applied its own Noop, so it takes proposals.
    pub active: bool,
    /// The time at which the replica last became active.
    pub led_since: Option<Mono>,
    /// Requests by the index that must be applied before they are answered.
    pub waiters: BTreeMap<u64, Waiter>,
    pub write_batches: VecDeque<InFlightWriteBatch>,
    pub stats: GroupStats,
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
            write_batches: VecDeque::new(),
            stats: GroupStats::default(),
        }
    }

    pub fn running(&self) -> bool {
        matches!(self.stage, GroupStage::Running)
    }

    /// The replica's state is now that of a checkpoint.
    pub fn set_applied(&mut self, checkpoint: &SnapshotMeta) {
        self.applied = checkpoint.index;
        self.applied_term = checkpoint.term;
        self.membership = checkpoint.membership.clone();
    }

    pub fn as_partition(&self) -> Option<&PartitionReplica> {
        if let Machine::Partition(partition) = &self.machine { Some(partition) } else { None }
    }

    pub fn as_partition_mut(&mut self) -> Option<&mut PartitionReplica> {
        if let Machine::Partition(partition) = &mut self.machine { Some(partition) } else { None }
    }

    pub fn as_volume(&self) -> Option<&VolumeReplica> {
        if let Machine::Volume(volume) = &self.machine { Some(volume) } else { None }
    }

    pub fn as_volume_mut(&mut self) -> Option<&mut VolumeReplica> {
        if let Machine::Volume(volume) = &mut self.machine { Some(volume) } else { None }
    }

    /// The replicated state of a partition.
    pub fn partition(&mut self) -> Option<&mut Partition> {
        Some(&mut self.as_partition_mut()?.state)
    }
}
