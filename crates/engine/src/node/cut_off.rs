//! Which removed members this node no longer talks to.
//!
//! A removed node stays in the tables until its replicas are rebuilt, which can take hours. With logins on, it must not read
//! or change anything meanwhile. It keeps its connections only while some group would have no majority without it.

use std::collections::BTreeSet;

use base::{Millis, Mono, NodeId};
use metadata::Metadata;
use wire::Membership;

/// Between two looks at all partitions, while a removed node is still needed.
const LOOK_INTERVAL: Millis = Millis(250);

#[derive(Debug, Default)]
pub(crate) struct CutOff {
    pub nodes: BTreeSet<NodeId>,
    looked: Option<Mono>,
}

impl CutOff {
    /// Whether a node was added. `meta` is the membership of `__meta`.
    pub fn update(
        &mut self,
        metadata: &Metadata,
        meta: &Membership,
        is_up: impl Fn(NodeId) -> bool,
        now: Mono,
    ) -> bool {
        self.nodes.retain(|node| metadata.nodes.contains_key(node));
        let pending: Vec<NodeId> = metadata.distrusted().filter(|node| !self.nodes.contains(node)).collect();
        if pending.is_empty() || self.looked.is_some_and(|at| now.since(at) < LOOK_INTERVAL) {
            return false;
        }
        self.looked = Some(now);
        let removed: Vec<NodeId> = metadata.distrusted().collect();
        let of_meta = [&meta.voters, &meta.voters_outgoing].map(|voters| {
            metadata
                .nodes
                .values()
                .filter(|node| voters.contains(&node.meta_replica))
                .map(|node| node.member.node)
                .collect()
        });
        let of_partitions = metadata.partitions.values().map(|partition| {
            partition.replicas.iter().filter(|replica| replica.voter).map(|replica| replica.node).collect()
        });
        let needed = needed(of_meta.into_iter().chain(of_partitions), |node| is_up(node) && !removed.contains(&node));
        let before = self.nodes.len();
        self.nodes.extend(pending.into_iter().filter(|node| !needed.contains(node)));
        self.nodes.len() > before
    }
}

/// The voters of the groups in which those that count are no majority.
fn needed(groups: impl Iterator<Item = Vec<NodeId>>, counts: impl Fn(NodeId) -> bool) -> BTreeSet<NodeId> {
    groups.filter(|voters| 2 * voters.iter().filter(|node| counts(**node)).count() <= voters.len()).flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cutting_a_node_off_never_costs_a_majority() {
        // Node 3 is removed, and node 4 is down.
        let needs = |voters: &[_]| {
            let voters = voters.iter().copied().map(NodeId).collect();
            needed([voters].into_iter(), |node| ![NodeId(3), NodeId(4)].contains(&node)).contains(&NodeId(3))
        };
        assert!(needs(&[3]) && needs(&[1, 3]) && needs(&[1, 3, 4]));
        assert!(!needs(&[1, 2, 3]) && !needs(&[4]) && !needs(&[1, 2, 3, 4, 5]));
    }
}
