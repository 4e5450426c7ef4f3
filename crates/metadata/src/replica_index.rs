//! How many replicas each node has, and with which other nodes it shares partitions.
//!
//! Counting that anew would make every new partition cost as much as all existing ones. The index remembers the tables that
//! it has counted, and visits only the rows that differ. It is derived from the tables, and is neither stored nor compared.

use std::fmt;

use base::{GroupId, NodeId};
use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet};

use crate::{NodeLifecycle, NodeRecord, PartitionRecord};

/// The replicas of one node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Load {
    pub replicas: usize,
    /// The replicas that come first in their partitions, and so ought to lead.
    pub first: usize,
    /// How many partitions it shares with each other node. Retired replicas do not count.
    pub partners: OrdMap<NodeId, usize>,
}

/// See the module.
#[derive(Clone, Default)]
pub struct ReplicaIndex {
    counted_nodes: OrdMap<NodeId, NodeRecord>,
    counted_partitions: OrdMap<GroupId, PartitionRecord>,
    loads: OrdMap<NodeId, Load>,
    /// The number of active members by zone.
    active: OrdMap<Option<String>, usize>,
    /// The members as (replicas, node).
    by_replicas: OrdSet<(usize, NodeId)>,
    /// The members as (partners, replicas, node).
    by_partners: OrdSet<(usize, usize, NodeId)>,
}

impl ReplicaIndex {
    /// Brings the index up to date with these tables.
    pub fn follow(&mut self, nodes: &OrdMap<NodeId, NodeRecord>, partitions: &OrdMap<GroupId, PartitionRecord>) {
        let nodes_before = std::mem::replace(&mut self.counted_nodes, nodes.clone());
        for change in nodes_before.diff(nodes) {
            let (node, old, new) = match change {
                DiffItem::Add(node, new) => (node, None, Some(new)),
                DiffItem::Remove(node, old) => (node, Some(old), None),
                DiffItem::Update { old: (node, old), new: (_, new) } => (node, Some(old), Some(new)),
            };
            self.change(*node, |_| {});
            let zone_if_active = |record: &NodeRecord| {
                (record.lifecycle == NodeLifecycle::Active).then(|| record.zone().map(str::to_owned))
            };
            if let Some(zone) = old.and_then(zone_if_active) {
                self.active[&zone] -= 1;
            }
            if let Some(zone) = new.and_then(zone_if_active) {
                *self.active.entry(zone).or_default() += 1;
            }
        }
        let partitions_before = std::mem::replace(&mut self.counted_partitions, partitions.clone());
        for change in partitions_before.diff(partitions) {
            match change {
                DiffItem::Add(_, new) => self.count(new, 1),
                DiffItem::Remove(_, old) => self.count(old, -1),
                DiffItem::Update { old: (_, old), new: (_, new) } => {
                    self.count(old, -1);
                    self.count(new, 1);
                }
            }
        }
    }

    fn count(&mut self, partition: &PartitionRecord, step: isize) {
        let add = |count: &mut usize| *count = count.checked_add_signed(step).expect("it was counted before");
        for (place, replica) in partition.replicas.iter().enumerate() {
            let others =
                partition.replicas.iter().filter(|it| !it.retired && !replica.retired && it.node != replica.node);
            self.change(replica.node, |load| {
                add(&mut load.replicas);
                if place == 0 {
                    add(&mut load.first);
                }
                for other in others {
                    let shared = load.partners.entry(other.node).or_default();
                    add(shared);
                    if *shared == 0 {
                        load.partners.remove(&other.node);
                    }
                }
            });
        }
    }

    fn change(&mut self, node: NodeId, edit: impl FnOnce(&mut Load)) {
        let load = self.loads.entry(node).or_default();
        self.by_replicas.remove(&(load.replicas, node));
        self.by_partners.remove(&(load.partners.len(), load.replicas, node));
        edit(load);
        if self.counted_nodes.contains_key(&node) {
            self.by_replicas.insert((load.replicas, node));
            self.by_partners.insert((load.partners.len(), load.replicas, node));
        } else if load.replicas == 0 {
            self.loads.remove(&node);
        }
    }

