//! Plans the moves that even out the nodes, as a pure function of the cluster's state and a survey.
//!
//! The places of replicas come from the state, in which a move counts as done from its start. A survey has only sizes and
//! rates, so an old one moves nothing back.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use base::simulation::{Plant, planted};
use base::{GroupId, NodeId};
use metadata::cluster_settings::BALANCE_RATE;
use metadata::moves::Move;
use metadata::{Metadata, PartitionRecord};

use super::rest::Rests;
use super::scale::{Scale, Weight};
use super::survey::{GroupLoad, Survey};
use crate::limits::BALANCE_PLAN_MOVES_MAX;

/// Replicas leave a disk that is fuller than this, before all other moves.
pub(super) const PRESSURE_PERCENT: u64 = 85;
/// No move fills a disk beyond this.
pub(super) const TARGET_PERCENT: u64 = 75;
const PRESSURE_GAIN: f64 = 1e3;
/// Smaller replicas do not relieve a disk.
const RELIEF_BYTES_MIN: u64 = 1 << 20;
/// New partitions keep each node in two copysets. A third one lets a new node join the existing ones.
const COPYSETS_MAX: usize = 3;
/// In a large cluster, a replica can go to a partner or to one of so many of the emptiest nodes.
const STRANGERS_MAX: usize = 8;
const PASSES_MAX: usize = 4;

struct Group<'a> {
    record: &'a PartitionRecord,
    load: GroupLoad,
    /// The planned nodes, with the leader first.
    nodes: Vec<NodeId>,
    is_movable: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Replicas,
    Leaders,
}

impl<'a> Group<'a> {
    fn weight(&self, stage: Stage) -> Weight<'a> {
        let (topic, GroupLoad { bytes, written, read, .. }) = (&self.record.topic, self.load);
        match stage {
            Stage::Replicas => Weight { topic, bytes: bytes as f64, traffic: written },
            Stage::Leaders => Weight { topic, bytes: 0.0, traffic: written + read },
        }
    }
}

struct Disk {
    total: u64,
    /// It includes what is still to arrive.
    used: u64,
    leaving: u64,
}

#[derive(Clone, Copy)]
struct Step {
    gain: f64,
    from: NodeId,
    to: NodeId,
}

struct Planner<'a> {
    state: &'a Metadata,
    rests: &'a Rests,
    rate: f64,
    groups: Vec<Group<'a>>,
    /// Only the nodes that take replicas and have answered are here.
    disks: BTreeMap<NodeId, Disk>,
    partners: BTreeMap<NodeId, BTreeSet<NodeId>>,
    emptiest: Vec<NodeId>,
    scale: Scale<'a>,
    /// The groups of all steps, in their order.
    changed: Vec<usize>,
}

/// The changes of leaders come first, because they copy nothing, and then the other moves by their gain.
pub(super) fn plan(state: &Metadata, survey: &Survey, rests: &Rests) -> Vec<(GroupId, Move)> {
    let mut planner = Planner::new(state, survey, rests);
    let replicas = planner.groups.iter().flat_map(|group| {
        let reported = || {
            survey.nodes.iter().filter(|(_, it)| it.replicas.contains_key(&group.record.group)).map(|(node, _)| *node)
        };
        let nodes = if planted(Plant::BalanceTrustsReports) { reported().collect() } else { group.nodes.clone() };
        nodes.into_iter().map(|node| (group.weight(Stage::Replicas), node))
    });
    planner.scale = Scale::new(state.nodes.len(), replicas);
    planner.improve(Stage::Replicas);
    let leaders = planner.groups.iter().filter_map(|group| Some((group.weight(Stage::Leaders), *group.nodes.first()?)));
    planner.scale = Scale::new(state.nodes.len(), leaders);
    planner.improve(Stage::Leaders);

    let mut seen = BTreeSet::new();
    let changed = planner.changed.iter().filter(|at| seen.insert(**at)).map(|at| &planner.groups[*at]);
    let moves = changed
        .map(|it| (it.record.group, Move { from: it.record.nodes(), to: it.nodes.clone(), bytes: it.load.bytes }));
    let mut moves = Vec::from_iter(moves.filter(|(_, it)| it.from != it.to));
    moves.sort_by_key(|(_, it)| it.arrivals().next().is_some());
    moves
}

