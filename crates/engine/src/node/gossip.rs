//! Node-level heartbeats: "I am here, and I lead these".

use base::limits::{GOSSIP_INTERVAL, GOSSIP_LEADERS, GOSSIP_LEADERS_MAX};
use base::simulation::{Mark, Plant, mark_if, planted};
use base::{ClusterVersion, GroupId, NodeId, ReplicaId};
use multiraft::Role;
use wire::{Channel, Gossip, LeaderClaim, Members, PeerMessage, RaftTiming};

use super::directory::replica_on;
use crate::Effect;
use crate::core::{NodeCore, Stage};

impl NodeCore {
    /// Tells every node what this one leads, if the interval has passed.
    pub(crate) fn gossip(&mut self) {
        let due = self.leaders.gossiped.is_none_or(|at| self.now.mono.since(at) >= GOSSIP_INTERVAL);
        if self.stage == Stage::Running && due {
            self.gossip_now();
        }
    }

    pub(crate) fn gossip_now(&mut self) {
        self.leaders.gossiped = Some(self.now.mono);
        let claim = |(group, replica): (&GroupId, &crate::replicas::Group)| LeaderClaim {
            group: *group,
            term: replica.term,
            replica: replica.replica,
            rests: self.replicas.raft.rests(*group).then_some(true),
        };
        let mut leaders: Vec<_> = self.replicas.groups.iter().filter(|(_, g)| g.active).map(claim).collect();
        // Followers of a group at rest wait for its turn as they would for a heartbeat.
        let turns = (self.config.election_timeout.0 / GOSSIP_INTERVAL.0).saturating_sub(2);
        let turns = usize::try_from(turns).unwrap_or(usize::MAX >> 16);
        let understood = self.replicas.metadata.cluster_version >= ClusterVersion::V2;
        self.replicas.raft.let_rest(understood && leaders.len() <= turns * GOSSIP_LEADERS_MAX);
        // So many that each has had its turn in time.
        let named = leaders.len().div_ceil(turns.max(1)).clamp(GOSSIP_LEADERS, GOSSIP_LEADERS_MAX);
        if leaders.len() > named {
            // In turn: each message continues where the last one ended.
            let start = leaders.partition_point(|claim| claim.group <= self.leaders.gossiped_through);
            leaders.rotate_left(start);
            leaders.truncate(named);
            self.leaders.gossiped_through = leaders.last().map_or(GroupId(0), |claim| claim.group);
        }
        for claim in &leaders {
            if claim.rests.is_some()
                && let Some(group) = self.replicas.groups.get_mut(&claim.group)
            {
                group.stats.claimed();
            }
        }
        if self.is_first() {
            return self.tell_peers(leaders);
        }
        let gossip = self.gossip_with(leaders);
        self.share_gossip(gossip);
    }

    fn gossip_with(&mut self, leaders: Vec<LeaderClaim>) -> Gossip {
        // A disk that is stuck, or a node about to stop, is no better place for a leader than a full disk.
        let unfit = self.replicas.disk_full || !self.replicas.raft.is_electable() || self.siblings.any_is_unfit();
        Gossip {
            incarnation: self.config.incarnation,
            leaders,
            meta_applied: self.replicas.metadata.applied,
            disk_full: Some(unfit),
            timing: Some(self.raft_timing()),
            lagging: self.controllers.lag.take_report(),
        }
    }

    /// Tells every node that this one is there, and leads these groups among others.
    pub(crate) fn tell_peers(&mut self, leaders: Vec<LeaderClaim>) {
        let gossip = self.gossip_with(leaders);
        let me = self.me();
        let nodes: Vec<_> = self.peers.nodes().filter(|node| *node != me).collect();
        for node in nodes {
            self.send(node, Channel::Control, PeerMessage::Gossip(gossip.clone()));
        }
    }

    /// How fast this node's groups beat and elect.
    pub(crate) fn raft_timing(&self) -> RaftTiming {
        RaftTiming {
            heartbeat_interval: self.config.heartbeat_interval,
            election_timeout: self.config.election_timeout,
        }
    }

    /// Says, once, that another node has another pace than this one.
    fn compare_timing(&mut self, with: NodeId, theirs: RaftTiming) {
        let mine = self.raft_timing();
        if self.peers.on_raft_timing(with, theirs) && theirs != mine {
            self.effects.push(Effect::Warning(format!(
                "node {with} has {theirs}, and this node has {mine}: start all nodes with the same \
                 --heartbeat-interval-ms and --election-timeout-ms, or working leaders may be replaced"
            )));
        }
    }

    /// Groups that this node leads and of which the other has a replica, with that.
    pub(crate) fn led_with(&self, node: NodeId) -> Vec<(GroupId, ReplicaId)> {
        let led = self.replicas.groups.iter().filter(|(_, group)| group.role == Role::Leader);
        led.filter_map(|(group, _)| Some((*group, replica_on(&self.replicas.metadata, *group, node)?))).collect()
    }

    /// Somebody knows more of the members than this node's table says.
    pub(crate) fn on_members(&mut self, members: Members) {
        let news = self.peers.on_members(self.replicas.metadata.applied, members);
        mark_if(Mark::MembersHeardFromAnother, || news);
    }

    /// What only one engine has to do about a peer's gossip.
    fn compare_with(&mut self, from: NodeId, gossip: &mut Gossip) {
        if let Some(members) = self.peers.news_for(gossip.meta_applied, &self.replicas.metadata)
            && !planted(Plant::MembersNotTold)
        {
            self.send(from, Channel::Control, PeerMessage::Members(members));
        }
        if let Some(lagging) = gossip.lagging.take() {
            self.controllers.lag.on_report(from, lagging, self.now.mono);
        }
        if let Some(timing) = gossip.timing {
            self.compare_timing(from, timing);
        }
    }

    pub(crate) fn on_gossip(&mut self, from: NodeId, mut gossip: Gossip) {
        if self.is_first() {
            self.compare_with(from, &mut gossip);
        }
        self.peers.disk_told(from, gossip.incarnation, gossip.disk_full, self.now.mono);
        for claim in gossip.leaders.iter().take(GOSSIP_LEADERS_MAX) {
            // Of a partition that was deleted, somebody who has not heard of it yet may still speak.
            let deleted = !self.replicas.groups.contains_key(&claim.group)
                && claim.group != GroupId::META
                && claim.group.0 <= self.replicas.metadata.groups_given_out()
                && !self.replicas.metadata.partitions.contains_key(&claim.group);
            mark_if(Mark::LeaderClaimOfDeletedGroup, || deleted);
            if !deleted {
                self.leaders.learn(claim.group, claim.term, Some(from));
                let heard = self.replicas.raft.hear_leader(claim.group, claim.term, claim.replica);
                if let Some(group) =
                    self.replicas.groups.get_mut(&claim.group).filter(|_| heard && claim.rests == Some(true))
                {
                    group.stats.heard_claim();
                }
            }
        }
        if self.peers.answers(from, self.now.mono, self.config.election_timeout) {
            for (group, replica) in self.led_with(from) {
                self.replicas.raft.hear_follower(group, replica);
            }
        }
    }
}
