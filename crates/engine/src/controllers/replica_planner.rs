//! The planner's decisions about replicas: which are made, where, and which go.

use std::collections::{BTreeMap, BTreeSet};

use base::limits::REPLICAS_BUILDING_MAX;
use base::simulation::{Mark, Plant, mark_if, planted};
use base::{ClusterVersion, GroupId, NodeId, ReplicaId};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use metadata::{
    Command, Domain, Metadata, NodeLifecycle, NodeRecord, PartitionRecord, ReplicaIndex, ReplicaPlan, ReplicaRecord,
    TopicRecord,
};

use crate::limits::REPLICAS_MOVING_MAX;

/// Partitions that one run examines. A change of the members concerns all, which would hold up the core.
const EXAMINED_MAX: usize = 1_024;
/// Nodes that one run compares, for all the replicas that it places.
const COMPARED_MAX: usize = 8_192;

#[derive(Debug, Default)]
pub(super) struct ReplicaPlanner {
    index: ReplicaIndex,
    unsettled: Unsettled,
    /// The nodes that were up for the last plan, if that was empty. Planning is skipped until they or the tables change.
    content_with: Option<BTreeSet<NodeId>>,
}

/// The partitions that may need a decision, and the tables in which they were found.
#[derive(Debug, Default)]
struct Unsettled {
    plans: BTreeMap<GroupId, ReplicaPlan>,
    /// Partitions that have not been examined since a change that can concern them.
    suspects: BTreeSet<GroupId>,
    nodes: OrdMap<NodeId, NodeRecord>,
    topics: OrdMap<String, TopicRecord>,
    partitions: OrdMap<GroupId, PartitionRecord>,
    volumes: OrdMap<String, compute::VolumeRecord>,
    conditions: OrdMap<NodeId, metadata::NodeCondition>,
}

impl Unsettled {
    /// Notes the partitions that a change of the tables can concern.
    fn follow(&mut self, tables: &Metadata) {
        let Metadata { nodes, topics, partitions, volumes, conditions, .. } = tables;
        if !self.conditions.ptr_eq(conditions) {
            let of_volumes = partitions.range(GroupId::of_volume(0)..).map(|(group, _)| group);
            self.suspects.extend(self.plans.keys().chain(of_volumes));
            self.conditions.clone_from(conditions);
        }
        if !self.volumes.ptr_eq(volumes) {
            self.suspects.extend(
                changed(&self.volumes, volumes).filter_map(|name| volumes.get(name)).flat_map(|it| it.groups()),
            );
            self.volumes.clone_from(volumes);
        }
        if self.nodes.ptr_eq(nodes) && self.topics.ptr_eq(topics) && self.partitions.ptr_eq(partitions) {
            return;
        }
        if changed(&self.nodes, nodes).next().is_some() {
            self.suspects = partitions.keys().copied().collect();
            self.plans.clear();
        } else {
            let changed_topics = changed(&self.topics, topics).filter_map(|name| topics.get(name));
            self.suspects
                .extend(changed(&self.partitions, partitions).chain(changed_topics.flat_map(|it| &it.partitions)));
        }
        self.nodes.clone_from(nodes);
        self.topics.clone_from(topics);
        self.partitions.clone_from(partitions);
    }

    /// Examines some of the suspects. Returns whether there were any.
    fn examine(&mut self, tables: &Metadata) -> bool {
        let had_suspects = !self.suspects.is_empty();
        for group in std::iter::from_fn(|| self.suspects.pop_first()).take(EXAMINED_MAX) {
            match tables.partitions.get(&group).filter(|partition| !is_plainly_complete(tables, partition)) {
                Some(partition) => self.plans.insert(group, tables.replica_plan(partition)),
                None => self.plans.remove(&group),
            };
        }
        had_suspects
    }
}

fn changed<'a, K: Ord, V: PartialEq>(old: &'a OrdMap<K, V>, new: &'a OrdMap<K, V>) -> impl Iterator<Item = &'a K> {
    old.diff(new).map(|(DiffItem::Add(key, _) | DiffItem::Remove(key, _) | DiffItem::Update { new: (key, _), .. })| key)
}

impl ReplicaPlanner {
    /// Whether it needs further runs before it can decide.
    pub fn is_examining(&self) -> bool {
        !self.unsettled.suspects.is_empty()
    }

    /// `up` are the members that this node hears, and itself.
    pub fn plan(&mut self, tables: &Metadata, up: BTreeSet<NodeId>, retirements_max: usize) -> Vec<Command> {
        self.unsettled.follow(tables);
        let is_unchanged = !self.unsettled.examine(tables) && self.content_with.as_ref() == Some(&up);
        // The bound on replicas that are being built holds only if all of them are known.
        if is_unchanged || self.is_examining() {
            return Vec::new();
        }
        self.index.follow(&tables.nodes, &tables.partitions);
        let plans: Vec<_> =
            self.unsettled.plans.iter().map(|(group, plan)| (&tables.partitions[group], plan)).collect();
        // Replicas that their partitions can do without: on nodes that go or are lost, or too many.
        let spare = plans.iter().flat_map(|(partition, plan)| {
            let spare = plan.spare.iter().filter(|replica| goes_unseen(tables, partition, **replica));
            spare.map(|replica| Command::RetireReplica { group: partition.group, replica: *replica })
        });
        let mut commands: Vec<_> = spare.take(retirements_max).collect();
        commands.extend(Additions::new(tables, &self.index, &up).plan(&plans));
        self.content_with = commands.is_empty().then_some(up);
        commands
    }
}