impl<'a> Planner<'a> {
    fn new(state: &'a Metadata, survey: &Survey, rests: &'a Rests) -> Planner<'a> {
        let answered = survey.nodes.iter().filter(|(node, _)| state.takes_replicas(**node));
        let disks = answered.map(|(node, it)| {
            (*node, Disk { total: it.disk_used_bytes + it.disk_free_bytes, used: it.disk_used_bytes, leaving: 0 })
        });
        let mut planner = Planner {
            state,
            rests,
            rate: state.cluster_number(&BALANCE_RATE) as f64,
            groups: Vec::new(),
            disks: disks.collect(),
            partners: BTreeMap::new(),
            emptiest: Vec::new(),
            scale: Scale::default(),
            changed: Vec::new(),
        };
        for (node, bytes) in rests.departures() {
            planner.disks.entry(node).and_modify(|disk| disk.leaving += bytes);
        }
        for record in state.partitions.values() {
            let nodes = record.assignment.as_ref().map_or_else(|| record.nodes(), |it| it.nodes.clone());
            let load = survey.load(record.group);
            for node in &nodes {
                planner
                    .disks
                    .entry(*node)
                    .and_modify(|disk| disk.used += load.bytes - survey.bytes_on(*node, record.group));
            }
            planner.make_partners(&nodes);
            let is_movable = state.is_movable(record) && nodes.iter().all(|node| planner.disks.contains_key(node));
            planner.groups.push(Group { record, load, nodes, is_movable });
        }
        planner
    }

    fn make_partners(&mut self, nodes: &[NodeId]) {
        for node in nodes.iter().filter(|_| self.state.is_large()) {
            self.partners.entry(*node).or_default().extend(nodes.iter().filter(|other| *other != node));
        }
    }

    /// Takes the steps with the greatest gains. A step lowers the gains of most others, so each is computed again in its turn.
    fn improve(&mut self, stage: Stage) {
        for _ in 0..PASSES_MAX {
            let mut nodes = Vec::from_iter(self.disks.keys().copied());
            if self.state.is_large() {
                nodes.sort_by(|one, other| self.scale.burden(*one).total_cmp(&self.scale.burden(*other)));
                nodes.truncate(STRANGERS_MAX);
            }
            self.emptiest = nodes;
            // The bits of positive numbers have the order of the numbers.
            let mut queue = BinaryHeap::from_iter(
                (0..self.groups.len()).filter_map(|at| Some((self.best(at, stage)?.gain.to_bits(), at))),
            );
            if queue.is_empty() {
                return;
            }
            while let Some((expected, at)) = queue.pop() {
                if self.changed.len() >= BALANCE_PLAN_MOVES_MAX {
                    return;
                }
                let Some(step) = self.best(at, stage) else { continue };
                if step.gain >= 0.8 * f64::from_bits(expected) {
                    self.take(at, stage, step);
                }
                queue.push((step.gain.to_bits(), at));
            }
        }
    }

    fn best(&self, at: usize, stage: Stage) -> Option<Step> {
        let group = Some(&self.groups[at]).filter(|it| it.is_movable)?;
        let steps = if stage == Stage::Replicas { self.replica_steps(group) } else { self.leader_steps(group) };
        steps.into_iter().filter(|step| step.gain > 0.0).max_by(|one, other| one.gain.total_cmp(&other.gain))
    }

    /// A volume is led where its guest runs.
    fn leader_steps(&self, group: &Group<'a>) -> Vec<Step> {
        let is_free = !group.record.group.is_volume() && !self.rests.keeps_leader(group.record.group);
        let Some((&from, others)) = group.nodes.split_first().filter(|_| is_free) else { return Vec::new() };
        others
            .iter()
            .filter(|to| self.state.can_lead(**to, group.record))
            .map(|&to| Step { gain: self.scale.gain(group.weight(Stage::Leaders), from, to), from, to })
            .collect()
    }

    fn replica_steps(&self, group: &Group<'a>) -> Vec<Step> {
        let mut steps = Vec::new();
        // A throttled copy of such a busy group might never catch up.
        if self.rests.keeps_replicas(group.record.group) || group.load.written_peak > self.rate / 2.0 {
            return steps;
        }
        let GroupLoad { bytes, .. } = group.load;
        let partners = group.nodes.iter().filter_map(|node| self.partners.get(node)).flatten();
        let has_room = |node: &&NodeId| {
            self.disks.get(node).is_some_and(|disk| (disk.used + bytes) * 100 <= disk.total * TARGET_PERCENT)
                && self.state.can_take(**node, group.record)
        };
        let targets = BTreeSet::from_iter(
            self.emptiest.iter().chain(partners).filter(|node| !group.nodes.contains(node)).filter(has_room),
        );
        let home = self.state.volume_of(group.record).map(|volume| volume.node);
        for &from in group.nodes.iter().filter(|node| home != Some(**node)) {
            let disk = &self.disks[&from];
            let relieves = bytes >= RELIEF_BYTES_MIN
                && disk.used.saturating_sub(disk.leaving) * 100 > disk.total * PRESSURE_PERCENT;
            for &&to in &targets {
                let gain = self.scale.gain(group.weight(Stage::Replicas), from, to)
                    + if relieves { PRESSURE_GAIN } else { 0.0 };
                if gain > 0.0 && self.allows(&group.nodes, from, to) {
                    steps.push(Step { gain, from, to });
                }
            }
        }
        steps
    }

    /// Whether the rules of zones and copysets allow a replica's move.
    fn allows(&self, nodes: &[NodeId], from: NodeId, to: NodeId) -> bool {
        let after = Vec::from_iter(nodes.iter().map(|node| if *node == from { to } else { *node }));
        let keeps_copysets = |node: &NodeId| {
            let Some(partners) = self.partners.get(node) else { return true };
            let strangers = after.iter().filter(|other| *other != node && !partners.contains(other)).count();
            strangers == 0 || partners.len() + strangers <= COPYSETS_MAX * (nodes.len().max(3) - 1)
        };
        after.iter().all(keeps_copysets) && self.state.keeps_spread(nodes, &after)
    }

    fn take(&mut self, at: usize, stage: Stage, Step { from, to, .. }: Step) {
        let group = &mut self.groups[at];
        self.scale.shift(group.weight(stage), from, to);
        self.changed.push(at);
        if stage == Stage::Leaders {
            return group.nodes.sort_by_key(|node| *node != to);
        }
        group.nodes.iter_mut().filter(|node| **node == from).for_each(|node| *node = to);
        self.disks.entry(from).and_modify(|disk| disk.leaving += group.load.bytes);
        self.disks.entry(to).and_modify(|disk| disk.used += group.load.bytes);
        let nodes = group.nodes.clone();
        self.make_partners(&nodes);
    }
}
