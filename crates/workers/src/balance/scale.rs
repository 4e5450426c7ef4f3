//! Measures how much a move evens out the nodes.
//!
//! The imbalance is a sum of squares: of each node's count, bytes and traffic, and of its count in each topic, all relative to
//! their means. A move with a gain lowers that sum, so moves end and never run in a circle.

use std::collections::BTreeMap;

use base::NodeId;
use base::simulation::{Plant, planted};

/// Differences below this part of the mean count against a move.
const THRESHOLD: f64 = 0.1;
/// The means are raised to these values, because smaller amounts burden no node.
const MEANS_MIN: [f64; 3] = [1.0, 64e6, 1e6];
const TOPIC_WEIGHT: f64 = 2.0;

/// A replica, or a leadership.
#[derive(Clone, Copy)]
pub(super) struct Weight<'a> {
    pub topic: &'a str,
    pub bytes: f64,
    pub traffic: f64,
}

impl Weight<'_> {
    fn amounts(self) -> [f64; 3] {
        [1.0, self.bytes, self.traffic]
    }
}

#[derive(Default)]
pub(super) struct Scale<'a> {
    loads: BTreeMap<NodeId, [f64; 3]>,
    means: [f64; 3],
    /// Each topic's mean count, and its count on each node.
    topics: BTreeMap<&'a str, (f64, BTreeMap<NodeId, f64>)>,
}

impl<'a> Scale<'a> {
    pub fn new(nodes: usize, all: impl Iterator<Item = (Weight<'a>, NodeId)>) -> Scale<'a> {
        let mut scale = Scale::default();
        for (weight, node) in all {
            scale.add(weight, node, 1.0);
            scale.topics.entry(weight.topic).or_default().0 += 1.0 / nodes as f64;
        }
        scale.means = std::array::from_fn(|at| {
            (scale.loads.values().map(|it| it[at]).sum::<f64>() / nodes as f64).max(MEANS_MIN[at])
        });
        scale
    }

    fn add(&mut self, weight: Weight<'a>, node: NodeId, sign: f64) {
        for (load, amount) in self.loads.entry(node).or_default().iter_mut().zip(weight.amounts()) {
            *load += sign * amount;
        }
        *self.topics.entry(weight.topic).or_default().1.entry(node).or_default() += sign;
    }

    pub fn shift(&mut self, weight: Weight<'a>, from: NodeId, to: NodeId) {
        self.add(weight, from, -1.0);
        self.add(weight, to, 1.0);
    }

    /// Adds up the node's amounts, each divided by its mean.
    pub fn burden(&self, node: NodeId) -> f64 {
        self.loads.get(&node).into_iter().flatten().zip(self.means).map(|(load, mean)| load / mean).sum()
    }

    /// It is positive if the move is worth making.
    pub fn gain(&self, weight: Weight<'a>, from: NodeId, to: NodeId) -> f64 {
        let [source, target] = [from, to].map(|node| self.loads.get(&node).copied().unwrap_or_default());
        let threshold = if planted(Plant::BalanceWithoutThreshold) { 0.0 } else { THRESHOLD };
        let gains = weight.amounts().into_iter().zip(self.means).enumerate().map(|(at, (amount, mean))| {
            amount * (source[at] - target[at] - (amount * (1.0 + threshold)).max(mean * threshold)) / (mean * mean)
        });
        let Some((mean, counts)) = self.topics.get(weight.topic) else { return 0.0 };
        let [source, target] = [from, to].map(|node| counts.get(&node).copied().unwrap_or_default());
        gains.sum::<f64>() + TOPIC_WEIGHT * (source - target - 1.0) / (mean.max(1.0) * self.means[0])
    }
}