/// A worker retires the other replicas of volumes, after it has looked at their images.
fn goes_unseen(tables: &Metadata, partition: &PartitionRecord, replica: ReplicaId) -> bool {
    let node = partition.replicas.iter().find(|it| it.replica == replica).and_then(|it| tables.nodes.get(&it.node));
    !partition.group.is_volume()
        || tables.cluster_version < ClusterVersion::V6
        || node.is_none_or(|node| node.lifecycle == NodeLifecycle::Removing)
}

/// Whether a partition has just the replicas that it should, each in a failure domain of its own. Nearly all do.
fn is_plainly_complete(tables: &Metadata, partition: &PartitionRecord) -> bool {
    let mut domains = Vec::with_capacity(partition.replicas.len());
    for replica in &partition.replicas {
        let node = tables.nodes.get(&replica.node).filter(|node| node.lifecycle.holds_replicas());
        match node.filter(|node| replica.voter && !replica.retired && !domains.contains(&node.domain())) {
            Some(node) => domains.push(node.domain()),
            None => return false,
        }
    }
    // A volume's replicas also leave a node that drains, or is full.
    let is_well = |it: &ReplicaRecord| tables.takes_replicas(it.node) && !tables.is_ailing(partition.group, it.node);
    let stays = !partition.group.is_volume() || partition.replicas.iter().all(is_well);
    stays && partition.assignment.is_none() && domains.len() == tables.replica_target(partition)
}

/// The replicas that one plan adds.
struct Additions<'a> {
    tables: &'a Metadata,
    index: &'a ReplicaIndex,
    up: &'a BTreeSet<NodeId>,
    /// The replicas on each node that can get one.
    load: BTreeMap<NodeId, usize>,
    /// The failure domains of those nodes.
    domains: BTreeSet<Domain<'a>>,
    /// The pairs of nodes that this plan makes partners, in both orders.
    new_partners: BTreeSet<(NodeId, NodeId)>,
}

impl<'a> Additions<'a> {
    fn new(tables: &'a Metadata, index: &'a ReplicaIndex, up: &'a BTreeSet<NodeId>) -> Self {
        let takers = up.iter().copied().filter(|node| tables.takes_replicas(*node));
        let load: BTreeMap<_, _> = takers.map(|node| (node, index.replicas(node))).collect();
        let domains = load.keys().map(|node| tables.domain_of(*node)).collect();
        Additions { tables, index, up, load, domains, new_partners: BTreeSet::new() }
    }

    /// Partitions below their target get one replica at a time each, and not more at once than the cluster makes in its
    /// spare time. What is complete and would be spread better with another one gets that, and then loses one.
    fn plan(mut self, plans: &[(&PartitionRecord, &ReplicaPlan)]) -> Vec<Command> {
        // Without a majority no replica can be built, so such partitions must not take the room of the others.
        let mut plans: Vec<_> = plans.iter().filter(|(partition, _)| self.has_majority(partition)).collect();
        plans.sort_by_key(|(partition, _)| self.origin_of(partition).is_some());
        // Learners may vote only once their partition has all its replicas. So one that has begun has room reserved for the
        // rest: otherwise learners that wait for others could take all of it, for good.
        let begun = plans.iter().map(|(partition, plan)| (self.learners(partition), plan.missing));
        let mut building: usize =
            begun.filter(|(learners, _)| *learners > 0).map(|(learners, missing)| learners + missing).sum();
        let mut commands = Vec::new();
        for (partition, plan) in plans {
            if commands.len() * self.load.len() >= COMPARED_MAX {
                break;
            }
            // A snapshot follows its volume, whose new replica the next plan will know.
            let origin = self.origin_of(partition).map(|volume| volume.group);
            if origin.is_some()
                && commands.iter().any(|it| matches!(it, Command::AddReplica { group, .. } if Some(*group) == origin))
            {
                continue;
            }
            let begins = self.learners(partition) == 0;
            if begins
                && building >= if self.only_moves(partition) { REPLICAS_MOVING_MAX } else { REPLICAS_BUILDING_MAX }
            {
                continue;
            }
            if let Some(node) = self.place(partition, plan.missing == 0) {
                building += if begins { plan.missing.max(1) } else { 0 };
                *self.load.entry(node).or_default() += 1;
                let strangers: Vec<NodeId> = self.strangers(&self.holders(partition), node).collect();
                self.new_partners.extend(strangers.into_iter().flat_map(|other| [(node, other), (other, node)]));
                commands.push(Command::AddReplica { group: partition.group, node });
            }
        }
        commands
    }

