//! Which voters are out of sync. Raft does not care, but operators wait for Kafka's list of in-sync replicas to be complete
//! before they restart the next node. Only leaders know, so they tell the others with their gossip.

use std::collections::{BTreeMap, BTreeSet};

use base::limits::REPLICA_LAG_MAX;
use base::{ClusterVersion, GroupId, Millis, Mono, NodeId};

use crate::limits::LAGGING_REPLICAS_MAX;
use crate::view::{Action, View};
use crate::{Effect, EngineId};

/// Between two looks at the groups that this node leads.
const INTERVAL: Millis = Millis(1_000);
/// A report that is not repeated for this long is over.
const REPORT_LIFE: Millis = Millis(3_000);

type Replica = (GroupId, NodeId);

/// A voter that lacked something committed at the last look.
#[derive(Clone, Copy)]
struct Behind {
    /// It keeps up if it reaches this index in time.
    commit: u64,
    since: Mono,
    lagging: bool,
}

impl Behind {
    /// Once out of sync, it has to reach by one look what was committed at the one before.
    fn after(before: Option<Behind>, matched: u64, commit: u64, reachable: bool, now: Mono) -> Behind {
        let open = before.filter(|before| matched < before.commit);
        let lagging = !reachable || open.is_some_and(|it| it.lagging || now.since(it.since) >= REPLICA_LAG_MAX);
        open.filter(|_| !lagging).unwrap_or(Behind { commit, since: now, lagging })
    }
}

/// See the module.
#[derive(Default)]
pub(crate) struct Lag {
    looked: Option<Mono>,
    behind: BTreeMap<Replica, Behind>,
    /// By leader, this node included. None is empty.
    reports: BTreeMap<NodeId, (Mono, Vec<Replica>)>,
    /// What the other engines of this node have reported last.
    of_engines: BTreeMap<EngineId, Vec<Replica>>,
    unsent: Option<Vec<Replica>>,
    /// The sum of `reports`, and the number of its changes.
    first_hand: (u64, BTreeSet<Replica>),
    /// The lagging replicas that each voter of a large cluster has named in its news.
    relayed: BTreeMap<NodeId, Vec<Replica>>,
    shown: BTreeSet<Replica>,
}

impl Lag {
    pub fn drive(&mut self, view: &View<'_>) -> Option<Action> {
        let now = view.now.mono;
        if view.metadata.cluster_version < ClusterVersion::V3 || self.looked.is_some_and(|at| now.since(at) < INTERVAL)
        {
            return None;
        }
        self.looked = Some(now);
        self.look(view);
        let lagging = self.behind.iter().filter(|(_, it)| it.lagging).map(|(replica, _)| *replica);
        let of_engines = self.of_engines.values().flatten().copied();
        let own: Vec<Replica> = lagging.chain(of_engines).take(LAGGING_REPLICAS_MAX).collect();
        if !own.is_empty() || self.reports.contains_key(&view.me()) {
            self.unsent = Some(own.clone());
            self.on_report(view.me(), own, now);
        }
        self.reports.retain(|_, (at, _)| now.since(*at) < REPORT_LIFE);
        let mut all: BTreeSet<Replica> = self.reports.values().flat_map(|(_, replicas)| replicas).copied().collect();
        if all != self.first_hand.1 {
            self.first_hand = (self.first_hand.0 + 1, all.clone());
        }
        self.relayed.retain(|voter, _| view.metadata.nodes.contains_key(voter));
        let relayed = self.relayed.iter().filter(|(voter, _)| view.peers.is_witness(**voter));
        // A leader that this node hears by itself has told it more recently.
        let is_distant = |(group, _): &Replica| {
            view.leaders.leader(*group).is_none_or(|leader| leader != view.me() && !view.peers.watches(leader))
        };
        all.extend(relayed.flat_map(|(_, replicas)| replicas).copied().filter(is_distant));
        (all != self.shown && view.config.engine == EngineId::FIRST).then(|| {
            self.shown.clone_from(&all);
            Action::Effect(Effect::Lagging(all))
        })
    }

    fn look(&mut self, view: &View<'_>) {
        let (before, now) = (std::mem::take(&mut self.behind), view.now.mono);
        // In a group at rest, everybody has everything.
        let busy = view.led().filter(|group| *group != GroupId::META && !view.raft.rests(*group));
        for status in busy.filter_map(|group| view.raft.status(group)) {
            let voters = status.progress.iter().filter(|it| status.membership.voters.contains(&it.replica));
            for voter in voters.filter(|it| it.matched < status.commit && it.replica != status.replica) {
                let Some(node) = view.node_of(status.group, voter.replica) else { continue };
                let (replica, reachable) = ((status.group, node), view.peers.reachable(node, now));
                let behind = Behind::after(before.get(&replica).copied(), voter.matched, status.commit, reachable, now);
                self.behind.insert(replica, behind);
            }
        }
    }

    /// What the next gossip is to say.
    pub fn take_report(&mut self) -> Option<Vec<Replica>> {
        self.unsent.take()
    }

    /// The voters that are out of sync in the groups that this node leads.
    pub fn own_report(&self, me: NodeId) -> Vec<Replica> {
        self.reports.get(&me).map(|(_, replicas)| replicas.clone()).unwrap_or_default()
    }

    /// Returns a version number, and the lagging replicas that leaders have reported directly.
    pub fn first_hand(&self) -> (u64, impl Iterator<Item = Replica> + '_) {
        (self.first_hand.0, self.first_hand.1.iter().copied().take(LAGGING_REPLICAS_MAX))
    }

    pub fn on_relayed(&mut self, voter: NodeId, mut lagging: Vec<Replica>) {
        lagging.truncate(LAGGING_REPLICAS_MAX);
        self.relayed.insert(voter, lagging);
    }

    pub fn on_engine_report(&mut self, engine: EngineId, lagging: Vec<Replica>) {
        self.of_engines.insert(engine, lagging);
    }

    pub fn on_report(&mut self, leader: NodeId, mut lagging: Vec<Replica>, now: Mono) {
        lagging.truncate(LAGGING_REPLICAS_MAX);
        match lagging.is_empty() {
            true => self.reports.remove(&leader),
            false => self.reports.insert(leader, (now, lagging)),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Looks as (second, matched, reachable, lagging), while 100 entries are committed per second.
    fn check(looks: &[(u64, u64, bool, bool)]) {
        looks.iter().fold(None, |before, &(second, matched, reachable, lagging)| {
            let after = Behind::after(before, matched, 100 * second, reachable, Mono(0).plus(Millis(1_000 * second)));
            assert_eq!(after.lagging, lagging, "second {second} of {looks:?}");
            Some(after)
        });
    }

    #[test]
    fn a_voter_is_out_of_sync_until_it_keeps_up_again() {
        check(&[(1, 90, true, false), (9, 890, true, false), (18, 1_790, true, false)]);
        check(&[(1, 90, true, false), (10, 95, true, false), (11, 99, true, true), (12, 500, true, true)]);
        // Its node was down. Being back is not enough.
        check(&[(1, 0, false, true), (2, 50, true, true), (3, 150, true, true), (4, 390, true, false)]);
    }
}
