//! Where the replicas of a new partition go.
//!
//! A small cluster takes the emptiest nodes. A large one keeps each node in two *copysets*, fixed sets of nodes that hold
//! partitions together. A node then has few partners to keep in touch with, and few pairs of failures stop any partition.
//! Copysets are not stored: they are the sets of nodes that already share partitions.

use std::collections::BTreeMap;

use base::{ClusterVersion, GroupId, Mesh, NodeId};
use itertools::Itertools;

use crate::domains::spread;
use crate::{Metadata, Need, NodeLifecycle, ReplicaIndex, Unfit};

/// With one copyset, a repair could read from too few nodes, and load could not be evened out.
const COPYSETS_PER_NODE: usize = 2;

impl Metadata {
    /// Whether the cluster is too large for a full mesh, and all its nodes know how to do without.
    #[must_use]
    pub fn is_large(&self) -> bool {
        self.cluster_version >= ClusterVersion::V5 && Mesh::of(self.nodes.len()) == Mesh::Sparse
    }

    /// The nodes of a new partition, spread over the failure domains, with the preferred leader first. Silent nodes get no
    /// replica, or the group might never have a majority: it gets its other replicas when there is somebody to have them.
    pub(crate) fn place_partition(
        &mut self,
        count: usize,
        group: GroupId,
        silent: &[NodeId],
        need: Need,
    ) -> Vec<NodeId> {
        self.replica_index.follow(&self.nodes, &self.partitions);
        let index = &self.replica_index;
        let unfit = self.conditions.keys().filter(|node| self.unfitness(**node, need) > Some(Unfit::Tight));
        let avoided = Vec::from_iter(silent.iter().chain(unfit).copied());
        let copysets = self.is_large().then(|| Copysets::new(self, count, &avoided));
        let mut nodes = copysets.and_then(|it| it.choose()).unwrap_or_else(|| self.emptiest_nodes(count, silent, need));
        // Whoever leads least comes first; ties rotate with the group.
        nodes.sort_unstable_by_key(|node| {
            (
                !self.takes_replicas(*node),
                !self.can_serve(*node, need),
                index.first_places(*node),
                (node.0 + group.0) % 64,
                *node,
            )
        });
        nodes
    }

    /// The nodes with the fewest replicas. Unfit ones are taken only where there are no others.
    fn emptiest_nodes(&self, count: usize, silent: &[NodeId], need: Need) -> Vec<NodeId> {
        let staying = || self.staying().map(|node| node.member.node);
        let mut nodes: Vec<NodeId> = staying().filter(|node| !silent.contains(node)).collect();
        if nodes.is_empty() {
            nodes.extend(staying());
        }
        let index = &self.replica_index;
        nodes.sort_by_cached_key(|node| {
            (self.unfitness(*node, need), index.replicas(*node), index.first_places(*node), *node)
        });
        // A sparse volume may never need its size, so zones count for more than that.
        let worst =
            nodes.iter().take(count).filter_map(|node| self.unfitness(*node, need)).fold(Unfit::Tight, Ord::max);
        nodes.retain(|node| self.unfitness(*node, need) <= Some(worst));
        let candidates: Vec<_> = nodes.iter().map(|node| (*node, self.domain_of(*node))).collect();
        spread(&candidates, count)
    }
}

/// The choice of a copyset for one partition.
struct Copysets<'a> {
    tables: &'a Metadata,
    index: &'a ReplicaIndex,
    silent: &'a [NodeId],
    /// How many replicas the partition gets.
    count: usize,
    /// How many nodes of each zone can get one. Those without a zone count under `None`.
    eligible: BTreeMap<Option<&'a str>, usize>,
}

impl<'a> Copysets<'a> {
    fn new(tables: &'a Metadata, count: usize, silent: &'a [NodeId]) -> Self {
        let index = &tables.replica_index;
        let mut eligible: BTreeMap<_, _> = index.active_by_zone().collect();
        let silent_records = silent.iter().sorted().dedup().filter_map(|node| tables.nodes.get(node));
        for record in silent_records.filter(|record| record.lifecycle == NodeLifecycle::Active) {
            eligible.entry(record.zone()).and_modify(|nodes| *nodes -= 1);
        }
        Copysets { tables, index, silent, count, eligible }
    }

