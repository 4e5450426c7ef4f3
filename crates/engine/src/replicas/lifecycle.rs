//! The tables of `__meta` say which replicas belong here. This module creates and removes replicas to match them.

use std::collections::{BTreeMap, BTreeSet};

use base::simulation::{Mark, Plant, mark_if, planted};
use base::{GroupId, NodeId, Now, ReplicaId};
use bytes::Bytes;
use journal::{Checkpoint, RecoveredGroup};
use metadata::{Metadata, PartitionRecord};
use multiraft::GroupInit;
use wire::{HardState, Membership, SnapshotMeta};

use super::group::{Group, GroupStage};
use super::waiters::replica_removed;
use super::{Machine, News, Replicas};
use crate::machines::Subset;

/// Index and term of the checkpoint that every group is born with.
const BIRTH: u64 = 1;

/// Tracks the replicas that belong on this node, and those that it has without running them.
#[derive(Default)]
pub(crate) struct Placement {
    /// The groups that have a replica on this node, in any shard.
    own: Subset<GroupId, PartitionRecord>,
    /// The other nodes with replicas of those.
    pub partners: BTreeSet<NodeId>,
    /// The journal has these replicas, but the tables have not named them yet.
    recovered: BTreeMap<GroupId, RecoveredGroup>,
    /// The journal and the archive are removing these groups.
    removing: BTreeSet<GroupId>,
}

impl Replicas {
    /// Takes the replicas that the journal has found. All but `__meta` wait for the tables to name them.
    pub(super) fn on_recovered(&mut self, groups: Vec<RecoveredGroup>) {
        for damage in self.journal.repaired_at_start().to_vec() {
            if let journal::JournalError::Corrupt { file, reason, .. } = damage {
                self.warn(format!("damage in {file} is repaired from its duplicate: {reason}"));
            }
        }
        // The process before may have ended between a deletion and its sweep.
        if !groups.is_empty() {
            self.upkeep.sweep.request();
        }
        self.placement.recovered = groups.into_iter().map(|group| (group.group, group)).collect();
        let files = self.journal.take_archive_files();
        let replica = |group: GroupId| self.placement.recovered.get(&group).map(|found| found.replica);
        self.archive.start(files, |group, of| replica(group) == Some(of));
        let meta = self.placement.recovered.remove(&GroupId::META);
        self.archive.await_groups(self.placement.recovered.keys().copied());
        self.tell(News::Recovered(meta));
    }

    /// Creates a joiner's empty replica of `__meta`.
    pub fn await_checkpoint(&mut self, replica: ReplicaId) {
        let checkpoint = Checkpoint::install(GroupId::META, replica, SnapshotMeta::default(), Bytes::new(), None);
        self.write_birth(checkpoint, Machine::Meta);
    }

    /// Creates the first replica of a new cluster's `__meta`.
    pub fn bootstrap_meta(&mut self, replica: ReplicaId, state: &Metadata) {
        self.bootstrap_group(GroupId::META, replica, Machine::Meta, vec![replica], state.encode());
    }

    pub(super) fn bootstrap_group(
        &mut self,
        group: GroupId,
        replica: ReplicaId,
        machine: Machine,
        voters: Vec<ReplicaId>,
        state: Bytes,
    ) {
        let membership = Membership { voters, ..Membership::default() };
        let meta = SnapshotMeta { index: BIRTH, term: BIRTH, membership };
        let hard_state = HardState { term: BIRTH, vote: ReplicaId(0), commit: BIRTH };
        self.write_birth(Checkpoint::install(group, replica, meta, state, Some(hard_state)), machine);
    }

    fn write_birth(&mut self, checkpoint: Checkpoint, machine: Machine) {
        let stage = GroupStage::Birth(Box::new(checkpoint.clone()));
        let entry = Group::new(checkpoint.replica, machine, stage);
        self.groups.insert(checkpoint.group, entry);
        self.journal.checkpoint(checkpoint);
    }

    /// Starts a new replica in Raft. It must not send anything before its first checkpoint is durable.
    pub(super) fn on_first_checkpoint_durable(&mut self, group: GroupId, now: Now) {
        let Some(entry) = self.groups.get_mut(&group) else { return };
        let GroupStage::Birth(checkpoint) = std::mem::replace(&mut entry.stage, GroupStage::Running) else { return };
        let machine = entry.machine.kind();
        entry.set_applied(&checkpoint.meta);
        let hard_state = checkpoint.hard_state.unwrap_or_default();
        entry.stats.begins_in(hard_state.term);
        let preferred = checkpoint.meta.membership.voters.first() == Some(&checkpoint.replica);
        let init = GroupInit {
            group,
            replica: checkpoint.replica,
            hard_state,
            membership: checkpoint.meta.membership.clone(),
            first_index: checkpoint.meta.index + 1,
            last_index: checkpoint.meta.index,
            term_runs: Vec::new(),
            applied: checkpoint.meta.index,
            unapplied: Vec::new(),
            campaign: preferred,
            checkpoint: checkpoint.meta,
        };
        self.raft.create(init);
        self.answer_early_vote(group, now);
        machine.on_born(self, group, &checkpoint.state);
    }

