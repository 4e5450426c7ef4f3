//! One node's view of itself.

use std::collections::BTreeMap;

use base::{GroupId, Mesh, NodeId, ReplicaId};
use multiraft::{GroupStatus, Role};

use crate::core::{NodeCore, Stage};
use crate::node::directory::node_of;
use crate::replicas::{Group, GroupStage};
use crate::{ConsensusStats, GroupConsensus, GroupTotals, GroupView, NodeStatus, Queues, Ticks};

impl NodeCore {
    /// This node's view of itself and of its peers.
    #[must_use]
    pub fn status(&self) -> NodeStatus {
        let (ready, reason) = self.readiness();
        let nodes_of = |replicas: &[ReplicaId]| -> Vec<NodeId> {
            let node = |replica: &ReplicaId| node_of(&self.replicas.metadata, &self.peers, GroupId::META, *replica);
            replicas.iter().filter_map(node).collect()
        };
        let mut meta_voters = Vec::new();
        let mut meta_learners = Vec::new();
        if let Some(meta) = self.replicas.groups.get(&GroupId::META) {
            let members = &meta.membership;
            // During joint consensus nothing is decided without the outgoing voters.
            let voters = if members.voters_outgoing.is_empty() { &members.voters } else { &members.voters_outgoing };
            meta_voters = nodes_of(voters);
            meta_learners = nodes_of(&members.learners);
        }
        NodeStatus {
            node: self.me(),
            incarnation: self.config.incarnation,
            ready,
            reason,
            meta_applied: self.replicas.metadata.applied,
            groups: self.replicas.groups.iter().map(|(id, group)| self.group_view(*id, group)).collect(),
            peers: self.peer_silences_ms(),
            disk_full: self.replicas.disk_full,
            vms_running: u32::try_from(self.local.vms.reconciler.running()).unwrap_or(u32::MAX),
            meta_voters,
            meta_learners,
            versions: self.config.me.versions,
            cluster_version: self.replicas.metadata.cluster_version,
            release: self.config.me.capabilities.version.clone(),
            timing: Some(self.raft_timing()),
            without_kvm: self.without_kvm.clone(),
        }
    }

    /// This node's counters and queue lengths. At most `listed_max` groups are listed individually.
    #[must_use]
    pub fn consensus_stats(&self, listed_max: usize) -> ConsensusStats {
        let now = self.now.mono;
        let (listed, groups, mut queues) = self.survey_groups(listed_max);
        let counted = self.replicas.stats.report(now);
        self.requests.depths(&mut queues);
        queues.rounds = counted.queues.rounds;
        queues.log_reads = self.replicas.reads.under_way() as u64;
        queues.outbox = self.replicas.metadata.outbox.len() as u64;
        let ticks = self.replicas.raft.ticks();
        ConsensusStats {
            node: self.me(),
            incarnation: self.config.incarnation,
            ready: self.readiness().0,
            ticks: Ticks { passed: ticks.passed, skipped: ticks.skipped, pauses: ticks.pauses },
            queues,
            groups,
            listed,
            meta_applied: self.replicas.metadata.applied,
            disk_full: self.replicas.disk_full,
            peers: self.peer_silences_ms(),
            heartbeat_interval_ms: self.config.heartbeat_interval.0,
            log_bytes: self.replicas.journal.log_bytes(),
            archive_bytes: Some(self.replicas.archive.bytes()),
            vms_running: u32::try_from(self.local.vms.reconciler.running()).unwrap_or(u32::MAX),
            ..counted
        }
    }

    /// The time since each peer was last heard.
    fn peer_silences_ms(&self) -> BTreeMap<NodeId, u64> {
        let others = self.peers.nodes().filter(|node| *node != self.me());
        others.filter_map(|node| Some((node, self.peers.silence(node, self.now.mono)?.0))).collect()
    }

