//! How many nodes the cluster can lose without stopping.

use std::collections::{BTreeMap, BTreeSet};

use base::{Mesh, NodeId};
use itertools::Itertools;
use rpc::human::count;

/// The voters of one group, by node.
pub(crate) struct Voters<'a> {
    /// Such as `__meta`.
    pub name: &'a str,
    pub nodes: Vec<NodeId>,
    /// Those of them that answer, and whose replica of the group runs: they can vote.
    pub reachable: BTreeSet<NodeId>,
}

/// One line: what can be lost, or what is missing already. `zones` has the nodes that are in one; `has_leader` says whether a
/// node knows a leader of `__meta`, the first group.
pub(crate) fn describe(
    nodes: usize,
    has_leader: bool,
    zones: &BTreeMap<NodeId, &str>,
    groups: &[Voters<'_>],
) -> String {
    let mut least: Option<(usize, &Voters<'_>)> = None;
    for group in groups.iter().filter(|group| !group.nodes.is_empty()) {
        let majority = group.nodes.len() / 2 + 1;
        let Some(spare) = group.reachable.len().checked_sub(majority) else {
            return format!("no majority for {}: {}, {majority} needed; its writes wait", group.name, reachable(group));
        };
        if least.is_none_or(|(other, _)| spare < other) {
            least = Some((spare, group));
        }
    }
    match least {
        Some(_) if !has_leader => {
            format!("no leader for __meta yet, {}", groups.first().map(reachable).unwrap_or_default())
        }
        None => "fault tolerance unknown: no node says who votes".into(),
        Some((0, _)) if nodes <= 2 => format!("no fault tolerance: {}", count(nodes, "node")),
        Some((0, group)) if group.reachable.len() == group.nodes.len() => {
            format!("no fault tolerance: {} has {}", group.name, count(group.nodes.len(), "voter"))
        }
        Some((0, group)) => format!("no further fault tolerance: for {}, {}", group.name, reachable(group)),
        Some((spare, _)) => {
            let odds = if spare == 1 { odds_of_two(nodes, groups) } else { String::new() };
            format!("survives the loss of {}{odds}{}", count(spare, "node"), of_zones(zones, groups))
        }
    }
}

/// In a large cluster, two nodes do fail at once. That stops a group only if both are among its last reachable voters.
fn odds_of_two(nodes: usize, groups: &[Voters<'_>]) -> String {
    if Mesh::of(nodes) == Mesh::Full {
        return String::new();
    }
    let weakest = groups.iter().filter(|group| group.reachable.len() == group.nodes.len() / 2 + 2);
    let fatal: BTreeSet<[&NodeId; 2]> = weakest.flat_map(|group| group.reachable.iter().array_combinations()).collect();
    let pairs = nodes * (nodes - 1) / 2;
    format!(" (of 2 in {} % of cases)", 100 * pairs.saturating_sub(fatal.len()) / pairs)
}

fn reachable(group: &Voters<'_>) -> String {
    format!("{} of {} reachable from here", group.reachable.len(), count(group.nodes.len(), "voter"))
}

/// Whether any zone can be lost as a whole; if not, a zone that cannot, and a group that has its majority there.
fn of_zones(zones: &BTreeMap<NodeId, &str>, groups: &[Voters<'_>]) -> String {
    let fatal = zones.values().collect::<BTreeSet<_>>().into_iter().find_map(|zone| {
        let outside = |node: &&NodeId| zones.get(node) != Some(zone);
        let needs = |group: &&Voters<'_>| group.reachable.iter().filter(outside).count() < group.nodes.len() / 2 + 1;
        groups.iter().filter(|group| !group.nodes.is_empty()).find(needs).map(|group| (zone, group))
    });
    match fatal {
        _ if zones.is_empty() => String::new(),
        None => ", and of any one zone".into(),
        Some((zone, group)) => format!(", but not of zone {zone}, where the majority of {} is", group.name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(nodes: usize, alive: &[u64], groups: &[(&'static str, &[u64])], expect: &str) {
        check_zones(nodes, alive, &[], groups, expect);
    }

    fn check_zones(
        nodes: usize,
        alive: &[u64],
        zones: &[&'static str],
        groups: &[(&'static str, &[u64])],
        expect: &str,
    ) {
        let zones = (1..).map(NodeId).zip(zones.iter().copied()).filter(|(_, zone)| !zone.is_empty()).collect();
        let voters = |(name, nodes): &(&'static str, &[u64])| Voters {
            name,
            nodes: nodes.iter().copied().map(NodeId).collect(),
            reachable: nodes.iter().filter(|node| alive.contains(node)).copied().map(NodeId).collect(),
        };
        let groups: Vec<_> = groups.iter().map(voters).collect();
        assert_eq!(describe(nodes, true, &zones, &groups), expect);
    }

    #[test]
    fn the_weakest_group_decides() {
        check(1, &[1], &[("__meta", &[1])], "no fault tolerance: 1 node");
        check(2, &[1, 2], &[("__meta", &[1, 2])], "no fault tolerance: 2 nodes");
        check(3, &[1, 2, 3], &[("__meta", &[1, 2, 3])], "survives the loss of 1 node");
        check(5, &[1, 2, 3, 4, 5], &[("__meta", &[1, 2, 3, 4, 5])], "survives the loss of 2 nodes");
        check(3, &[1, 2, 3], &[("__meta", &[1, 2, 3]), ("t/0", &[2])], "no fault tolerance: t/0 has 1 voter");
        check(
            3,
            &[1, 2],
            &[("__meta", &[1, 2, 3])],
            "no further fault tolerance: for __meta, 2 of 3 voters reachable from here",
        );
        check(
            3,
            &[1],
            &[("__meta", &[1, 2, 3])],
            "no majority for __meta: 1 of 3 voters reachable from here, 2 needed; its writes wait",
        );
        check(1, &[], &[("__meta", &[])], "fault tolerance unknown: no node says who votes");
    }

    #[test]
    fn a_large_cluster_says_how_many_pairs_of_nodes_it_can_lose() {
        let all = Vec::from_iter(1..=10);
        let groups: &[(&str, &[u64])] =
            &[("__meta", &[1, 2, 3, 4, 5]), ("t/0", &[1, 2, 3]), ("t/1", &[1, 2, 3]), ("t/2", &[3, 4, 9])];
        check(10, &all, groups, "survives the loss of 1 node (of 2 in 86 % of cases)");
        check(10, &all, &groups[..1], "survives the loss of 2 nodes");
    }

    #[test]
    fn a_zone_that_holds_a_majority_is_named() {
        let meta: &[(&'static str, &[u64])] = &[("__meta", &[1, 2, 3])];
        let all = [1, 2, 3, 4];
        check_zones(4, &all, &["a", "b", "c", "a"], meta, "survives the loss of 1 node, and of any one zone");
        check_zones(4, &all, &["a", "", "", ""], meta, "survives the loss of 1 node, and of any one zone");
        let bad = "survives the loss of 1 node, but not of zone a, where the majority of __meta is";
        check_zones(4, &all, &["a", "a", "b", "c"], meta, bad);
        let groups: &[(&'static str, &[u64])] = &[("__meta", &[1, 2, 3]), ("t/0", &[1, 2, 4])];
        let bad = "survives the loss of 1 node, but not of zone c, where the majority of t/0 is";
        check_zones(4, &all, &["a", "c", "b", "c"], groups, bad);
    }
}
