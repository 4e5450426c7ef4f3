//! Hides what a Raft group replicates from the code that all groups share.
//!
//! All groups elect leaders, append to the WAL, replay it and pull checkpoints in the same way. They differ in what an entry
//! and a checkpoint mean. The common code reaches those differences through [`StateMachine`], so a further kind of group
//! needs a file in `machine/`, a variant of [`Machine`], a place in [`KINDS`], and a case in [`Machine::placed`]. Its replicas
//! are placed by a [`PartitionRecord`], as those of coordinators are. `machine/sum.rs` is a small example without placement.

mod meta;
mod partition;
#[cfg(test)]
mod sum;
mod volume;

use base::{GroupId, Mono, NodeId, Now};
use bytes::Bytes;
use metadata::PartitionRecord;
use wire::{CheckpointPull, Entry, SnapshotMeta, WireError};

use super::damage::Verdict;
use super::partition::PartitionReplica;
use super::pulls::Pull;
use super::upkeep::Damage;
use super::volumes::VolumeReplica;
use super::{AppliedCommand, Replicas};
use crate::Request;
use crate::node::directory::Peers;

/// The state to which a replica's entries are applied.
pub(crate) enum Machine {
    /// Every part of the node reads the tables of `__meta`, so they are in [`Replicas::metadata`].
    Meta,
    Partition(Box<PartitionReplica>),
    Volume(Box<VolumeReplica>),
    #[cfg(test)]
    Sum(u64),
}

pub(super) const KINDS: [&dyn StateMachine; 3] =
    [&meta::MetaMachine, &partition::PartitionMachine, &volume::VolumeMachine];

/// Says whether a read would return an entry as it was appended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EntryForm {
    /// The entry is unchanged, unless it is deleted.
    Original,
    Compacted,
    /// The replica has not loaded its checkpoint yet.
    Unknown,
}

impl Machine {
    /// The empty state of a group that the tables of `__meta` have placed on this node.
    pub(super) fn placed(replicas: &Replicas, record: &PartitionRecord, now: Mono) -> Machine {
        if record.group.is_volume() {
            return Machine::Volume(Box::new(VolumeReplica::new(&replicas.config, now)));
        }
        Machine::Partition(Box::new(PartitionReplica::new(record.epoch_base, replicas.spans_of(record.group))))
    }

    pub(super) fn kind(&self) -> &'static dyn StateMachine {
        match self {
            Machine::Meta => &meta::MetaMachine,
            Machine::Partition(_) => &partition::PartitionMachine,
            Machine::Volume(_) => &volume::VolumeMachine,
            #[cfg(test)]
            Machine::Sum(_) => &sum::SumMachine,
        }
    }
}

/// The events in the life of a replica that depend on its kind. A replica exists during each call that names it.
pub(super) trait StateMachine {
    /// Does the regular work for all replicas of this kind. A kind whose entries are not archived has to take a checkpoint when
    /// [`journal::Journal::wants_checkpoint`] says so, or the WAL grows.
    fn drive(&self, _replicas: &mut Replicas, _peers: &Peers, _now: Now) {}

    /// Returns a request that appends an entry and changes nothing.
    fn no_op(&self, group: GroupId) -> Request;

    /// These entries are on their way to the WAL.
    fn on_appended(&self, _replicas: &mut Replicas, _entries: &[Entry]) {}

    /// The entries up to `index` are on this node's disk.
    fn on_entries_durable(&self, _replicas: &mut Replicas, _group: GroupId, _index: u64) {}

    /// Applies the next committed entry. An error stops the node.
    fn apply(
        &self,
        replicas: &mut Replicas,
        group: GroupId,
        entry: &Entry,
        now: Now,
    ) -> Result<Option<AppliedCommand>, String>;

    /// The applied index has advanced to `index`, and the requests that waited for it have their answers.
    fn on_applied(&self, _replicas: &mut Replicas, _group: GroupId, _index: u64, _now: Now) {}

    fn entry_form(&self, _replicas: &Replicas, _group: GroupId, _index: u64) -> EntryForm {
        EntryForm::Original
    }

    /// The replica leads in `term`, and has applied all earlier terms.
    fn lead(&self, _replicas: &mut Replicas, _group: GroupId, _term: u64, _now: Now) {}

    /// The replica has another role or term, in which it does not lead yet.
    fn step_down(&self, _replicas: &mut Replicas, _group: GroupId) {}

    /// The first checkpoint of a new replica is durable, and Raft runs it.
    fn on_born(&self, _replicas: &mut Replicas, _group: GroupId, _state: &Bytes) {}

    /// The replica is about to be removed.
    fn on_removed(&self, _replicas: &mut Replicas, _group: GroupId) {}

    /// Takes the replica's own checkpoint at a start, and then calls [`Replicas::replay_next`].
    fn load(&self, replicas: &mut Replicas, group: GroupId, checkpoint: Bytes, now: Now);

    /// The replica is about to replay its whole log, because it has taken no checkpoint yet.
    fn load_empty(&self, _replicas: &mut Replicas, _group: GroupId) {}

    /// Whether the replay has to wait. The kind then calls [`Replicas::replay_next`] later.
    fn pauses_replay(&self, _replicas: &mut Replicas, _group: GroupId) -> bool {
        false
    }

    /// The WAL has been replayed, and Raft runs the replica.
    fn on_replayed(&self, _replicas: &mut Replicas, _group: GroupId) {}

    /// Takes a checkpoint soon, which lets the WAL forget the applied entries.
    fn request_checkpoint(&self, replicas: &mut Replicas, group: GroupId);

    /// A read has met damaged entries.
    fn on_damage(&self, replicas: &mut Replicas, damage: &Damage) -> Verdict;

    /// A checkpoint that the replica has taken itself is durable.
    fn on_checkpoint_durable(&self, replicas: &mut Replicas, group: GroupId, index: u64);

    /// Sends a part of the snapshot to a replica that lacks the beginning of the log.
    fn serve_snapshot(&self, replicas: &mut Replicas, to: NodeId, pull: &CheckpointPull, _now: Mono) {
        replicas.serve_checkpoint(to, pull);
    }

    /// The leader's snapshot has arrived. Fetches any data that it refers to, and then offers it to Raft.
    fn on_snapshot_pulled(&self, replicas: &mut Replicas, group: GroupId, pull: Pull, _now: Mono) {
        replicas.offer_to_raft(group, pull);
    }

    /// Raft has accepted the snapshot. Returns the checkpoint that stores it.
    fn begin_install(&self, replicas: &mut Replicas, group: GroupId, snapshot: &Bytes) -> Result<Bytes, WireError>;

    /// That checkpoint is durable. Replaces the state, and then tells Raft.
    fn finish_install(&self, replicas: &mut Replicas, group: GroupId, meta: SnapshotMeta, snapshot: Bytes);
}