    #[must_use]
    pub fn replicas(&self, node: NodeId) -> usize {
        self.loads.get(&node).map_or(0, |load| load.replicas)
    }

    /// How many partitions the node ought to lead.
    pub(crate) fn first_places(&self, node: NodeId) -> usize {
        self.loads.get(&node).map_or(0, |load| load.first)
    }

    /// The nodes with which this one shares a partition.
    pub fn partners(&self, node: NodeId) -> impl Iterator<Item = NodeId> + '_ {
        self.loads.get(&node).into_iter().flat_map(|load| load.partners.keys().copied())
    }

    #[must_use]
    pub fn partner_count(&self, node: NodeId) -> usize {
        self.loads.get(&node).map_or(0, |load| load.partners.len())
    }

    #[must_use]
    pub fn are_partners(&self, one: NodeId, other: NodeId) -> bool {
        self.loads.get(&one).is_some_and(|load| load.partners.contains_key(&other))
    }

    /// The members, those with the fewest replicas first.
    pub(crate) fn emptiest(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.by_replicas.iter().map(|(_, node)| *node)
    }

    /// The members with at most so many partners, those with the fewest first.
    pub(crate) fn loneliest(&self, partners_max: usize) -> impl Iterator<Item = NodeId> + '_ {
        self.by_partners.iter().take_while(move |(partners, ..)| *partners <= partners_max).map(|(_, _, node)| *node)
    }

    pub(crate) fn active_by_zone(&self) -> impl Iterator<Item = (Option<&str>, usize)> {
        self.active.iter().filter(|(_, nodes)| **nodes > 0).map(|(zone, nodes)| (zone.as_deref(), *nodes))
    }
}

impl PartialEq for ReplicaIndex {
    fn eq(&self, _: &ReplicaIndex) -> bool {
        true
    }
}

impl fmt::Debug for ReplicaIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ReplicaIndex")
    }
}

#[cfg(test)]
mod tests {
    use base::{ReplicaId, SplitMix64, Wall};
    use itertools::Itertools;

    use super::*;
    use crate::ReplicaRecord;

    fn node() -> NodeRecord {
        let member = wire::Member::default();
        let lifecycle = NodeLifecycle::Active;
        NodeRecord { member, meta_replica: ReplicaId(1), joined: Wall(0), lifecycle, successor: None }
    }

    fn partition(group: GroupId, random: &mut SplitMix64) -> PartitionRecord {
        let nodes: Vec<_> = (0..4).map(|_| NodeId(random.below(30))).unique().collect();
        let replica =
            |node| ReplicaRecord { replica: ReplicaId(1), node, voter: true, retired: random.chance(100_000) };
        PartitionRecord {
            group,
            topic: String::new(),
            partition: 0,
            born: Vec::new(),
            replicas: nodes.into_iter().map(replica).collect(),
            epoch_base: 0,
            coordinates: None,
            assignment: None,
        }
    }

    /// Nodes place replicas by their own index, so it must not depend on how their tables came to be.
    #[test]
    fn an_index_that_followed_changes_equals_one_that_counts_from_scratch() {
        let mut random = SplitMix64::new(1);
        let mut nodes = OrdMap::new();
        let mut partitions = OrdMap::new();
        let mut followed = ReplicaIndex::default();
        for round in 0..120 {
            for _ in 0..random.below(if round % 4 == 0 { 100 } else { 3 }) {
                let group = GroupId(random.below(1_500));
                let id = NodeId(random.below(30));
                match random.below(10) {
                    0 => drop(nodes.remove(&id)),
                    1 | 2 => drop(nodes.insert(id, node())),
                    3 | 4 => drop(partitions.remove(&group)),
                    _ => drop(partitions.insert(group, partition(group, &mut random))),
                }
            }
            followed.follow(&nodes, &partitions);
            let mut fresh = ReplicaIndex::default();
            fresh.follow(&nodes, &partitions);
            assert!(followed.loads.iter().eq(fresh.loads.iter()), "round {round}");
            assert!(followed.emptiest().eq(fresh.emptiest()) && followed.loneliest(99).eq(fresh.loneliest(99)));
            assert!(followed.active_by_zone().eq(fresh.active_by_zone()));
        }
    }
}