    fn survey_groups(&self, listed_max: usize) -> (Vec<GroupConsensus>, GroupTotals, Queues) {
        let mut totals = GroupTotals::default();
        let mut queues = Queues::default();
        let mut all: Vec<GroupConsensus> =
            self.replicas.groups.iter().map(|(id, group)| self.group_consensus(*id, group)).collect();
        for (one, group) in all.iter().zip(self.replicas.groups.values()) {
            totals.all += 1;
            totals.led += u64::from(group.active);
            totals.recovering += u64::from(!group.running());
            totals.without_leader += u64::from(one.leader.is_none());
            totals.term_max = totals.term_max.max(one.term);
            let lag = one.commit.saturating_sub(one.applied);
            queues.unapplied += lag;
            queues.unapplied_max = queues.unapplied_max.max(lag);
            queues.proposals += group.stats.proposals() as u64;
        }
        if listed_max < all.len() {
            all.select_nth_unstable_by_key(listed_max, GroupConsensus::rank);
            all.truncate(listed_max);
        }
        all.sort_unstable_by_key(GroupConsensus::rank);
        (all, totals, queues)
    }

    fn group_consensus(&self, id: GroupId, group: &Group) -> GroupConsensus {
        let raft = self.replicas.raft.indexes(id);
        GroupConsensus {
            group: id,
            term: raft.map_or(group.term, |raft| raft.term),
            leader: self.present_leader(id),
            elections: group.stats.elections,
            commit: raft.map_or(group.applied, |raft| raft.commit),
            applied: group.applied,
        }
    }

    /// One group here as Raft has it, for checkers.
    #[must_use]
    pub fn raft_status(&self, group: GroupId) -> Option<GroupStatus> {
        self.replicas.raft.status(group)
    }

    /// The id of this node's replica of a group, for checkers.
    #[must_use]
    pub fn replica(&self, group: GroupId) -> Option<ReplicaId> {
        self.replicas.groups.get(&group).map(|entry| entry.replica)
    }

    /// The term of an entry in this node's log of a group, for checkers; `None` if the log does not hold it.
    #[must_use]
    pub fn log_term(&self, group: GroupId, index: u64) -> Option<u64> {
        self.replicas.raft.log_term(group, index)
    }

    /// The term that this node is in for a group, for checkers.
    #[must_use]
    pub fn term(&self, group: GroupId) -> Option<u64> {
        self.replicas.raft.term(group)
    }

    /// The index up to which a partition's replica here is applied, and a digest of its state, for checkers; `None` if
    /// there is no such replica, or it is not running.
    #[must_use]
    pub fn partition_digest(&self, group: GroupId) -> Option<(u64, u64)> {
        let group = self.replicas.groups.get(&group).filter(|group| group.running())?;
        Some((group.applied, group.as_partition()?.state.digest()))
    }

    /// Whether this node gives no leaderships back to another one yet, because that was lost again soon after it got
    /// some, for checkers.
    #[must_use]
    pub fn keeps_leaderships_from(&self, node: NodeId) -> bool {
        self.controllers.balance.keeps_from(node, self.peers.heard_for(node, self.now.mono))
    }

