//! Counts what consensus does, for [`ConsensusStats`]. Counting must not disturb the core, so it takes the time from
//! events, and allocates only for its queues of work in flight.

use std::collections::VecDeque;

use base::{GroupId, Histogram, Mono};
use multiraft::{Role, RoleChange};
use wire::{Entry, RaftMessage, RaftMessageKind};

use super::Replicas;
use crate::consensus_stats::{Arrivals, ConsensusStats, Elections, Queues};

/// Of the whole node.
#[derive(Default)]
pub(crate) struct Stats {
    /// When this process began.
    pub started: Mono,
    elections: Elections,
    heartbeats_sent: Histogram,
    heartbeats_received: Histogram,
    committed: Histogram,
    synced: Histogram,
    /// The write batches that are not durable yet, and when the journal got each.
    write_batches: VecDeque<(u64, Mono)>,
    /// As the driver said last.
    pub arrivals: Option<Arrivals>,
}

/// Of one replica.
#[derive(Default)]
pub(crate) struct GroupStats {
    pub elections: Elections,
    term: u64,
    /// The last term in which this replica was a candidate, and the last of which it knew a leader.
    candidate_in: u64,
    leader_in: u64,
    /// As leader: when heartbeats left last.
    beat: Option<Mono>,
    /// As follower: when a heartbeat came last.
    heard: Option<Mono>,
    /// As leader: proposals that are not committed, with when they were made.
    proposed: VecDeque<(u64, Mono)>,
}

impl GroupStats {
    /// The replica starts in that term.
    pub fn begins_in(&mut self, term: u64) {
        self.term = term;
    }

    /// As leader, it proposed the entry at `index`.
    pub fn proposed(&mut self, index: u64, now: Mono) {
        self.proposed.push_back((index, now));
    }

    /// Proposals that are not committed.
    pub fn proposals(&self) -> usize {
        self.proposed.len()
    }

    /// The leader at rest said so to this follower.
    pub fn heard_claim(&mut self) {
        self.heard = None;
    }

    /// A change of term, role or leader; `led`: as leader of an older term or until now.
    fn role_changed(&mut self, led: bool, change: &RoleChange, node: &mut Elections) {
        let mut count = |what: fn(&mut Elections) -> &mut u64| {
            *what(&mut self.elections) += 1;
            *what(node) += 1;
        };
        if led {
            count(|it| &mut it.step_downs);
        }
        if change.term > self.term {
            self.term = change.term;
            count(|it| &mut it.term_changes);
        }
        if change.role == Role::PreCandidate {
            count(|it| &mut it.pre_votes);
        }
        // A single voter may lead before anybody saw it as a candidate.
        if matches!(change.role, Role::Candidate | Role::Leader) && change.term > self.candidate_in {
            self.candidate_in = change.term;
            count(|it| &mut it.started);
        }
        if change.leader.0 != 0 && change.term > self.leader_in {
            self.leader_in = change.term;
            count(|it| &mut it.leader_changes);
            if change.role == Role::Leader {
                count(|it| &mut it.won);
            }
        }
        self.beat = None;
        self.heard = None;
        self.proposed.clear();
    }
}

impl Stats {
    pub fn new(now: Mono) -> Self {
        Stats { started: now, ..Stats::default() }
    }

    /// See [`GroupStats::role_changed`].
    pub fn role_changed(&mut self, led: bool, group: &mut GroupStats, change: &RoleChange) {
        group.role_changed(led, change, &mut self.elections);
    }

    /// Heartbeats of a group that came due left.
    pub fn beat(&mut self, group: &mut GroupStats, now: Mono) {
        // One for each follower; they leave together.
        if group.beat == Some(now) {
            return;
        }
        if let Some(last) = group.beat.replace(now) {
            self.heartbeats_sent.observe(last, now);
        }
    }

    /// A heartbeat of a group's leader came.
    fn heard(&mut self, group: &mut GroupStats, now: Mono) {
        if let Some(last) = group.heard.replace(now) {
            self.heartbeats_received.observe(last, now);
        }
    }

    /// An entry was committed.
    fn committed(&mut self, group: &mut GroupStats, index: u64, now: Mono) {
        while let Some((proposed, at)) = group.proposed.front().copied()
            && proposed <= index
        {
            group.proposed.pop_front();
            // What lies below was taken back: it is another entry that was committed in its place.
            if proposed == index {
                self.committed.observe(at, now);
            }
        }
    }

    /// What was counted, as a part of what the node tells.
    pub fn report(&self, now: Mono) -> ConsensusStats {
        ConsensusStats {
            counted_ms: now.since(self.started).0,
            elections: self.elections,
            heartbeats_sent: self.heartbeats_sent.distribution(),
            heartbeats_received: self.heartbeats_received.distribution(),
            committed: self.committed.distribution(),
            synced: self.synced.distribution(),
            arrivals: self.arrivals,
            queues: Queues { rounds: self.write_batches.len() as u64, ..Queues::default() },
            ..ConsensusStats::default()
        }
    }

    pub fn write_batch_began(&mut self, write_batch: u64, now: Mono) {
        self.write_batches.push_back((write_batch, now));
    }

