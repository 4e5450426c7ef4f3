//! Node-level heartbeats: "I am here, and I lead these".

use base::limits::TICK;
use base::simulation::{Mark, Plant, mark_if, planted};
use base::{ClusterVersion, GroupId, Millis, Mono, NodeId};
use wire::{Channel, Gossip, LeaderClaim, Members, PeerMessage, RaftTiming};

use crate::Effect;
use crate::core::{NodeCore, Stage};
use crate::engines::{EngineId, Letter};
use crate::limits::{GOSSIP_INTERVAL, GOSSIP_LEADERS, GOSSIP_LEADERS_MAX, PARTNER_GOSSIP_INTERVAL};

/// Gossip leaves up to so much before its time, rather than with the next tick of an idle node.
const EARLY: Millis = Millis(TICK.0 / 4);

/// When this node gossips.
#[derive(Debug, Default)]
pub(crate) struct GossipSchedule {
    /// With this flush: a leadership is to be told, or a heartbeat of `__meta` goes the same way.
    pub at_once: bool,
    /// The last round has named every group that this engine leads.
    pub names_all: bool,
    last: Option<Mono>,
    /// When a heartbeat of `__meta` last left or came.
    heartbeat: Option<Mono>,
    /// The last group named, if there were too many for one message.
    through: GroupId,
}

impl GossipSchedule {
    /// Whether a tick is to send it. Not early if a heartbeat is expected just then.
    fn is_due(&self, interval: Millis, now: Mono) -> bool {
        let is_near = |at: Mono| (interval.0 - EARLY.0..interval.0).contains(&now.since(at).0);
        self.last.is_none_or(|at| now.since(at) >= interval || is_near(at) && !self.heartbeat.is_some_and(is_near))
    }
}

impl NodeCore {
    /// Tells other nodes what this one leads, if the interval has passed.
    pub(crate) fn gossip(&mut self) {
        if self.stage == Stage::Running && self.gossip.is_due(self.gossip_interval(), self.now.mono) {
            self.gossip_now();
        }
    }

    /// Followers of a group at rest must get three claims within an election timeout.
    fn gossip_interval(&self) -> Millis {
        match self.peers.neighbours() {
            Some(_) => Millis(self.config.election_timeout.0 / 3).clamp(GOSSIP_INTERVAL, PARTNER_GOSSIP_INTERVAL),
            None => GOSSIP_INTERVAL,
        }
    }

    /// A heartbeat of `__meta` leaves or has come. Where their intervals fit, gossip goes with it, or with its answer:
    /// that saves packets, and all nodes wake for each other once instead of at four different times.
    pub(crate) fn gossip_with_heartbeat(&mut self) {
        if self.stage == Stage::Running && self.config.heartbeat_interval == GOSSIP_INTERVAL {
            let pause_min = Millis(self.gossip_interval().0 - 2 * TICK.0);
            self.gossip.heartbeat = Some(self.now.mono);
            self.gossip.at_once |= self.gossip.last.is_none_or(|at| self.now.mono.since(at) >= pause_min);
        }
    }

    pub(crate) fn gossip_now(&mut self) {
        self.gossip.last = Some(self.now.mono);
        self.update_neighbours();
        self.release_beats();
        let claim = |(group, replica): (&GroupId, &crate::replicas::Group)| LeaderClaim {
            group: *group,
            term: replica.term,
            replica: replica.replica,
            rests: None,
        };
        let mut leaders: Vec<_> = self.replicas.groups.iter().filter(|(_, g)| g.active).map(claim).collect();
        // Followers of a group at rest wait for its turn as they would for a heartbeat.
        let turns = (self.config.election_timeout.0 / self.gossip_interval().0).saturating_sub(2);
        let turns = usize::try_from(turns).unwrap_or(usize::MAX >> 16);
        let understood = self.replicas.metadata.cluster_version >= ClusterVersion::V2;
        self.replicas.raft.let_rest(understood && leaders.len() <= turns * GOSSIP_LEADERS_MAX);
        // So many that each has had its turn in time.
        let named = leaders.len().div_ceil(turns.max(1)).clamp(GOSSIP_LEADERS, GOSSIP_LEADERS_MAX);
        self.gossip.names_all = leaders.len() <= named;
        if !self.gossip.names_all {
            // In turn: each message continues where the last one ended.
            let start = leaders.partition_point(|claim| claim.group <= self.gossip.through);
            leaders.rotate_left(start);
            leaders.truncate(named);
            self.gossip.through = leaders.last().map_or(GroupId(0), |claim| claim.group);
        }
        for claim in &mut leaders {
            claim.rests = self.replicas.raft.rests(claim.group).then_some(true);
        }
        if self.is_first() {
            self.tell_peers(leaders);
            return self.ask_for_news();
        }
        let gossip = Gossip { lagging: self.controllers.lag.take_report(), ..self.gossip_with(leaders) };
        self.mail(EngineId::FIRST, Letter::Gossip(gossip));
    }

