//! Decides when the planned moves begin, and which of those in progress are given up.

use std::collections::BTreeMap;

use base::{GroupId, Millis, Mono, NodeId};
use metadata::cluster_settings::BALANCE_RATE;
use metadata::moves::Move;
use metadata::{Metadata, PartitionRecord};
use ports::{BalanceReport, NodeShare, disk_percent, node_name};

use super::plan::{PRESSURE_PERCENT, TARGET_PERCENT, plan};
use super::rest::Rests;
use super::survey::{NodeCounters, Survey};
use crate::limits::BALANCE_MOVES_MAX;

/// A node takes part once it has answered for so many intervals.
const STEADY_INTERVALS: u64 = 2;
const REST_INTERVALS: u64 = 30;
/// Several moves share a node's rate while they need no more seconds than this together.
const SHARED_SECONDS_MAX: f64 = 10.0;

#[derive(Clone, Default)]
pub(super) struct Schedule {
    interval: Millis,
    survey: Survey,
    rests: Rests,
    steady_from: BTreeMap<NodeId, Mono>,
    newest_node: Option<NodeId>,
    pub planned: Vec<(GroupId, Move)>,
    pub planned_at: Option<Mono>,
}

fn moving(state: &Metadata) -> impl Iterator<Item = (&PartitionRecord, &Move)> {
    state.partitions.values().filter_map(|it| Some((it, &it.balancing()?.0)))
}

impl Schedule {
    pub fn new(interval: Millis) -> Schedule {
        Schedule { interval, ..Schedule::default() }
    }

    fn after(&self, intervals: u64, now: Mono) -> Mono {
        now.plus(Millis(intervals * self.interval.0))
    }

    pub fn replan(&mut self, state: &Metadata, counters: BTreeMap<NodeId, NodeCounters>, now: Mono) {
        let steady_from =
            |node: &NodeId| self.steady_from.get(node).copied().unwrap_or(self.after(STEADY_INTERVALS, now));
        self.steady_from = counters.keys().map(|node| (*node, steady_from(node))).collect();
        // A new node must not wait for groups that have just moved.
        if counters.keys().max() > self.newest_node.as_ref() {
            (self.newest_node, self.rests) = (counters.keys().max().copied(), Rests::default());
        }
        self.rests.expire(now);
        moving(state).for_each(|(partition, begun)| self.on_begun(partition.group, begun, now));
        self.survey.update(counters, now, self.interval);
        self.planned = plan(state, &self.survey, &self.rests);
        self.planned_at = Some(now);
    }

    pub fn on_begun(&mut self, group: GroupId, begun: &Move, now: Mono) {
        self.rests.note(group, begun, self.after(REST_INTERVALS, now));
    }

    fn percent_on(&self, node: NodeId) -> Option<u64> {
        self.survey.nodes.get(&node).map(|it| disk_percent(it.disk_used_bytes, it.disk_free_bytes))
    }

    /// The moves that are given up. Those with a node that is lost end by themselves, and a restart only delays them.
    pub fn take_abandoned(&mut self, state: &Metadata) -> Vec<GroupId> {
        let rate = state.cluster_number(&BALANCE_RATE) as f64;
        let is_outrun = |group| self.survey.load(group).written > 0.75 * rate;
        let is_unwanted = |begun: &Move| {
            !state.balances() || begun.arrivals().any(|node| self.percent_on(node) > Some(PRESSURE_PERCENT))
        };
        let groups = Vec::from_iter(
            moving(state)
                .filter(|(it, begun)| is_unwanted(begun) || is_outrun(it.group))
                .map(|(partition, _)| partition.group),
        );
        groups.iter().for_each(|group| self.rests.forget(*group));
        groups
    }