    /// Groups of which somebody waits here to see an entry applied, for checkers.
    pub fn awaited(&self) -> impl Iterator<Item = GroupId> + '_ {
        self.replicas.groups.iter().filter(|(_, group)| !group.waiters.is_empty()).map(|(id, _)| *id)
    }

    pub(crate) fn readiness(&self) -> (bool, String) {
        match self.stage {
            Stage::New | Stage::Recovering => return (false, "recovering".into()),
            Stage::Stopped => return (false, "stopped".into()),
            Stage::Running if !self.is_first() => return (true, String::new()),
            Stage::Running => {}
        }
        let Some(record) = self.replicas.metadata.nodes.get(&self.me()) else {
            return (false, "joining: waiting for the cluster's state".into());
        };
        if self.present_leader(GroupId::META).is_none() {
            return (false, self.no_leader_yet(GroupId::META));
        }
        if !self.local.session.is_open() {
            return (false, "waiting for the leader to register this node".into());
        }
        // Until the record has changed, this node itself would send its clients to where it listened before.
        let (recorded, own) = (&record.member.address, &self.config.me.address);
        if recorded.kafka != own.kafka || recorded.api != own.api {
            return (false, "waiting for the leader to record this node's new addresses".into());
        }
        (true, String::new())
    }

    /// The leader of a group as far as this node knows, unless that leader has fallen silent.
    pub(crate) fn present_leader(&self, group: GroupId) -> Option<NodeId> {
        let present = |node: &NodeId| *node == self.me() || self.peers.reachable(*node, self.now.mono);
        self.leaders.leader(group).filter(present)
    }

    /// Explains why a group has no leader, as far as this node can tell.
    pub(crate) fn no_leader_yet(&self, group: GroupId) -> String {
        let now = self.now.mono;
        let me = self.me();
        let voters = self.meta_voters();
        let has_replica = |node| match self.replicas.metadata.partitions.get(&group) {
            Some(partition) => partition.replica_on(node).is_some(),
            None => voters.contains(&node),
        };
        let is_named = |node| Mesh::of(self.peers.count()) == Mesh::Full || has_replica(node);
        let heard: Vec<String> = self
            .peers
            .nodes()
            .filter(|node| *node != me && is_named(*node))
            .map(|node| match self.peers.silence(node, now) {
                Some(silence) => format!("node {node} was heard {silence} ago"),
                None => format!("node {node} was never heard"),
            })
            .collect();
        let heard = if heard.is_empty() { "no other node is known".to_owned() } else { heard.join(", ") };
        match self.replicas.raft.status(group) {
            Some(status) => {
                let asked_for = if status.role == Role::PreCandidate { "pre-votes" } else { "votes" };
                let votes = status.votes.map_or_else(String::new, |votes| {
                    format!("{asked_for} {} for it and {} against, ", votes.granted, votes.rejected)
                });
                format!(
                    "no leader yet for group {group}: term {}, voted for replica {}, {votes}voters {:?}; {heard}",
                    status.term,
                    status.vote,
                    status.membership.voters.iter().map(|r| r.0).collect::<Vec<_>>()
                )
            }
            None => {
                let replicas = self.replicas.metadata.partitions.get(&group).into_iter().flat_map(|it| &it.replicas);
                let elsewhere = if self.owns(group) { ", of which this node has no replica" } else { "" };
                format!(
                    "no leader known for group {group}{elsewhere}: last term heard of {}, replicas on nodes {:?}; {heard}",
                    self.leaders.term(group),
                    replicas.map(|replica| replica.node.0).collect::<Vec<_>>()
                )
            }
        }
    }

    fn revivable_term(&self, id: GroupId, group: &Group) -> Option<u64> {
        let metadata = &self.replicas.metadata;
        metadata.partitions.get(&id).filter(|partition| metadata.has_lost_majority(partition))?;
        let is_whole = group.as_volume().is_none_or(|volume| volume.replica.can_go_on_alone());
        self.replicas.raft.revivable_term(id).filter(|_| is_whole)
    }

    fn positions_in_lost(&self, id: GroupId, group: &Group) -> Option<BTreeMap<GroupId, i64>> {
        let metadata = &self.replicas.metadata;
        metadata.partitions.get(&id).filter(|_| group.active)?.coordinates?;
        metadata.nodes.keys().find(|node| metadata.is_removing(**node))?;
        let mut furthest = metadata.furthest(group.as_partition()?.state.positions());
        furthest.retain(|read, _| metadata.partitions.get(read).is_some_and(|it| metadata.has_lost_majority(it)));
        Some(furthest)
    }

    fn group_view(&self, id: GroupId, group: &Group) -> GroupView {
        let raft = self.replicas.raft.status(id);
        let learner = group.membership.learners.contains(&group.replica);
        let role = match (&group.stage, group.role) {
            (GroupStage::Birth(_) | GroupStage::Replay { .. }, _) => "recovering",
            (_, Role::Leader) => "leader",
            (_, Role::Candidate | Role::PreCandidate) => "candidate",
            (_, Role::Follower) if learner => "learner",
            (_, Role::Follower) => "follower",
        };
        let partition = group.as_partition();
        GroupView {
            group: id,
            replica: group.replica,
            role: role.into(),
            term: raft.as_ref().map_or(group.term, |s| s.term),
            leader: self.leaders.leader(id),
            commit: raft.as_ref().map_or(0, |s| s.commit),
            applied: group.applied,
            last_index: raft.as_ref().map_or(group.applied, |s| s.last_index),
            high_watermark: partition.map(|it| it.state.next_offset()),
            log_start_offset: partition.map(|it| it.state.log_start_offset()),
            tier: self.replicas.tier_view(id).map(Box::new),
            bytes: self.replicas.retained_bytes(id),
            volume: group.as_volume().map(|it| Box::new(it.replica.status())),
            missed_by_queues: partition
                .and_then(|it| it.state.share_groups().filter(|_| group.active))
                .map(|groups| BTreeMap::from_iter(groups.missed().map(|(name, missed)| (name.clone(), missed))))
                .filter(|missed| !missed.is_empty()),
            revivable_term: self.revivable_term(id, group),
            positions_in_lost: self.positions_in_lost(id, group),
            lost_in_wal: partition.and_then(|it| it.lost_in_wal.first().copied()),
            lost: partition.filter(|it| !it.lost.is_empty()).map(|it| it.lost.values().copied().collect()),
        }
    }
}

