//! Checks the balancer's moves.

use base::NodeId;
use metadata::{Command, Metadata, crowding};

use crate::time::{Nanos, ms};

pub const RULES: &str = "balancing keeps the spread over zones, and what operators have assigned";
pub const SETTLES: &str = "under a steady load, balancing ends with even nodes";
pub const TOPIC: &str = "uneven";
/// It is longer than a moved group rests.
const QUIET: Nanos = ms(8_000);

#[derive(Default)]
pub struct Balance {
    last_move: Nanos,
}

impl Balance {
    /// Returns whether the command has begun a move.
    ///
    /// # Errors
    /// The move breaks a rule.
    pub fn committed(
        &mut self,
        now: Nanos,
        command: Option<&Command>,
        before: &Metadata,
        after: &Metadata,
    ) -> Result<bool, String> {
        let Some(Command::Balance { group, wanted: Some(wanted) }) = command else { return Ok(false) };
        let Some(old) = before.partitions.get(group).filter(|old| **old != after.partitions[group]) else {
            return Ok(false);
        };
        self.last_move = now;
        let is_tiered = before.topics.get(&old.topic).is_some_and(metadata::TopicRecord::is_tiered);
        let lacks_store = |node| is_tiered && before.conditions.get(&node).is_some_and(|it| it.lacks_store);
        let new_leader = wanted.to.first().copied().filter(|node| wanted.from.first() != Some(node));
        if old.assignment.is_some()
            || wanted.arrivals().chain(new_leader).any(lacks_store)
            || crowds(after, &wanted.to) > crowds(after, &old.nodes())
        {
            return Err(format!("{wanted:?} moves {old:?}"));
        }
        Ok(true)
    }

    /// The reason why the cluster is not settled.
    #[must_use]
    pub fn unsettled(&self, now: Nanos, state: &Metadata) -> Option<String> {
        if now < self.last_move + QUIET || state.partitions.values().any(|it| it.balancing().is_some()) {
            return Some("the moves go on".into());
        }
        let partitions = || state.partitions.values().filter(|it| it.topic == TOPIC);
        let count = |node| partitions().filter(|it| it.replica_on(node).is_some()).count();
        for partition in partitions().filter(|it| state.is_movable(it)) {
            let nodes = partition.nodes();
            for &to in state.nodes.keys().filter(|node| state.takes_replicas(**node) && !nodes.contains(node)) {
                let without = |from| Vec::from_iter(nodes.iter().map(|node| if *node == from { to } else { *node }));
                if let Some(from) = nodes.iter().find(|from| {
                    count(**from) > count(to) + 3 && crowds(state, &without(**from)) <= crowds(state, &nodes)
                }) {
                    return Some(format!("{} should move from node {from} to {to}", partition.title()));
                }
            }
        }
        None
    }
}

fn crowds(state: &Metadata, nodes: &[NodeId]) -> Vec<usize> {
    crowding(nodes.iter().map(|node| state.domain_of(*node)))
}
