//! The replicas of a node, kept so that time passes for them without a look at each.
//!
//! Most ticks do nothing to a follower, or to a leader at rest, but count. A replica is spread over many cache lines, and
//! thousands of them fit into no cache, so that count is kept beside the pointer to it, as a [`Countdown`], and handed over
//! when the replica is next changed. What a replica does, and when, is the same as if it had seen every tick.

use std::collections::BTreeMap;

use base::simulation::{Plant, planted};
use base::{GroupId, ReplicaId};
use raft::StateRole;

use crate::group::Group;

/// Ticks that a replica need not see.
#[derive(Clone, Copy, Debug)]
struct Countdown {
    /// In place of the crate's `election_elapsed`.
    elapsed: usize,
    /// The tick that brings `elapsed` to this is the replica's own again.
    due: usize,
    /// Term and leader, of a follower; `None`: it is a leader at rest.
    follows: Option<(u64, u64)>,
}

impl Countdown {
    /// Of a replica that has just seen a tick, if those to come only count.
    fn of(group: &Group) -> Option<Countdown> {
        let raft = &group.raw.raft;
        let (due, follows) = match raft.state {
            _ if group.join_grace.needs_ticks() => return None,
            StateRole::Follower => (raft.randomized_election_timeout(), Some((raft.term, raft.leader_id))),
            StateRole::Leader if group.is_silent() => (raft.election_timeout(), None),
            _ => return None,
        };
        Some(Countdown { elapsed: raft.election_elapsed, due, follows })
    }

    /// Whether the tick is done with this.
    fn count(&mut self, may_rest: bool) -> bool {
        let counts = self.elapsed + 1 < self.due && (may_rest || self.follows.is_some());
        self.elapsed += usize::from(counts);
        counts
    }
}

struct Slot {
    group: Box<Group>,
    countdown: Option<Countdown>,
}

impl Slot {
    /// The replica, with all ticks that have passed.
    fn caught_up(&mut self) -> &mut Group {
        match self.countdown.take() {
            Some(Countdown { elapsed, follows: Some(_), .. }) => self.group.raw.raft.election_elapsed = elapsed,
            Some(Countdown { elapsed, follows: None, .. }) => self.group.rested_until(elapsed),
            None => {}
        }
        &mut self.group
    }
}

/// See the module.
#[derive(Default)]
pub(crate) struct Groups {
    slots: BTreeMap<GroupId, Slot>,
    /// Every replica sees every tick: what the countdowns are compared with.
    #[cfg(test)]
    pub(crate) without_countdowns: bool,
}

impl Groups {
    pub(crate) fn insert(&mut self, group: Group) {
        self.slots.insert(group.id, Slot { group: Box::new(group), countdown: None });
    }

    pub(crate) fn remove(&mut self, id: GroupId) {
        self.slots.remove(&id);
    }

    /// Its counts of ticks may be behind.
    pub(crate) fn get(&self, id: GroupId) -> Option<&Group> {
        self.slots.get(&id).map(|slot| &*slot.group)
    }

    pub(crate) fn get_mut(&mut self, id: GroupId) -> Option<&mut Group> {
        self.slots.get_mut(&id).map(Slot::caught_up)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Group> {
        self.slots.values_mut().map(Slot::caught_up)
    }

    /// One tick for all; `busy` is told those for which there may be something to do.
    pub(crate) fn tick(&mut self, electable: bool, may_rest: bool, mut busy: impl FnMut(GroupId)) {
        for (id, slot) in &mut self.slots {
            if slot.countdown.as_mut().is_some_and(|countdown| countdown.count(may_rest)) {
                continue;
            }
            if slot.caught_up().tick(electable, may_rest) {
                busy(*id);
            }
            #[cfg(test)]
            if self.without_countdowns {
                continue;
            }
            slot.countdown = Countdown::of(&slot.group);
        }
    }

    /// See [`Group::rests`].
    pub(crate) fn rests(&self, id: GroupId) -> bool {
        self.slots.get(&id).is_some_and(|slot| match slot.countdown {
            Some(Countdown { follows: None, .. }) => true,
            _ => slot.group.rests(),
        })
    }

    /// See [`Group::hear_leader`].
    pub(crate) fn hear_leader(&mut self, id: GroupId, term: u64, leader: ReplicaId) -> bool {
        let Some(slot) = self.slots.get_mut(&id) else { return false };
        match &mut slot.countdown {
            Some(countdown) if countdown.follows == Some((term, leader.0)) && !planted(Plant::ClaimsNotBelieved) => {
                countdown.elapsed = 0;
                true
            }
            _ => slot.caught_up().hear_leader(term, leader.0),
        }
    }

    /// See [`Group::hear_follower`], which changes nothing that a countdown depends on.
    pub(crate) fn hear_follower(&mut self, id: GroupId, replica: ReplicaId) {
        if let Some(slot) = self.slots.get_mut(&id) {
            slot.group.hear_follower(replica.0);
        }
    }
}
