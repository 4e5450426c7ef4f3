//! How many replicas each node has, and with which other nodes it shares partitions.
//!
//! Counting that anew would make every new partition cost as much as all existing ones. The index remembers the tables that
//! it has counted, and visits only the rows that differ. It is derived from the tables, and is neither stored nor compared.

use std::collections::BTreeMap;
use std::fmt;

use base::{GroupId, NodeId};
use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet};
use itertools::Itertools;

use crate::{NodeLifecycle, NodeRecord, PartitionRecord};

/// The replicas of one node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Load {
    pub replicas: usize,
    /// The replicas that come first in their partitions, and so ought to lead.
    pub first: usize,
    /// How many partitions it shares with each other node. Retired replicas do not count.
    pub partners: OrdMap<NodeId, usize>,
    /// `None` unless the node is an active member.
    active_in: Option<Zone>,
}

/// As much of a replica as the index counts.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    node: NodeId,
    retired: bool,
}

/// `None` stands for all nodes without a zone.
type Zone = Option<String>;

/// See the module.
#[derive(Clone, Default)]
pub struct ReplicaIndex {
    counted_nodes: OrdMap<NodeId, NodeRecord>,
    counted_partitions: OrdMap<GroupId, PartitionRecord>,
    loads: OrdMap<NodeId, Load>,
    /// The members as (replicas, node).
    by_replicas: OrdSet<(usize, NodeId)>,
    /// The active members of each zone as (partners, replicas, node).
    by_partners: OrdMap<Zone, OrdSet<(usize, usize, NodeId)>>,
}

impl ReplicaIndex {
    /// Brings the index up to date with these tables.
    pub fn follow(&mut self, nodes: &OrdMap<NodeId, NodeRecord>, partitions: &OrdMap<GroupId, PartitionRecord>) {
        let nodes_before = std::mem::replace(&mut self.counted_nodes, nodes.clone());
        for change in nodes_before.diff(nodes) {
            let (DiffItem::Add(node, _) | DiffItem::Remove(node, _) | DiffItem::Update { new: (node, _), .. }) = change;
            let active = nodes.get(node).filter(|record| record.lifecycle == NodeLifecycle::Active);
            self.change(*node, |load| load.active_in = active.map(|record| record.zone().map(str::to_owned)));
        }
        let partitions_before = std::mem::replace(&mut self.counted_partitions, partitions.clone());
        // Thousands of partitions have the same few layouts, so a new index counts each layout once.
        let mut steps: BTreeMap<Vec<Place>, isize> = BTreeMap::new();
        let mut note = |partition: &PartitionRecord, step| {
            let layout = partition.replicas.iter().map(|it| Place { node: it.node, retired: it.retired });
            *steps.entry(layout.collect()).or_default() += step;
        };
        for change in partitions_before.diff(partitions) {
            match change {
                DiffItem::Add(_, new) => note(new, 1),
                DiffItem::Remove(_, old) => note(old, -1),
                DiffItem::Update { old: (_, old), new: (_, new) } => {
                    note(old, -1);
                    note(new, 1);
                }
            }
        }
        for (layout, step) in steps.into_iter().filter(|(_, step)| *step != 0) {
            self.count(&layout, step);
        }
    }

    fn count(&mut self, layout: &[Place], step: isize) {
        let add = |count: &mut usize| *count = count.checked_add_signed(step).expect("it was counted before");
        for (place, replica) in layout.iter().enumerate() {
            let others = layout.iter().filter(|it| !it.retired && !replica.retired && it.node != replica.node);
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
        if let Some(members) = load.active_in.as_ref().and_then(|zone| self.by_partners.get_mut(zone)) {
            members.remove(&(load.partners.len(), load.replicas, node));
        }
        edit(load);
        if let Some(zone) = &load.active_in {
            self.by_partners.entry(zone.clone()).or_default().insert((load.partners.len(), load.replicas, node));
        }
        if self.counted_nodes.contains_key(&node) {
            self.by_replicas.insert((load.replicas, node));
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

    /// The active members of some zones that have at most so many partners, those with the fewest first.
    pub(crate) fn loneliest(
        &self,
        partners_max: usize,
        is_wanted: impl Fn(Option<&str>) -> bool,
    ) -> impl Iterator<Item = NodeId> {
        let zones = self.by_partners.iter().filter(move |(zone, _)| is_wanted(zone.as_deref()));
        let members = zones.map(|(_, members)| members).kmerge();
        members.take_while(move |(partners, ..)| *partners <= partners_max).map(|(_, _, node)| *node)
    }

    pub(crate) fn active_by_zone(&self) -> impl Iterator<Item = (Option<&str>, usize)> {
        let zones = self.by_partners.iter().filter(|(_, members)| !members.is_empty());
        zones.map(|(zone, members)| (zone.as_deref(), members.len()))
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
            revival: None,
            resumes_at: None,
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
            assert!(
                followed.emptiest().eq(fresh.emptiest())
                    && followed.loneliest(99, |_| true).eq(fresh.loneliest(99, |_| true))
            );
            assert!(followed.active_by_zone().eq(fresh.active_by_zone()));
        }
    }
}