    /// Creates, recovers and removes replicas as the table says. A group with a higher id than any in the table is left alone.
    ///
    /// A restarted process begins with an older table than the one that it stopped with. Until the table is `current`, a replica
    /// from the journal is therefore not removed, and none is created: a removed one would return under its old id, without its log.
    pub fn follow_table(&mut self, me: NodeId, current: bool, now: Now) {
        let changes =
            self.placement.own.follow(&self.metadata.partitions, |partition| partition.replica_on(me).is_some());
        if changes.concern_subset {
            let nodes =
                self.placement.own.values().flat_map(|partition| &partition.replicas).map(|replica| replica.node);
            self.placement.partners = nodes.filter(|node| *node != me).collect();
        }
        changes.deleted.into_iter().for_each(|group| self.tell(News::Deleted(group)));
        let wanted: Vec<_> = self
            .placement
            .own
            .values()
            .filter(|p| self.config.engines.of_group(p.group) == self.config.engine)
            .filter_map(|p| p.replicas.iter().find(|r| r.node == me).map(|r| (p.group, r.replica)))
            .filter(|(group, replica)| self.groups.get(group).is_none_or(|g| g.replica != *replica))
            .collect();
        let highest = self.metadata.groups_given_out();
        let gone = |group: &GroupId| {
            *group != GroupId::META
                && (group.serial() <= highest || planted(Plant::UnknownReplicaRemoved))
                && !self.placement.own.contains(group)
        };
        let parked = (current || planted(Plant::UnknownReplicaRemoved)).then(|| self.placement.recovered.keys());
        let held = self.groups.keys().chain(parked.into_iter().flatten()).copied();
        for group in held.filter(gone).collect::<Vec<_>>() {
            self.remove_group(group);
        }
        for (group, replica) in wanted {
            self.start_replica(group, replica, current, now);
        }
        mark_if(Mark::ReplicaParked, || !self.placement.recovered.is_empty());
    }

    fn start_replica(&mut self, group: GroupId, replica: ReplicaId, current: bool, now: Now) {
        if self.placement.removing.contains(&group) {
            return; // Its predecessor's removal is under way; then the table is looked at again.
        }
        let Some(record) = self.metadata.partitions.get(&group) else { return };
        let machine = Machine::placed(self, record, now.mono);
        let born = record.born.clone();
        match self.placement.recovered.remove(&group) {
            Some(recovered) if recovered.replica == replica => self.recover_group(recovered, machine, now),
            Some(_) if current => self.remove_group(group),
            Some(recovered) => drop(self.placement.recovered.insert(group, recovered)),
            // Another replica id than before: the old one is forgotten first.
            None if self.groups.contains_key(&group) => self.remove_group(group),
            None if current => self.bootstrap_group(group, replica, machine, born, Bytes::new()),
            // It may have lived here and been removed, of which a restarted process does not know yet.
            None => {}
        }
    }

    fn remove_group(&mut self, group: GroupId) {
        let parked = self.placement.recovered.remove(&group);
        mark_if(Mark::ParkedReplicaRemoved, || parked.is_some());
        self.early_votes.remove(&group);
        self.stop_upkeep(group);
        self.stop_pulling(group);
        if let Some(machine) = self.machine(group) {
            machine.on_removed(self, group);
        }
        if let Some(entry) = self.groups.remove(&group) {
            mark_if(Mark::ReplicaRemovedWithRound, || !entry.write_batches.is_empty());
            for waiter in entry.waiters.into_values() {
                self.answer(waiter.what.origin(), Err(replica_removed()));
            }
            self.raft.remove(group);
        }
        if self.placement.removing.insert(group) {
            if group.is_volume() { self.remove_image(group) } else { self.journal.remove(group) }
        }
        self.tell(News::Removed(group));
    }

    /// Journal and archive have forgotten a group.
    pub(super) fn removed(&mut self, group: GroupId) {
        self.placement.removing.remove(&group);
        self.tell(News::Forgotten);
    }

    pub fn recover_group(&mut self, recovered: RecoveredGroup, machine: Machine, now: Now) {
        let group = recovered.group;
        let stage = GroupStage::Replay {
            checkpoint: recovered.checkpoint.clone(),
            unapplied: Vec::new(),
            recovered: Box::new(recovered.clone()),
        };
        let kind = machine.kind();
        let mut entry = Group::new(recovered.replica, machine, stage);
        entry.set_applied(&recovered.checkpoint);
        self.groups.insert(group, entry);
        if recovered.checkpoint_bytes > 0 {
            return self.load_checkpoint(group, recovered.checkpoint_bytes);
        }
        // What an attempt to archive it left behind.
        self.archive.adopt(group, recovered.replica, Vec::new());
        kind.load_empty(self, group);
        self.replay_next(group, now);
    }
}