#[cfg(test)]
mod tests {
    use base::limits::NODE_UNREACHABLE_AFTER;
    use base::{ClusterId, SessionId, Wall};
    use metadata::Metadata;
    use wire::Member;

    use super::*;
    use crate::requests::tests::{at, core};

    #[test]
    fn a_moved_node_is_ready_once_its_addresses_are_recorded() {
        let mut core = core();
        core.config.me.address.kafka = "new:9092".into();
        core.config.me.address.api = "new:7400".into();
        core.leaders.learn(GroupId::META, 2, Some(core.me()));
        core.local.session.adopt(Some(SessionId(1)));
        let mut is_ready_with = |kafka: &str, api: &str| {
            let mut recorded = core.config.me.clone();
            recorded.address.kafka = kafka.into();
            recorded.address.api = api.into();
            core.replicas.metadata.replace(Metadata::bootstrap(ClusterId([1; 16]), recorded, Wall(0)));
            core.readiness().0
        };
        assert!(!is_ready_with("old:9092", "new:7400"));
        assert!(!is_ready_with("new:9092", "old:7400"));
        assert!(is_ready_with("new:9092", "new:7400"));
    }

    #[test]
    fn a_node_whose_leader_fell_silent_is_not_ready() {
        let mut core = core();
        core.replicas.metadata.replace(Metadata::bootstrap(ClusterId([1; 16]), Member::default(), Wall(0)));
        core.leaders.learn(GroupId::META, 2, Some(NodeId(2)));
        core.peers.heard(NodeId(2), at(0).mono);
        assert_eq!(core.present_leader(GroupId::META), Some(NodeId(2)));

        core.now = at(NODE_UNREACHABLE_AFTER.0);
        assert_eq!(core.present_leader(GroupId::META), None);
        let (ready, reason) = core.readiness();
        assert!(!ready && reason.contains("no leader"), "{reason}");

        core.leaders.learn(GroupId::META, 3, Some(core.me()));
        assert_eq!(core.present_leader(GroupId::META), Some(core.me()), "a node need not hear itself");
    }
}