    pub(crate) fn gossip_with(&self, leaders: Vec<LeaderClaim>) -> Gossip {
        // A disk that is stuck, or a node about to stop, is no better place for a leader than a full disk.
        let unfit = self.replicas.disk_full || !self.replicas.raft.is_electable() || self.siblings.any_is_unfit();
        Gossip {
            incarnation: self.config.incarnation,
            leaders,
            meta_applied: self.replicas.metadata.applied,
            disk_full: Some(unfit),
            timing: Some(self.raft_timing()),
            lagging: None,
            wall: Some(self.replicas.clocks.system_time()),
            relay: None,
        }
    }

    /// Tells every node, or the close ones, that this one is there, and leads these groups among others.
    pub(crate) fn tell_peers(&mut self, leaders: Vec<LeaderClaim>) {
        let gossip = Gossip { lagging: self.controllers.lag.take_report(), ..self.gossip_with(leaders) };
        let nodes: Vec<_> = match self.peers.neighbours() {
            Some(neighbours) => neighbours.all().filter(|node| neighbours.is_close(*node)).collect(),
            None => self.peers.nodes().filter(|node| *node != self.me()).collect(),
        };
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

    /// Somebody knows more of the members than this node's table says.
    pub(crate) fn on_members(&mut self, members: Members) {
        let news = self.peers.on_members(self.replicas.metadata.applied, members);
        mark_if(Mark::MembersHeardFromAnother, || news);
    }

    /// What only one engine has to do about a peer's gossip.
    fn compare_with(&mut self, from: NodeId, gossip: &mut Gossip) {
        if let Some(members) = self.peers.members_for(from, gossip.meta_applied, &self.replicas.metadata, self.now.mono)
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
        if self.stage == Stage::Running {
            self.on_relay(from, gossip.relay.take().map(|relay| *relay));
        }
    }

    pub(crate) fn on_gossip(&mut self, from: NodeId, mut gossip: Gossip) {
        if self.is_first() {
            self.compare_with(from, &mut gossip);
        }
        if self.replicas.clocks.hear(from, gossip.wall) {
            self.compare_clocks();
        }
        self.peers.disk_told(from, gossip.incarnation, gossip.disk_full, self.now.mono);
        for claim in gossip.leaders.iter().take(GOSSIP_LEADERS_MAX) {
            self.on_claim(from, claim);
        }
        if self.peers.answers(from, self.now.mono, self.config.election_timeout) {
            for (group, replica) in self.followers.on_node(&self.replicas, from) {
                self.replicas.raft.hear_follower(*group, *replica);
            }
        }
    }

    /// A node that is still reading the cluster's state does not know whether it is alone.
    pub(crate) fn compare_clocks(&mut self) {
        let me = self.me();
        let members = &self.replicas.metadata.nodes;
        if self.stage != Stage::Running || !members.contains_key(&me) {
            return;
        }
        let is_other = |node: &NodeId| *node != me && members.contains_key(node);
        // The reading of a node that is no neighbour may be old.
        match self.peers.neighbours().filter(|neighbours| !neighbours.is_voter && self.is_first()) {
            Some(neighbours) => self.replicas.clocks.compare(members.len(), neighbours.all().filter(is_other)),
            None => self.replicas.clocks.compare(members.len(), members.keys().copied().filter(|node| *node != me)),
        }
    }

    /// Of a partition that was deleted, somebody who has not heard of it yet may still speak.
    pub(crate) fn is_deleted(&self, group: GroupId) -> bool {
        let metadata = &self.replicas.metadata;
        group != GroupId::META
            && group.serial() <= metadata.groups_given_out()
            && !metadata.partitions.contains_key(&group)
            && !self.replicas.groups.contains_key(&group)
    }

    /// This node has no replica of the group any more.
    pub(crate) fn forget_leader(&mut self, group: GroupId) {
        if self.replicas.metadata.partitions.contains_key(&group) {
            self.leaders.forget(group);
        } else {
            self.leaders.delete(group);
        }
    }

    fn on_claim(&mut self, from: NodeId, claim: &LeaderClaim) {
        let deleted = self.is_deleted(claim.group);
        mark_if(Mark::LeaderClaimOfDeletedGroup, || deleted);
        if deleted {
            return;
        }
        self.leaders.learn(claim.group, claim.term, Some(from));
        let heard = self.replicas.raft.hear_leader(claim.group, claim.term, claim.replica);
        if let Some(group) = self.replicas.groups.get_mut(&claim.group).filter(|_| heard && claim.rests == Some(true)) {
            group.stats.heard_claim();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Mono {
        Mono(0).plus(Millis(ms))
    }

    #[test]
    fn gossip_leaves_a_little_early_rather_than_a_tick_late_unless_a_heartbeat_is_about_to_take_it() {
        let due = |heartbeat: Option<u64>, now| {
            GossipSchedule { last: Some(at(1_000)), heartbeat: heartbeat.map(at), ..Default::default() }
                .is_due(GOSSIP_INTERVAL, at(now))
        };
        assert!(GossipSchedule::default().is_due(GOSSIP_INTERVAL, at(0)));
        assert_eq!([1_100, 1_137, 1_138, 1_150].map(|now| due(None, now)), [false, false, true, true]);
        assert_eq!([1_138, 1_149, 1_150].map(|now| due(Some(1_000), now)), [false, false, true]);
        assert!(due(Some(850), 1_140), "the heartbeats have ended");
    }
}
