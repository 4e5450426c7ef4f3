//! The cluster was recovered without this node, says a member of its newer incarnation. A node that has a leader goes on: its
//! majority is there, and somebody recovered what was none. One without a leader has nothing to wait for, and says so.

use base::limits::NODE_UNREACHABLE_AFTER;
use base::simulation::{Mark, mark};
use base::{GroupId, Mono, NodeId};

use crate::limits::SUPERSEDED_AFTER;
use crate::view::{Action, View};

/// What is known of a newer incarnation.
#[derive(Debug, Default)]
pub(crate) struct Superseded {
    /// Who said so last, and when.
    told: Option<(NodeId, Mono)>,
    /// Since when this node has no leader of `__meta`.
    leaderless: Option<Mono>,
}

impl Superseded {
    /// A member of a newer incarnation of the cluster refuses this node.
    pub fn told(&mut self, by: NodeId, now: Mono) {
        self.told = Some((by, now));
    }

    /// To be asked at each tick.
    pub fn look(&mut self, view: &View<'_>) -> Option<Action> {
        let now = view.now.mono;
        if view.present_leader(GroupId::META).is_some() {
            self.leaderless = None;
            return None;
        }
        let since = *self.leaderless.get_or_insert(now);
        let (by, at) = self.told?;
        // Said again at each attempt to reach it.
        let lately = now.since(at) < NODE_UNREACHABLE_AFTER || at >= since;
        if now.since(since) < SUPERSEDED_AFTER || !lately {
            return None;
        }
        mark(Mark::NodeSuperseded);
        let incarnation = view.metadata.cluster_incarnation;
        Some(Action::Fail(format!(
            "node {by} reports that the cluster was recovered without this node, and this node has no leader: its \
             data belongs to an older incarnation of the cluster. If a majority of incarnation {incarnation} still \
             exists, {by} was recovered by mistake: delete the data of that node and start this one again. \
             Otherwise the recovered cluster does not have what only this node stored: keep a copy of the data \
             directory if you need it, delete it, and join with a new token. VMs on this machine keep running"
        )))
    }
}
