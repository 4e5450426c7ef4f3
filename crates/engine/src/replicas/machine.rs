//! What a Raft group replicates.
//!
//! All groups elect leaders, append to the WAL, replay it and pull checkpoints in the same way. They differ in what an entry
//! and a checkpoint mean. The common code reaches those differences through [`StateMachine`], so a further kind of group
//! needs a variant of [`Machine`] for its state, and a file in `machine/`. Its replicas are placed by a
//! [`PartitionRecord`], as those of coordinators are.

mod meta;
mod partition;

use base::{GroupId, Mono, NodeId, Now};
use bytes::Bytes;
use metadata::PartitionRecord;
use wire::{CheckpointPull, Entry, SnapshotMeta, WireError};

use super::damage::Verdict;
use super::partition::PartitionReplica;
use super::pulls::Pull;
use super::upkeep::Damage;
use super::{AppliedCommand, Replicas};

/// The state to which a replica's entries are applied.
pub(crate) enum Machine {
    /// Every part of the node reads the tables of `__meta`, so they are in [`Replicas::metadata`].
    Meta,
    Partition(Box<PartitionReplica>),
}

impl Machine {
    /// The empty state of a group that the tables of `__meta` have placed on this node.
    pub(super) fn placed(replicas: &Replicas, record: &PartitionRecord) -> Machine {
        Machine::Partition(Box::new(PartitionReplica::new(record.epoch_base, replicas.spans_of(record.group))))
    }

    pub(super) fn kind(&self) -> &'static dyn StateMachine {
        match self {
            Machine::Meta => &meta::MetaMachine,
            Machine::Partition(_) => &partition::PartitionMachine,
        }
    }
}

/// The events in the life of a replica that depend on its kind. The replica exists during each call.
pub(super) trait StateMachine {
    /// Applies the next committed entry. An error stops the node.
    fn apply(
        &self,
        replicas: &mut Replicas,
        group: GroupId,
        entry: &Entry,
        now: Now,
    ) -> Result<Option<AppliedCommand>, String>;

    /// The replica leads in `term`, and has applied all earlier terms.
    fn lead(&self, replicas: &mut Replicas, group: GroupId, term: u64, now: Now);

    /// The replica has another role or term, in which it does not lead yet.
    fn step_down(&self, _replicas: &mut Replicas, _group: GroupId) {}

    /// The first checkpoint of a new replica is durable, and Raft runs it.
    fn on_born(&self, _replicas: &mut Replicas, _state: &Bytes) {}

    /// Takes the replica's own checkpoint at a start, and then calls [`Replicas::replay_next`].
    fn load(&self, replicas: &mut Replicas, group: GroupId, checkpoint: Bytes, now: Now);

    /// The WAL has been replayed, and Raft runs the replica.
    fn on_replayed(&self, replicas: &mut Replicas, group: GroupId);

    /// Takes a checkpoint soon, which lets the WAL forget the applied entries.
    fn request_checkpoint(&self, replicas: &mut Replicas, group: GroupId);

    /// A read has met damaged entries.
    fn on_damage(&self, replicas: &mut Replicas, damage: &Damage) -> Verdict;

    /// A checkpoint that the replica has taken itself is durable.
    fn on_checkpoint_durable(&self, replicas: &mut Replicas, group: GroupId, index: u64);

    /// Sends a part of the snapshot to a replica that lacks the beginning of the log.
    fn serve_snapshot(&self, replicas: &mut Replicas, to: NodeId, pull: &CheckpointPull, now: Mono);

    /// The leader's snapshot has arrived. Fetches any data that it refers to, and then offers it to Raft.
    fn on_snapshot_pulled(&self, replicas: &mut Replicas, group: GroupId, pull: Pull, now: Mono);

    /// Raft has accepted the snapshot. Returns the checkpoint that stores it.
    fn begin_install(&self, replicas: &mut Replicas, group: GroupId, snapshot: &Bytes) -> Result<Bytes, WireError>;

    /// That checkpoint is durable. Replaces the state, and then tells Raft.
    fn finish_install(&self, replicas: &mut Replicas, group: GroupId, meta: SnapshotMeta, snapshot: Bytes);
}