    /// A copyset of the emptiest node: a new one if there are nodes with room for more partners, and otherwise an old one.
    fn choose(&self) -> Option<Vec<NodeId>> {
        let emptiest =
            self.index.emptiest().find(|node| self.tables.takes_replicas(*node) && !self.silent.contains(node))?;
        let partners_max = (COPYSETS_PER_NODE - 1) * self.count.saturating_sub(1);
        let new =
            (self.index.partner_count(emptiest) <= partners_max).then(|| self.new_copyset(emptiest, partners_max));
        new.flatten().or_else(|| self.emptiest_copyset(emptiest)).or_else(|| self.new_copyset(emptiest, usize::MAX))
    }

    /// Tells whether no other zone would spread the nodes chosen so far better. A node without a zone always fits.
    fn fitting_zones(&self, chosen: &[NodeId]) -> impl Fn(Option<&str>) -> bool {
        let zones: Vec<Option<&str>> = chosen.iter().map(|node| self.tables.nodes.get(node)?.zone()).collect();
        let taken = move |zone: Option<&str>| zones.iter().filter(|it| **it == zone).count();
        let open = self.eligible.iter().filter(|(zone, nodes)| taken(**zone) < **nodes);
        let least_crowd = open.map(|(zone, _)| zone.map_or(0, |_| taken(*zone))).min().unwrap_or(0);
        move |zone| zone.is_none() || taken(zone) <= least_crowd
    }

    fn is_free(&self, node: NodeId, chosen: &[NodeId]) -> bool {
        !chosen.contains(&node) && !self.silent.contains(&node)
    }

    /// Tells whether a node can join those chosen so far.
    fn fits(&self, chosen: &[NodeId]) -> impl Fn(&NodeId) -> bool {
        let zone_fits = self.fitting_zones(chosen);
        move |node| {
            let record = self.tables.nodes.get(node).filter(|record| record.lifecycle == NodeLifecycle::Active);
            record.is_some_and(|record| zone_fits(record.zone())) && self.is_free(*node, chosen)
        }
    }

    /// Adds the nodes with the fewest partners, and where it can only strangers to each other.
    fn new_copyset(&self, first: NodeId, partners_max: usize) -> Option<Vec<NodeId>> {
        self.complete(vec![first], |chosen| {
            let lonely = self.index.loneliest(partners_max, self.fitting_zones(chosen));
            let mut fitting = lonely.filter(|node| self.is_free(*node, chosen)).peekable();
            let loneliest = *fitting.peek()?;
            fitting.find(|node| !chosen.iter().any(|it| self.index.are_partners(*it, *node))).or(Some(loneliest))
        })
    }

    /// Of the sets around `first` in which all nodes are partners, the one with the fewest replicas.
    fn emptiest_copyset(&self, first: NodeId) -> Option<Vec<NodeId>> {
        let next = |chosen: &[NodeId]| {
            let knows_all = |node: &NodeId| chosen[1..].iter().all(|it| self.index.are_partners(*it, *node));
            let candidates = self.index.partners(first).filter(knows_all).filter(self.fits(chosen));
            candidates.min_by_key(|node| self.index.replicas(*node))
        };
        let alone = [first];
        let seconds = self.index.partners(first).filter(|_| self.count > 1).filter(self.fits(&alone));
        let sets = seconds.filter_map(|second| self.complete(vec![first, second], next));
        sets.min_by_key(|nodes| nodes.iter().map(|node| self.index.replicas(*node)).sum::<usize>())
    }

    fn complete(&self, mut chosen: Vec<NodeId>, next: impl Fn(&[NodeId]) -> Option<NodeId>) -> Option<Vec<NodeId>> {
        while chosen.len() < self.count {
            chosen.push(next(&chosen)?);
        }
        Some(chosen)
    }
}

#[cfg(test)]
mod tests {
    use base::{ClusterId, ReplicaId, TopicId, VersionRange, Wall};
    use wire::Member;

    use super::*;
    use crate::{Command, CommandEnvelope, CommandResult, NodeRecord, ZONE_LABEL};

    /// A cluster whose nodes take turns with these zones.
    fn cluster(nodes: u64, zones: &str) -> Metadata {
        let founder = Member { versions: VersionRange::BINARY, ..Member::default() };
        let mut tables = Metadata::bootstrap(ClusterId([1; 16]), founder, Wall(0));
        add_nodes(&mut tables, 1..=nodes, zones);
        tables
    }

    fn add_nodes(tables: &mut Metadata, ids: impl Iterator<Item = u64>, zones: &str) {
        let first = tables.nodes[&NodeId(1)].clone();
        let mut zones = zones.chars().cycle();
        for id in ids {
            let labels = zones.next().map(|zone| (ZONE_LABEL.to_owned(), zone.to_string())).into_iter().collect();
            let member = Member { node: NodeId(id), labels, ..first.member.clone() };
            tables.nodes.insert(NodeId(id), NodeRecord { member, meta_replica: ReplicaId(id), ..first.clone() });
        }
    }

