//! Who leads which group, as far as this node knows.

use std::collections::{BTreeMap, BTreeSet};

use base::simulation::{Mark, Plant, mark_if, planted};
use base::{GroupId, Mono, NodeId};
use wire::KnownLeader;

use super::directory::{LOOK_INTERVAL, Peers};
use crate::LeaderInfo;

#[derive(Clone, Copy, Debug, Default)]
struct Belief {
    term: u64,
    leader: Option<NodeId>,
    /// The number under which the leader was learned; 0 without a leader.
    number: u64,
    /// The leader that the rest of the node was last told about.
    told: Option<LeaderInfo>,
}

/// Who leads what: monotone by term, unknown rather than guessed.
#[derive(Debug, Default)]
pub(crate) struct Leaders {
    beliefs: BTreeMap<GroupId, Belief>,
    by_leader: BTreeSet<(NodeId, GroupId)>,
    /// The groups with a leader, in the order in which it was learned. Other nodes ask for those after a number.
    by_number: BTreeMap<u64, KnownLeader>,
    last_number: u64,
    /// Groups whose leader was known and dropped. No news will name it again unless this node asks.
    missing: BTreeSet<GroupId>,
    /// The last of those that was asked for.
    asked_through: GroupId,
    changed: BTreeSet<GroupId>,
    /// The nodes that are not told as leaders, because they have fallen silent.
    silent: BTreeSet<NodeId>,
    /// When it was last looked who has.
    checked: Option<Mono>,
}

impl Leaders {
    /// Somebody says that `leader` leads in `term` (`None`: that the term has no leader yet).
    pub fn learn(&mut self, group: GroupId, term: u64, leader: Option<NodeId>) {
        let belief = self.beliefs.entry(group).or_default();
        mark_if(Mark::LeaderClaimStale, || term < belief.term);
        let older = term < belief.term && !planted(Plant::OlderLeaderBelieved);
        if older || (term == belief.term && (leader.is_none() || belief.leader.is_some())) {
            return;
        }
        belief.term = term;
        self.set_leader(group, leader);
    }

    /// The leader of `term` stepped down or was found not to lead.
    pub fn unlearn(&mut self, group: GroupId, term: u64) {
        if self.beliefs.get(&group).is_some_and(|belief| belief.term <= term && belief.leader.is_some()) {
            self.set_leader(group, None);
        }
    }

    /// This node's replica is gone, and the group may go on elsewhere.
    pub fn forget(&mut self, group: GroupId) {
        self.set_leader(group, None);
        self.beliefs.remove(&group);
        self.changed.remove(&group);
    }

    /// The group is gone for good.
    pub fn delete(&mut self, group: GroupId) {
        self.forget(group);
        self.missing.remove(&group);
    }

    fn set_leader(&mut self, group: GroupId, leader: Option<NodeId>) {
        let Some(belief) = self.beliefs.get_mut(&group) else { return };
        if let Some(former) = std::mem::replace(&mut belief.leader, leader) {
            self.by_leader.remove(&(former, group));
            self.by_number.remove(&std::mem::take(&mut belief.number));
            self.missing.insert(group);
        }
        if let Some(node) = leader {
            self.last_number += 1;
            belief.number = self.last_number;
            self.by_leader.insert((node, group));
            self.by_number.insert(belief.number, KnownLeader { group, term: belief.term, node });
            self.missing.remove(&group);
        }
        self.changed.insert(group);
    }

    pub fn leader(&self, group: GroupId) -> Option<NodeId> {
        self.beliefs.get(&group)?.leader
    }

    pub fn term(&self, group: GroupId) -> u64 {
        self.beliefs.get(&group).map_or(0, |belief| belief.term)
    }

    pub fn known(&self, group: GroupId) -> Option<KnownLeader> {
        let belief = self.beliefs.get(&group)?;
        Some(KnownLeader { group, term: belief.term, node: belief.leader? })
    }

