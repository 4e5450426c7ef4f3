//! What the voters of a large cluster say about who is there. They hear every node, and name the few that they do not.

use std::collections::BTreeMap;

use base::limits::NODE_UNREACHABLE_AFTER;
use base::{Millis, Mono, NodeId};

use super::neighbours::GRACE;

/// Whether a neighbour that was heard at `heard` counts as unreachable by now.
pub(super) fn is_overdue(heard: Mono, now: Mono) -> bool {
    now.since(heard.plus(GRACE)) >= NODE_UNREACHABLE_AFTER
}

#[derive(Debug)]
struct Testimony {
    given: Mono,
    /// With the moment at which each was heard last, if ever.
    silent: BTreeMap<NodeId, Option<Mono>>,
}

/// What the witnesses together say of a node.
pub(super) enum Verdict {
    Heard,
    SilentSince(Option<Mono>),
}

/// The last testimony of each voter.
#[derive(Debug, Default)]
pub(super) struct Witnesses(BTreeMap<NodeId, Testimony>);

impl Witnesses {
    /// `silent` is `None` if the node does not vote any more.
    pub fn hear(&mut self, witness: NodeId, silent: Option<Vec<(NodeId, Option<Millis>)>>, now: Mono) {
        let Some(silent) = silent else {
            self.0.remove(&witness);
            return;
        };
        let silent = silent.into_iter().map(|(node, silence)| (node, silence.map(|it| now.minus(it)))).collect();
        self.0.insert(witness, Testimony { given: now, silent });
    }

    /// Drops the witnesses that have fallen silent themselves, except for the one that spoke last.
    pub fn drop_silent(&mut self, now: Mono) {
        let latest = self.0.values().map(|testimony| testimony.given).max();
        self.0.retain(|_, testimony| !is_overdue(testimony.given, now) || Some(testimony.given) == latest);
    }

    pub fn contains(&self, node: NodeId) -> bool {
        self.0.contains_key(&node)
    }

    /// One witness that hears a node is enough, so that a cut between two nodes hides neither from the others.
    pub fn verdict(&self, node: NodeId) -> Verdict {
        let mut since = None;
        for testimony in self.0.values() {
            let Some(heard) = testimony.silent.get(&node) else { return Verdict::Heard };
            since = since.max(*heard);
        }
        Verdict::SilentSince(since)
    }

    /// Nodes among which are all that no witness hears; `None` without a witness.
    pub fn suspects(&self) -> Option<impl Iterator<Item = NodeId> + '_> {
        self.0.values().min_by_key(|testimony| testimony.silent.len()).map(|testimony| testimony.silent.keys().copied())
    }
}
