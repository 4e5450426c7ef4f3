//! One answer for a node, from those of its engines.

use crate::{Arrivals, ConsensusStats, Elections, GroupTotals, NodeStatus, Outcome, Queues, Reply, Request};

/// The answers to one request so far.
pub(super) struct Gathering {
    missing: usize,
    reply: Option<Reply>,
    listed_max: usize,
}

impl Gathering {
    pub fn new(request: &Request, missing: usize, own: Option<Reply>) -> Gathering {
        let listed_max = if let Request::ConsensusStats { listed_max } = request { *listed_max as usize } else { 0 };
        Gathering { missing, reply: own, listed_max }
    }

    /// The outcome, after the last answer or the first failure.
    pub fn add(&mut self, outcome: Outcome) -> Option<Outcome> {
        match (&mut self.reply, outcome) {
            (_, Err(failure)) => return Some(Err(failure)),
            (Some(Reply::Status(all)), Ok(Reply::Status(one))) => all.absorb(*one),
            (Some(Reply::ConsensusStats(all)), Ok(Reply::ConsensusStats(one))) => all.absorb(*one, self.listed_max),
            (Some(Reply::ReplicaSizes(all)), Ok(Reply::ReplicaSizes(one))) => all.extend(one),
            (reply, Ok(one)) => *reply = Some(one),
        }
        self.missing -= 1;
        self.reply.take_if(|_| self.missing == 0).map(Ok)
    }
}

impl NodeStatus {
    /// Adds what another engine says to what the first one does.
    pub fn absorb(&mut self, other: NodeStatus) {
        if self.ready && !other.ready {
            (self.ready, self.reason) = (false, other.reason);
        }
        self.disk_full |= other.disk_full;
        self.groups.extend(other.groups);
        self.groups.sort_by_key(|view| view.group);
    }
}

impl ConsensusStats {
    /// Adds what another engine counted to what the first one did.
    pub fn absorb(&mut self, other: ConsensusStats, listed_max: usize) {
        self.ready &= other.ready;
        self.disk_full |= other.disk_full;
        self.elections.absorb(other.elections);
        self.ticks.skipped = self.ticks.skipped.max(other.ticks.skipped);
        self.ticks.pauses = self.ticks.pauses.max(other.ticks.pauses);
        self.heartbeats_sent.absorb(&other.heartbeats_sent);
        self.heartbeats_received.absorb(&other.heartbeats_received);
        self.committed.absorb(&other.committed);
        self.synced.absorb(&other.synced);
        self.queues.absorb(other.queues);
        self.groups.absorb(other.groups);
        self.listed.extend(other.listed);
        self.listed.sort_unstable_by_key(crate::GroupConsensus::rank);
        self.listed.truncate(listed_max);
        self.log_bytes += other.log_bytes;
        self.archive_bytes = self.archive_bytes.map(|bytes| bytes + other.archive_bytes.unwrap_or(0));
        if let (Some(all), Some(one)) = (&mut self.arrivals, other.arrivals) {
            all.absorb(one);
        }
    }
}

impl Elections {
    fn absorb(&mut self, other: Elections) {
        self.pre_votes += other.pre_votes;
        self.started += other.started;
        self.won += other.won;
        self.term_changes += other.term_changes;
        self.leader_changes += other.leader_changes;
        self.step_downs += other.step_downs;
    }
}

impl Queues {
    /// The outbox is the first engine's alone.
    fn absorb(&mut self, other: Queues) {
        self.requests += other.requests;
        self.requests_waiting += other.requests_waiting;
        self.proposals += other.proposals;
        self.rounds += other.rounds;
        self.unapplied += other.unapplied;
        self.unapplied_max = self.unapplied_max.max(other.unapplied_max);
        self.log_reads += other.log_reads;
        self.questions += other.questions;
    }
}

impl GroupTotals {
    fn absorb(&mut self, other: GroupTotals) {
        self.all += other.all;
        self.led += other.led;
        self.without_leader += other.without_leader;
        self.recovering += other.recovering;
        self.term_max = self.term_max.max(other.term_max);
    }
}

impl Arrivals {
    fn absorb(&mut self, other: Arrivals) {
        self.control += other.control;
        self.bulk += other.bulk;
        self.disk += other.disk;
        self.requests += other.requests;
    }
}
