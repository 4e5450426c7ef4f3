//! The cluster's time. Nodes gossip what their system clocks show. A node whose clock differs from those of a majority
//! follows theirs, and a node deletes nothing by its age until a majority confirms that it is so late.

use std::collections::BTreeMap;

use base::limits::CLOCK_TOLERANCE;
use base::simulation::{Plant, planted};
use base::{ClockOffset, Millis, Mono, NodeId, Now, Wall};

/// Gossip that was delayed shows an earlier time. A clock counts as set back once it has seemed so for this long.
const SET_BACK_AFTER: Millis = Millis(5_000);
/// A majority of five voters keeps a cluster of any size working, so that many clocks are always enough.
const CLOCKS_NEEDED_MAX: usize = 3;

#[derive(Clone, Copy, Debug)]
struct Reading {
    /// `None` for a release that does not tell its time. Its clock is taken to agree.
    offset: Option<ClockOffset>,
    earlier_since: Option<Mono>,
}

/// The clocks of all members, as far as this process has heard of them.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    /// This machine's own clocks at the last event.
    system: Now,
    peers: BTreeMap<NodeId, Reading>,
    /// The last clock on which a majority agreed.
    agreed: Option<ClockOffset>,
    /// A majority of clocks shows at least this time.
    reached: Option<ClockOffset>,
}

impl Clocks {
    /// Takes this machine's clocks, and returns the cluster's time.
    pub fn read(&mut self, system: Now) -> Now {
        self.system = system;
        system.corrected(self.agreed)
    }

    /// The time that this node gossips. A corrected one would confirm itself.
    pub fn system_time(&self) -> Wall {
        self.system.wall
    }

    pub fn agreed(&self) -> Option<ClockOffset> {
        self.agreed
    }

    /// The time up to `now` that a majority confirms, if enough clocks are known.
    pub fn confirmed(&self, now: Now) -> Option<Wall> {
        self.reached.map(|reached| now.wall.min(now.corrected(Some(reached)).wall))
    }

    /// Whether the confirmed time is more than a lower bound, which one slow clock can hold back.
    pub fn is_settled(&self, members: usize) -> bool {
        self.agreed.is_some() || members == 1 || planted(Plant::OwnClockTrusted)
    }

    /// Whether something may be deleted because it is too old at `now`.
    pub fn confirms(&self, now: Now) -> bool {
        self.confirmed(now) == Some(now.wall)
    }

    /// Takes the time in a peer's gossip. Returns whether it is the first of that peer.
    pub fn hear(&mut self, node: NodeId, wall: Option<Wall>) -> bool {
        let mono = self.system.mono;
        let offset = wall.map(|wall| Now { mono, wall }.offset());
        if let Some(known) = self.peers.get_mut(&node)
            && offset.zip(known.offset).is_some_and(|(new, old)| new < old)
            && mono.since(*known.earlier_since.get_or_insert(mono)) < SET_BACK_AFTER
        {
            return false;
        }
        self.peers.insert(node, Reading { offset, earlier_since: None }).is_none()
    }

    /// Compares this node's clock with those of `others`, in a cluster with so many `members`.
    pub fn compare(&mut self, members: usize, others: impl Iterator<Item = NodeId>) {
        let own = self.system.offset();
        let heard = others.filter_map(|node| self.peers.get(&node));
        let mut clocks: Vec<_> = heard.map(|reading| reading.offset.unwrap_or(own)).chain([own]).collect();
        if members == 1 || planted(Plant::OwnClockTrusted) {
            self.agreed = None;
            self.reached = Some(own);
            return;
        }
        clocks.sort_unstable();
        // Four members have three voters, so two of them keep the cluster working.
        let majority = members.div_ceil(2).clamp(2, CLOCKS_NEEDED_MAX).max(clocks.len() / 2 + 1);
        let agree = |clocks: &&[ClockOffset]| clocks[0].0.abs_diff(clocks[majority - 1].0) <= CLOCK_TOLERANCE.0;
        if let Some(agreeing) = clocks.windows(majority).find(agree) {
            self.agreed = Some(agreeing[majority / 2]);
        }
        self.reached = self.agreed.or(clocks.iter().nth_back(majority - 1).copied());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000;

    /// The day that a node works with and the day that is confirmed, if the clocks show these days, its own first.
    fn days(clocks: &mut Clocks, second: u64, members: u64, shown: &[i64]) -> (i64, Option<i64>) {
        let wall = |day: i64| Wall(day * DAY).plus(Millis(second * 1_000));
        let system = Now { mono: Mono(0).plus(Millis(second * 1_000)), wall: wall(shown[0]) };
        clocks.read(system);
        for (node, day) in (1..).zip(&shown[1..]) {
            clocks.hear(NodeId(node), Some(wall(*day)));
        }
        clocks.compare(members as usize, (1..members).map(NodeId));
        let now = clocks.read(system);
        (now.wall.0 / DAY, clocks.confirmed(now).map(|wall| wall.0 / DAY))
    }

    #[test]
    fn one_wrong_clock_is_never_confirmed() {
        for (members, shown, expected) in [
            (1, &[40][..], (40, Some(40))),
            (2, &[40, 10], (40, Some(10))),
            (2, &[10, 40], (10, Some(10))),
            (3, &[40], (40, None)),
            (3, &[40, 10], (40, Some(10))),
            (3, &[40, 10, 10], (10, Some(10))),
            (3, &[1, 10, 10], (10, Some(10))),
            (3, &[10, 40, 10], (10, Some(10))),
            (3, &[40, 10, 1], (40, Some(10))),
            (4, &[10, 10], (10, Some(10))),
            (5, &[40, 40], (40, None)),
            (5, &[40, 40, 10, 10, 10], (10, Some(10))),
            (9, &[10, 10, 10], (10, Some(10))),
        ] {
            assert_eq!(days(&mut Clocks::default(), 0, members, shown), expected, "{shown:?} of {members}");
        }
    }

    #[test]
    fn two_nodes_keep_their_time_until_both_clocks_are_set() {
        let mut clocks = Clocks::default();
        assert_eq!(days(&mut clocks, 0, 2, &[10, 10]), (10, Some(10)));
        assert_eq!(days(&mut clocks, 1, 2, &[40, 10]), (10, Some(10)));
        assert_eq!(days(&mut clocks, 2, 2, &[40, 40]), (40, Some(40)));
    }

    #[test]
    fn delayed_gossip_does_not_set_the_time_back() {
        let mut clocks = Clocks::default();
        for (second, shown, day) in [(0, 10, 10), (60, 9, 10), (61, 10, 10), (70, 9, 10), (74, 9, 10), (75, 9, 9)] {
            assert_eq!(days(&mut clocks, second, 3, &[10, shown, shown]).0, day, "after {second} s");
        }
    }

    #[test]
    fn records_expire_beside_nodes_of_an_older_release() {
        let mut clocks = Clocks::default();
        clocks.hear(NodeId(1), None);
        assert_eq!(days(&mut clocks, 0, 2, &[10]), (10, Some(10)));
    }
}