    /// Returns the nodes of each new partition.
    fn create(tables: &mut Metadata, partitions: u32, factor: u16, silent: &[u64]) -> Vec<Vec<NodeId>> {
        let name = format!("t{}", tables.applied);
        let topic_id = TopicId([2; 16]);
        let index = tables.applied + 1;
        let command =
            Command::CreateTopic { name, topic_id, partitions, replication_factor: Some(factor), config: vec![] };
        let silent = silent.iter().copied().map(NodeId).collect();
        let result = tables.apply(index, &CommandEnvelope { silent, ..CommandEnvelope::new(None, Wall(0), command) });
        let CommandResult::TopicCreated { groups, .. } = result else { panic!("{result:?}") };
        groups.iter().map(|group| tables.partitions[group].replicas.iter().map(|it| it.node).collect()).collect()
    }

    /// The least and the most over all nodes.
    fn range(tables: &Metadata, of: impl Fn(&ReplicaIndex, NodeId) -> usize) -> (usize, usize) {
        let mut index = ReplicaIndex::default();
        index.follow(&tables.nodes, &tables.partitions);
        tables.nodes.keys().map(|node| of(&index, *node)).minmax().into_option().expect("there are nodes")
    }

    #[test]
    fn nodes_have_few_partners_and_about_equal_shares() {
        for (nodes, zones) in [(10, ""), (31, ""), (100, ""), (30, "abc"), (100, "abcd"), (20, "ab")] {
            let mut tables = cluster(nodes, zones);
            let sets = create(&mut tables, 10 * nodes as u32, 3, &[]);
            let case = format!("{nodes} nodes in zones {zones:?}");
            let ((_, partners), replicas) =
                (range(&tables, ReplicaIndex::partner_count), range(&tables, ReplicaIndex::replicas));
            assert!(partners <= 6, "{case}: {partners} partners");
            assert!(replicas.0 >= 22 && replicas.1 <= 45, "{case}: {replicas:?} replicas");
            let firsts = range(&tables, ReplicaIndex::first_places);
            assert!(firsts.0 >= 7 && firsts.1 <= 13, "{case}: {firsts:?} first places");
            let domains = if zones.is_empty() { 3 } else { zones.len().min(3) };
            for set in sets {
                assert_eq!(set.iter().unique().count(), 3, "{case}");
                assert_eq!(set.iter().map(|node| tables.domain_of(*node)).sorted().dedup().count(), domains, "{case}");
            }
        }
    }

    #[test]
    fn other_factors_and_silent_nodes_are_respected() {
        let mut tables = cluster(20, "");
        create(&mut tables, 100, 3, &[]);
        for factor in [1, 2, 3, 5, 17] {
            for set in create(&mut tables, 20, factor, &[4, 5, 6]) {
                assert_eq!(set.iter().unique().count(), usize::from(factor));
                assert!(set.iter().all(|node| !(4..=6).contains(&node.0)), "{set:?}");
            }
        }
        assert_eq!(create(&mut tables, 1, 20, &[4, 5, 6])[0].len(), 17, "the others follow when they are heard");
    }

    #[test]
    fn nodes_that_join_one_by_one_get_their_share_without_many_new_partners() {
        let mut tables = cluster(12, "");
        for id in 13..=40 {
            create(&mut tables, 10, 3, &[]);
            add_nodes(&mut tables, id..=id, "");
        }
        create(&mut tables, 100, 3, &[]);
        assert!(range(&tables, ReplicaIndex::partner_count).1 <= 8);
        assert!(range(&tables, ReplicaIndex::replicas).0 >= 15);
    }

    #[test]
    fn a_node_that_read_a_checkpoint_places_like_one_that_applied_everything() {
        let mut applied = cluster(30, "abc");
        create(&mut applied, 77, 3, &[]);
        let mut restored = Metadata::decode(&applied.encode()).expect("it was just encoded");
        assert_eq!(create(&mut applied, 200, 3, &[7]), create(&mut restored, 200, 3, &[7]));
    }

    #[test]
    fn released_versions_keep_their_placement() {
        let mut tables = cluster(30, "");
        tables.cluster_version = ClusterVersion::V4;
        create(&mut tables, 300, 3, &[]);
        assert!(range(&tables, ReplicaIndex::partner_count).1 > 6);
    }
}
