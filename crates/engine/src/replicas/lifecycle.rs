//! The tables of `__meta` say which replicas belong here. This module creates and removes replicas to match them.

use base::simulation::{Mark, Plant, mark_if, planted};
use base::{GroupId, NodeId, Now, ReplicaId};
use bytes::Bytes;
use journal::{Checkpoint, RecoveredGroup};
use metadata::Metadata;
use multiraft::GroupInit;
use wire::{HardState, Membership, SnapshotMeta};

use super::group::{Group, GroupStage};
use super::{Machine, News, Replicas};

/// Index and term of the checkpoint that every group is born with.
const BIRTH: u64 = 1;

impl Replicas {
    /// A joiner's replica of `__meta`: it has nothing and is told everything.
    pub fn await_checkpoint(&mut self, replica: ReplicaId) {
        let checkpoint = Checkpoint::install(GroupId::META, replica, SnapshotMeta::default(), Bytes::new(), None);
        self.write_birth(checkpoint, Machine::Meta);
    }

    /// The first replica of a new cluster's `__meta`.
    pub fn bootstrap_meta(&mut self, replica: ReplicaId, state: &Metadata) {
        self.bootstrap_group(GroupId::META, replica, Machine::Meta, vec![replica], state.encode());
    }

    fn bootstrap_group(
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
        self.unpublished.insert(group);
        machine.on_born(self, &checkpoint.state);
    }

    /// Takes a whole new state of the cluster; whether this node can live with it.
    pub(super) fn replace_metadata(&mut self, metadata: Metadata) -> bool {
        let cluster = self.config.cluster;
        if metadata.cluster != cluster {
            self.fatal(format!(
                "the journal belongs to cluster {}, but the data directory's cluster record names cluster {cluster}: the \
                 two come from different nodes",
                metadata.cluster
            ));
            return false;
        }
        if let Some(reason) = self.outdated(metadata.cluster_version) {
            self.fatal(reason);
            return false;
        }
        let members_before = self.metadata.nodes.clone();
        self.metadata.replace(metadata);
        self.tell(News::MetaReplaced { members_before });
        true
    }

    /// Why this node cannot go on in a cluster at that version; `None`: it can.
    pub fn outdated(&self, active: base::ClusterVersion) -> Option<String> {
        let versions = self.config.me.versions;
        (!versions.contains(active)).then(|| {
            format!(
                "the cluster is at cluster version {active}, and this node supports {versions}: upgrade muster on \
                 this node, or raise its --cluster-version-max. No data is lost"
            )
        })
    }

    /// Lets the partitions on this node follow the table: born, recovered, or removed. Only the leader's committed word
    /// counts, and what the table does not know *yet* is left alone: a group with a higher number than any in it, and, until
    /// the table is known to be `current`, a replica found in the journal. Nor is any born until then: a restarted process
    /// begins with an older table than the one it stopped with, and a replica that it removed would come back under its old
    /// id, without its memory.
    pub fn follow_table(&mut self, me: NodeId, current: bool, now: Now) {
        let changes = self.own.follow(&self.metadata.partitions, |partition| partition.replica_on(me).is_some());
        if changes.concern_subset {
            let nodes = self.own.values().flat_map(|partition| &partition.replicas).map(|replica| replica.node);
            self.partners = nodes.filter(|node| *node != me).collect();
        }
        changes.deleted.into_iter().for_each(|group| self.tell(News::Deleted(group)));
        let wanted: Vec<_> = self
            .own
            .values()
            .filter(|p| self.config.engines.of_group(p.group) == self.config.engine)
            .filter_map(|p| p.replicas.iter().find(|r| r.node == me).map(|r| (p.group, r.replica)))
            .filter(|(group, replica)| self.groups.get(group).is_none_or(|g| g.replica != *replica))
            .collect();
        let highest = self.metadata.groups_given_out();
        let gone = |group: &GroupId| {
            *group != GroupId::META
                && (group.0 <= highest || planted(Plant::UnknownReplicaRemoved))
                && !self.own.contains(group)
        };
        let parked = (current || planted(Plant::UnknownReplicaRemoved)).then(|| self.recovered.keys());
        let held = self.groups.keys().chain(parked.into_iter().flatten()).copied();
        for group in held.filter(gone).collect::<Vec<_>>() {
            self.remove_group(group);
        }
        for (group, replica) in wanted {
            self.start_replica(group, replica, current, now);
        }
        mark_if(Mark::ReplicaParked, || !self.recovered.is_empty());
    }

    fn start_replica(&mut self, group: GroupId, replica: ReplicaId, current: bool, now: Now) {
        if self.removing.contains(&group) {
            return; // Its predecessor's removal is under way; then the table is looked at again.
        }
        let Some(record) = self.metadata.partitions.get(&group) else { return };
        let machine = Machine::placed(self, record);
        let born = record.born.clone();
        match self.recovered.remove(&group) {
            Some(recovered) if recovered.replica == replica => self.recover_group(recovered, machine, now),
            Some(_) if current => self.remove_group(group),
            Some(recovered) => drop(self.recovered.insert(group, recovered)),
            // Another replica id than before: the old one is forgotten first.
            None if self.groups.contains_key(&group) => self.remove_group(group),
            None if current => self.bootstrap_group(group, replica, machine, born, Bytes::new()),
            // It may have lived here and been removed, of which a restarted process does not know yet.
            None => {}
        }
    }

    fn remove_group(&mut self, group: GroupId) {
        let parked = self.recovered.remove(&group);
        mark_if(Mark::ParkedReplicaRemoved, || parked.is_some());
        self.early_votes.remove(&group);
        self.stop_upkeep(group);
        self.stop_pulling(group);
        self.stop_coordinating(group);
        if let Some(entry) = self.groups.remove(&group) {
            mark_if(Mark::ReplicaRemovedWithRound, || !entry.write_batches.is_empty());
            self.abandon(entry, "the partition was deleted");
            self.raft.remove(group);
        }
        self.unpublished.remove(&group);
        if self.removing.insert(group) {
            self.journal.remove(group);
        }
        self.tell(News::Removed(group));
    }

    /// Journal and archive have forgotten a group.
    pub(super) fn removed(&mut self, group: GroupId) {
        self.removing.remove(&group);
        self.tell(News::Forgotten);
    }

    pub fn recover_group(&mut self, recovered: RecoveredGroup, machine: Machine, now: Now) {
        let group = recovered.group;
        let stage = GroupStage::Replay {
            checkpoint: recovered.checkpoint.clone(),
            unapplied: Vec::new(),
            recovered: Box::new(recovered.clone()),
        };
        let mut entry = Group::new(recovered.replica, machine, stage);
        entry.set_applied(&recovered.checkpoint);
        self.groups.insert(group, entry);
        if recovered.checkpoint_bytes > 0 {
            return self.load_checkpoint(group, recovered.checkpoint_bytes);
        }
        // What an attempt to archive it left behind.
        self.archive.adopt(group, recovered.replica, Vec::new());
        self.replay_next(group, now);
    }
}