    /// The group of the volume whose snapshot this is.
    fn origin_of(&self, partition: &PartitionRecord) -> Option<&'a PartitionRecord> {
        let volume = self.tables.volume_of(partition)?;
        let is_snapshot = volume.snapshots.iter().any(|snapshot| snapshot.group == Some(partition.group));
        self.tables.partitions.get(&volume.group().filter(|_| is_snapshot)?)
    }

    fn has_majority(&self, partition: &PartitionRecord) -> bool {
        let voters = partition.replicas.iter().filter(|replica| replica.voter);
        2 * voters.clone().filter(|replica| self.up.contains(&replica.node)).count() > voters.count()
    }

    fn learners(&self, partition: &PartitionRecord) -> usize {
        partition.replicas.iter().filter(|r| !r.voter && !r.retired && self.load.contains_key(&r.node)).count()
    }

    fn is_sound(&self, replica: &ReplicaRecord) -> bool {
        !replica.retired && self.tables.nodes.get(&replica.node).is_some_and(|node| node.lifecycle.holds_replicas())
    }

    /// A reassigned partition that has lost a replica while it waited for its turn is a repair.
    fn only_moves(&self, partition: &PartitionRecord) -> bool {
        (partition.reassignment().is_some() || partition.balancing().is_some())
            && partition.replicas.iter().all(|replica| self.is_sound(replica))
    }

    /// The nodes that have a sound replica of the partition.
    fn holders(&self, partition: &PartitionRecord) -> Vec<NodeId> {
        partition.replicas.iter().filter(|replica| self.is_sound(replica)).map(|replica| replica.node).collect()
    }

    /// The holders that would get `node` as a new partner.
    fn strangers(&self, holders: &[NodeId], node: NodeId) -> impl Iterator<Item = NodeId> {
        let is_stranger = move |other: &NodeId| {
            !self.index.are_partners(*other, node) && !self.new_partners.contains(&(*other, node))
        };
        holders.iter().copied().filter(is_stranger)
    }

    /// Where the partition's next replica is made, if it is to get one: on a successor; on a fit node; in the failure domain with the fewest
    /// of the partition's; for a snapshot beside its volume; in a large cluster where that makes the fewest new partners; on the node with the fewest replicas.
    fn place(&self, partition: &PartitionRecord, is_complete: bool) -> Option<NodeId> {
        let tables = self.tables;
        // Every node is compared with the holders, so they are looked up only once.
        let holders = self.holders(partition);
        let domains: Vec<_> = holders.iter().map(|node| tables.domain_of(*node)).collect();
        let crowd = |domain: Domain<'_>| domains.iter().filter(|other| **other == domain).count();
        if is_complete {
            let most = partition.replicas.iter().map(|r| crowd(tables.domain_of(r.node))).max().unwrap_or(0);
            if most < 2 || self.domains.iter().all(|domain| most < crowd(*domain) + 2) {
                return None;
            }
        }
        let need = tables.need_of(partition);
        // A volume's replica on an unfit node would never be complete. A partition's is better than none.
        let can_work = |node| !partition.group.is_volume() || tables.unfitness(node, need).is_none();
        let is_free =
            |node| partition.replica_on(node).is_none() && tables.assignment_allows(partition, node) && can_work(node);
        let fits = |node: NodeId| if is_complete { tables.spreads_better_on(partition, node) } else { is_free(node) };
        let replaced = partition.replicas.iter().filter_map(|r| tables.nodes.get(&r.node)?.successor);
        let successors: Vec<NodeId> = replaced.filter(|_| !planted(Plant::SuccessorsIgnored)).collect();
        let is_large = tables.is_large();
        let beside = self.origin_of(partition).map(|volume| self.holders(volume)).unwrap_or_default();
        let rank = |(node, count): &(&NodeId, &usize)| {
            let scatter = is_large.then(|| self.scatter(&holders, **node));
            (
                !successors.contains(node),
                tables.unfitness(**node, need),
                crowd(tables.domain_of(**node)),
                !beside.contains(node),
                tables.shortfall_mib(**node, partition),
                scatter,
                **count,
                **node,
            )
        };
        let best = self.load.iter().filter(|(node, _)| fits(**node)).min_by_key(rank).map(|(node, _)| *node);
        mark_if(Mark::ReplicaSpread, || is_complete && best.is_some());
        mark_if(Mark::ReplicaForSuccessor, || best.is_some_and(|node| successors.contains(&node)));
        best
    }

    /// Nothing if the node is in the partition's copyset already, and otherwise how many partners it would have.
    fn scatter(&self, holders: &[NodeId], node: NodeId) -> usize {
        let strangers = self.strangers(holders, node).count();
        if strangers == 0 {
            return 0;
        }
        let new = self.new_partners.range((node, NodeId(0))..=(node, NodeId(u64::MAX))).count();
        self.index.partner_count(node) + new + strangers
    }
}
