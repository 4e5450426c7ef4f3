//! What the checker of contact must be told of the world: who can hear whom, and whose disk is stuck.

use base::GroupId;
use engine::Event;
use multiraft::Role;
use wire::{PeerMessage, RaftMessageKind};

use crate::check::{Contact, Unfit};
use crate::config::Fault;
use crate::disk::DiskMood;
use crate::engines::Process;
use crate::queue::NodeIx;
use crate::time::{Nanos, ms};
use crate::world::World;

/// A process that stood still has taken in all that came meanwhile after this long.
const RESUMES: Nanos = ms(500);
/// When more nodes join, the leader of `__meta` takes longer to give up for a while. The scale simulator checks that.
const NODES_WITHOUT_GRACE_MAX: usize = 12;

impl World {
    /// A process that runs had its tick.
    pub fn watch_contact(&mut self, node: NodeIx) {
        let now = self.queue.now;
        if self.nemesis.has(Fault::Replace) {
            self.watch_others(node);
        }
        let (deaf, well) = (self.is_deaf(node), self.is_well(node));
        self.checks.contact.looks(node, now, deaf, well);
        let awaited = self.nodes[node].core.iter().flat_map(Process::awaited);
        let awaited = awaited.filter(|group| self.has_stuck_engine(node, *group));
        if let Some(group) = self.checks.contact.waits_in_vain(node, now, awaited) {
            let why = "it follows there, and cannot write";
            self.fail("nobody waits where nothing is learned", format!("n{node}, group {group}: {why}"));
        }
        let Some((unfit, groups)) = self.checks.contact.leads_unfit(node, now) else { return };
        // Whoever was told to hand over what it leads takes no leadership for a while.
        let (least, why) = match unfit {
            Unfit::Deaf => (2, "hears nobody"),
            Unfit::Stuck if self.nemesis.has(Fault::Transfer) => return,
            Unfit::Stuck => (3, "cannot write, and the others are well"),
            Unfit::Paused => (1, "stood still for longer than an election timeout, and led it before that"),
        };
        let may_have_grace = self.nodes.len() > NODES_WITHOUT_GRACE_MAX && unfit != Unfit::Paused;
        let is_concerned = |group: &GroupId| unfit != Unfit::Stuck || self.has_stuck_engine(node, *group);
        let mut judged =
            groups.into_iter().filter(is_concerned).filter(|group| *group != GroupId::META || !may_have_grace);
        if let Some(group) = judged.find(|group| self.deciding_voters(node, *group) >= least) {
            self.fail("leaders can lead", format!("n{node} still leads group {group}; it {why}"));
        }
    }

    /// Each engine has its own log, so one may write while another cannot.
    fn has_stuck_engine(&self, node: NodeIx, group: GroupId) -> bool {
        let engine = self.cfg.engines_of(node).of_group(group);
        self.checks.contact.stuck_writes(node, self.queue.now).any(|op| crate::engines::untagged(op).1 == engine)
    }

    /// Notes of which others this process may not have heard just now.
    fn watch_others(&mut self, node: NodeIx) {
        let now = self.queue.now;
        // What comes while a process stands still is heard later.
        let deaf = self.net.weather.loss > 0 || now < self.nodes[node].resumed + RESUMES;
        for other in (0..self.nodes.len()).filter(|other| *other != node) {
            let open = self.net.link(node, other).alive && self.net.open(other, node) && self.net.open(node, other);
            let it = &mut self.nodes[other];
            if deaf || !open || !it.runs() || !it.recovered {
                it.unheard_at = now;
            }
        }
    }

    /// One of two voters goes on alone once the other is being removed.
    fn deciding_voters(&self, node: NodeIx, group: GroupId) -> usize {
        match self.voters(node, group) {
            2 if self.has_removed_member(group) => 1,
            voters => voters,
        }
    }

    fn has_removed_member(&self, group: GroupId) -> bool {
        let Some(state) = self.checks.commands.last() else { return false };
        let is_removed = |node: &base::NodeId| {
            state.nodes.get(node).is_some_and(|it| it.lifecycle == metadata::NodeLifecycle::Removing)
        };
        let Some(record) = state.partitions.get(&group) else { return false };
        // The tables hear of a promotion only afterwards.
        record.replicas.iter().any(|it| (it.voter || record.replicas.len() == 2) && is_removed(&it.node))
    }

    /// A replica's role changed.
    pub fn watch_role(&mut self, node: NodeIx, group: GroupId, role: Role, term: u64) {
        let others = role == Role::Candidate && self.deciding_voters(node, group) > 1;
        let verdict = self.checks.contact.role((node, group), self.queue.now, (role, term), others);
        self.check("elections have a reason", verdict);
    }

    /// Nothing that anybody sends arrives.
    fn is_deaf(&mut self, node: NodeIx) -> bool {
        (0..self.nodes.len()).filter(|peer| *peer != node).all(|peer| {
            let alive = self.net.link(node, peer).alive;
            !alive || !self.net.open(peer, node)
        })
    }

    /// Nothing is wrong with it, its disk or its links.
    fn is_well(&mut self, node: NodeIx) -> bool {
        let it = &self.nodes[node];
        let weather = self.net.weather;
        if !it.recovered || it.disk.mood != DiskMood::default() || weather.loss > 0 || weather.delay > 0 {
            return false;
        }
        (0..self.nodes.len()).filter(|peer| *peer != node).all(|peer| {
            let alive = self.net.link(node, peer).alive;
            alive && self.nodes[peer].runs() && self.net.open(node, peer) && self.net.open(peer, node)
        })
    }

    /// Voters of a group, as the replica on a node has them.
    fn voters(&self, node: NodeIx, group: GroupId) -> usize {
        let status = self.nodes[node].core.as_ref().and_then(|core| core.raft_status(group));
        status.map_or(0, |status| status.membership.voters.len().max(status.membership.voters_outgoing.len()))
    }
}

/// A process takes in an event: a tick, or somebody's word, perhaps a leader's. `core` is what it goes to.
pub fn watch_event(contact: &mut Contact, (node, core): (NodeIx, &Process), now: Nanos, event: &Event) {
    if *event == Event::Tick {
        contact.ticks(node);
    }
    let Event::Peer { messages, .. } = event else { return };
    contact.hears(node);
    for message in messages {
        // Not where it is for the replica that is to come after this one.
        if let PeerMessage::Raft { group, message } = message
            && matches!(message.kind, RaftMessageKind::Append | RaftMessageKind::Heartbeat)
            && core.replica(*group) == Some(message.to)
        {
            contact.hears_leader(node, now, *group, message.term);
        }
        // A leader at rest is heard so.
        if let PeerMessage::Gossip(gossip) = message {
            let at_rest = gossip.leaders.iter().filter(|claim| claim.rests == Some(true));
            at_rest.for_each(|claim| contact.hears_leader(node, now, claim.group, claim.term));
        }
    }
}