    /// A group that gets a replica for another reason.
    fn repair<'a>(&self, state: &'a Metadata) -> Option<&'a PartitionRecord> {
        let is_built =
            |it: &metadata::ReplicaRecord| !it.voter && !it.retired && self.survey.nodes.contains_key(&it.node);
        state.partitions.values().find(|it| it.balancing().is_none() && it.replicas.iter().any(is_built))
    }

    /// The planned moves that begin now.
    pub fn take_due(&mut self, state: &Metadata, now: Mono) -> Vec<(GroupId, Move)> {
        if self.planned.is_empty() || !state.balances() || self.repair(state).is_some() {
            return Vec::new();
        }
        let rate = state.cluster_number(&BALANCE_RATE) as f64;
        // These are the parts of each node's rate that are taken, for sending and for receiving.
        let mut shares = BTreeMap::<(NodeId, bool), f64>::new();
        let mut claim = |group: GroupId, wanted: &Move, has_begun: bool| {
            let share = (wanted.bytes as f64 / SHARED_SECONDS_MAX + 2.0 * self.survey.load(group).written_peak) / rate;
            // A volume takes the whole rate for itself.
            let share = if group.is_volume() { 2.0 } else { share };
            let ends = || wanted.arrivals().flat_map(|node| [(wanted.from[0], true), (node, false)]);
            let fits = has_begun || ends().all(|end| shares.get(&end).is_none_or(|taken| taken + share <= 1.0));
            ends().filter(|_| fits).for_each(|end| *shares.entry(end).or_default() += share);
            fits
        };
        let room =
            BALANCE_MOVES_MAX.saturating_sub(moving(state).filter(|(it, begun)| claim(it.group, begun, true)).count());
        let is_steady = |node| self.steady_from.get(node).is_some_and(|from| *from <= now);
        let due = self
            .planned
            .iter()
            .filter(|(_, it)| it.from.iter().chain(&it.to).all(is_steady))
            .filter(|(group, it)| claim(*group, it, false));
        let due = Vec::from_iter(due.take(room).cloned());
        self.planned.retain(|(group, _)| due.iter().all(|(begins, _)| begins != group));
        due
    }

    pub fn report(&self, state: &Metadata, now: Mono) -> BalanceReport {
        let mut nodes = BTreeMap::from_iter(
            state
                .nodes
                .keys()
                .map(|node| (*node, NodeShare { disk_percent: self.percent_on(*node), ..NodeShare::default() })),
        );
        for partition in state.partitions.values() {
            let load = self.survey.load(partition.group);
            for (place, replica) in partition.replicas.iter().filter(|it| it.voter && !it.retired).enumerate() {
                let share = nodes.entry(replica.node).or_default();
                share.replicas += 1;
                share.leaders += u64::from(place == 0);
                share.bytes += load.bytes;
                share.traffic += (load.written + if place == 0 { load.read } else { 0.0 }) as u64;
            }
        }
        let arrived =
            |group, begun: &Move| begun.arrivals().map(|node| self.survey.bytes_on(node, group).min(begun.bytes)).sum();
        let moving = moving(state).map(|(it, begun)| (it.group, begun.clone(), arrived(it.group, begun))).collect();
        let mut obstacles =
            Vec::from_iter(nodes.keys().filter_map(|node| {
                Some(format!("{} {}", node_name(state, *node), self.obstacle_on(state, *node, now)?))
            }));
        obstacles.extend(
            self.repair(state).map(|it| format!("moves wait for the repair or reassignment of {}", it.title())),
        );
        BalanceReport { nodes, moving, planned: self.planned.clone(), obstacles }
    }

    fn obstacle_on(&self, state: &Metadata, node: NodeId, now: Mono) -> Option<String> {
        Some(match self.percent_on(node) {
            _ if !state.takes_replicas(node) => {
                format!("is {}, so its groups are not balanced", state.nodes.get(&node)?.lifecycle.as_str())
            }
            None => "does not answer, so its groups are not balanced".to_owned(),
            Some(percent) if percent >= TARGET_PERCENT => {
                format!("gets no replicas, because its disk is {percent}% full")
            }
            Some(_) => {
                let from = self
                    .steady_from
                    .get(&node)
                    .filter(|from| now < **from && state.balances() && !self.planned.is_empty())?;
                format!("is watched for another {} s before it takes part", from.since(now).0.div_ceil(1_000))
            }
        })
    }
}