    pub fn led_by(&self, node: NodeId) -> impl Iterator<Item = GroupId> + '_ {
        self.by_leader.range((node, GroupId(0))..=(node, GroupId(u64::MAX))).map(|(_, group)| *group)
    }

    /// At most `count` of the leaders that were learned after a number, and the number at which to continue.
    pub fn learned_after(&self, number: u64, count: usize) -> (Vec<KnownLeader>, u64) {
        let mut later = self.by_number.range(number.saturating_add(1)..);
        let leaders = later.by_ref().take(count).map(|(_, known)| *known).collect();
        (leaders, later.next().map_or(self.last_number, |(next, _)| next - 1))
    }

    /// At most `count` of the groups whose leader was dropped. They take turns.
    pub fn next_missing(&mut self, count: usize) -> Vec<GroupId> {
        let next = GroupId(self.asked_through.0.saturating_add(1));
        let groups: Vec<_> =
            self.missing.range(next..).chain(self.missing.range(..next)).take(count).copied().collect();
        self.asked_through = groups.last().copied().unwrap_or_default();
        groups
    }

    /// Groups of which something is to be told.
    pub fn changed(&self) -> impl Iterator<Item = GroupId> + '_ {
        self.changed.iter().copied()
    }

    /// What is to be told: changes, and leaders whose node fell silent or was heard of again.
    pub fn take_changed(&mut self, peers: &Peers, now: Mono) -> Vec<LeaderInfo> {
        let mut groups = std::mem::take(&mut self.changed);
        let has_fallen_silent = |node: NodeId| peers.silence(node, now).is_some() && !peers.reachable(node, now);
        let due = self.checked.is_none_or(|at| now.since(at) >= LOOK_INTERVAL);
        if due || !groups.is_empty() {
            // A new leader may be a node that has come back since the last look.
            let suspects: Vec<NodeId> = if due { peers.suspects() } else { self.silent.iter().copied().collect() };
            let silent: BTreeSet<NodeId> = suspects.into_iter().filter(|node| has_fallen_silent(*node)).collect();
            groups.extend(silent.symmetric_difference(&self.silent).flat_map(|node| self.led_by(*node)));
            self.silent = silent;
            self.checked = self.checked.filter(|_| !due).or(Some(now));
        }
        let mut out = Vec::new();
        for group in groups {
            let Some(belief) = self.beliefs.get_mut(&group) else { continue };
            let leader = belief.leader.filter(|node| !self.silent.contains(node));
            let info = LeaderInfo { group, leader, term: belief.term };
            if belief.told.replace(info) != Some(info) {
                out.push(info);
            }
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use base::Millis;
    use base::limits::NODE_UNREACHABLE_AFTER;

    use super::*;

    const GROUP: GroupId = GroupId(7);

    #[test]
    fn an_older_term_never_replaces_a_newer_belief() {
        let mut leaders = Leaders::default();
        leaders.learn(GROUP, 5, Some(NodeId(1)));
        leaders.learn(GROUP, 4, Some(NodeId(2)));
        assert_eq!(leaders.leader(GROUP), Some(NodeId(1)));
        leaders.learn(GROUP, 6, None);
        assert_eq!((leaders.leader(GROUP), leaders.term(GROUP)), (None, 6));
        leaders.unlearn(GROUP, 5);
        leaders.learn(GROUP, 6, Some(NodeId(3)));
        assert_eq!(leaders.leader(GROUP), Some(NodeId(3)));
    }

    #[test]
    fn a_leader_whose_node_fell_silent_is_told_as_unknown() {
        let mut leaders = Leaders::default();
        let mut peers = Peers::default();
        peers.heard(NodeId(1), Mono(0));
        leaders.learn(GROUP, 2, Some(NodeId(1)));
        assert_eq!(leaders.take_changed(&peers, Mono(0))[0].leader, Some(NodeId(1)));
        let late = Mono(0).plus(NODE_UNREACHABLE_AFTER);
        assert_eq!(leaders.take_changed(&peers, late)[0].leader, None);
        peers.heard(NodeId(1), late);
        assert_eq!(leaders.take_changed(&peers, late.plus(Millis(250)))[0].leader, Some(NodeId(1)));
    }

    #[test]
    fn a_reader_gets_each_group_once_with_its_latest_leader() {
        let mut leaders = Leaders::default();
        for (group, term, node) in [(1, 2, 1), (2, 2, 1), (3, 2, 2), (1, 3, 3)] {
            leaders.learn(GroupId(group), term, Some(NodeId(node)));
        }
        let read = |after, count| {
            let (known, through) = leaders.learned_after(after, count);
            (known.iter().map(|it| (it.group.0, it.node.0)).collect::<Vec<_>>(), through)
        };
        assert_eq!(read(0, 2), (vec![(2, 1), (3, 2)], 3));
        assert_eq!(read(3, 2), (vec![(1, 3)], 4));
        assert_eq!(read(4, 2), (vec![], 4));
    }

    #[test]
    fn dropped_leaders_are_asked_for_in_turn_until_they_are_known_or_deleted() {
        let mut leaders = Leaders::default();
        (1..=4).for_each(|group| leaders.learn(GroupId(group), 2, Some(NodeId(1))));
        leaders.unlearn(GroupId(1), 2);
        leaders.forget(GroupId(2));
        leaders.learn(GroupId(3), 3, None);
        assert_eq!(leaders.next_missing(2), [1, 2].map(GroupId));
        assert_eq!(leaders.next_missing(2), [3, 1].map(GroupId));
        leaders.learn(GroupId(1), 2, Some(NodeId(1)));
        leaders.delete(GroupId(2));
        assert_eq!(leaders.next_missing(2), [GroupId(3)]);
    }
}