    pub fn write_batches_persisted(&mut self, up_to: u64, now: Mono) {
        while let Some((write_batch, began)) = self.write_batches.front().copied()
            && write_batch <= up_to
        {
            self.write_batches.pop_front();
            self.synced.observe(began, now);
        }
    }
}

impl Replicas {
    /// A message that Raft took.
    pub(super) fn count_received(&mut self, group: GroupId, kind: RaftMessageKind, now: Mono) {
        if kind == RaftMessageKind::Heartbeat
            && let Some(entry) = self.groups.get_mut(&group)
        {
            self.stats.heard(&mut entry.stats, now);
        }
    }

    /// A message that leaves, if it is a heartbeat that came `due`.
    pub fn count_sent(&mut self, group: GroupId, message: &RaftMessage, due: bool, now: Mono) {
        debug_assert!(!due || message.kind == RaftMessageKind::Heartbeat);
        if due && let Some(entry) = self.groups.get_mut(&group) {
            self.stats.beat(&mut entry.stats, now);
            // A leader at rest owes no next heartbeat: what passes until then is no gap.
            if self.raft.rests(group) {
                entry.stats.beat = None;
            }
        }
    }

    /// Entries that Raft hands out as committed.
    pub(super) fn count_committed(&mut self, group: GroupId, entries: &[Entry], now: Mono) {
        let Some(entry) = self.groups.get_mut(&group).filter(|entry| !entry.stats.proposed.is_empty()) else { return };
        for committed in entries {
            self.stats.committed(&mut entry.stats, committed.index, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use base::{Millis, ReplicaId};

    use super::*;

    fn at(ms: u64) -> Mono {
        Mono(0).plus(Millis(ms))
    }

    fn change(role: Role, term: u64, leader: u64) -> RoleChange {
        RoleChange { group: GroupId(7), role, term, leader: ReplicaId(leader) }
    }

    #[test]
    fn elections_terms_and_leaders_are_counted_once_each() {
        let (mut stats, mut group) = (Stats::new(at(0)), GroupStats::default());
        group.begins_in(1);
        let story = [
            (false, change(Role::Follower, 2, 9)),
            (false, change(Role::Follower, 2, 0)), // The leader fell silent,
            (false, change(Role::Follower, 2, 9)), // and was there again: no change of leaders.
            (false, change(Role::PreCandidate, 2, 0)),
            (false, change(Role::Candidate, 3, 0)),
            (false, change(Role::Candidate, 4, 0)), // A tie, and once more.
            (false, change(Role::Leader, 4, 1)),
            (true, change(Role::Leader, 6, 1)), // Stepped down and won in between: at once, as a single voter does.
            (true, change(Role::Follower, 7, 0)),
            (false, change(Role::Follower, 7, 9)),
        ];
        for (led, change) in &story {
            stats.role_changed(*led, &mut group, change);
        }
        let expected =
            Elections { pre_votes: 1, started: 3, won: 2, term_changes: 5, leader_changes: 4, step_downs: 2 };
        assert_eq!(group.elections, expected);
        // The node's counts outlive a group.
        stats.role_changed(false, &mut GroupStats::default(), &change(Role::Follower, 1, 1));
        assert_eq!(stats.elections.leader_changes, 5);
    }

    #[test]
    fn the_gaps_between_heartbeats_end_with_a_leadership() {
        let (mut stats, mut group) = (Stats::new(at(0)), GroupStats::default());
        // Two followers: each flush sends two.
        for ms in [100, 100, 250, 250, 400, 400] {
            stats.beat(&mut group, at(ms));
        }
        stats.role_changed(true, &mut group, &change(Role::Follower, 2, 9));
        for ms in [5_000, 5_170] {
            stats.heard(&mut group, at(ms));
        }
        stats.role_changed(false, &mut group, &change(Role::Leader, 3, 1));
        stats.beat(&mut group, at(60_000));
        let (sent, received) = (stats.heartbeats_sent.distribution(), stats.heartbeats_received.distribution());
        assert_eq!((sent.count(), sent.max_us()), (2, Some(150_000)));
        assert_eq!((received.count(), received.max_us()), (1, Some(170_000)));
    }

    #[test]
    fn commits_and_syncs_are_timed_from_what_they_are_for() {
        let (mut stats, mut group) = (Stats::new(at(0)), GroupStats::default());
        group.proposed.extend([(5, at(10)), (6, at(11)), (7, at(11))]);
        stats.committed(&mut group, 5, at(13));
        stats.committed(&mut group, 7, at(21));
        let committed = stats.committed.distribution();
        assert_eq!((committed.count(), committed.max_us()), (2, Some(10_000)), "6 was never committed by itself");
        assert!(group.proposed.is_empty());

        stats.write_batch_began(1, at(0));
        stats.write_batch_began(2, at(4));
        stats.write_batch_began(3, at(9));
        stats.write_batches_persisted(2, at(10));
        let synced = stats.synced.distribution();
        assert_eq!((synced.count(), synced.max_us(), stats.write_batches.len()), (2, Some(10_000), 1));
    }
}
