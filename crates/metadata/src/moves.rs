//! The balancer's moves. A move is an assignment that ends when the replicas have arrived, or when a repair needs the room.

use base::simulation::{Plant, planted};
use base::{ClusterVersion, ErrorCode, GroupId, NodeId, Wall};
use minicbor::{Decode, Encode};

use crate::apply::{Applied, Context, invalid, not_found, refuse};
use crate::cluster_settings::{BALANCE_ENABLE, BALANCE_RATE};
use crate::{Assignment, CommandResult, Metadata, PartitionRecord, crowding};

/// The nodes of a group before and after a move, each with the preferred leader first.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Move {
    #[n(0)]
    pub from: Vec<NodeId>,
    #[n(1)]
    pub to: Vec<NodeId>,
    /// The size of one replica.
    #[n(2)]
    pub bytes: u64,
}

impl Move {
    pub fn arrivals(&self) -> impl Iterator<Item = NodeId> {
        self.to.iter().copied().filter(|node| !self.from.contains(node))
    }

    pub fn departures(&self) -> impl Iterator<Item = NodeId> {
        self.from.iter().copied().filter(|node| !self.to.contains(node))
    }

    #[must_use]
    pub fn copied_bytes(&self) -> u64 {
        self.bytes * self.arrivals().count() as u64
    }
}

impl PartitionRecord {
    /// The balancer's move in progress, and when it began.
    #[must_use]
    pub fn balancing(&self) -> Option<&(Move, Wall)> {
        self.assignment.as_ref()?.balancing.as_deref()
    }

    /// The planner then removes the replicas that are too many, the new ones first.
    pub(crate) fn stop_balancing(&mut self) {
        if let Some(begun) = self.assignment.take_if(|it| it.balancing.is_some()).and_then(|it| it.balancing) {
            self.replicas.sort_by_key(|it| begun.0.from.iter().position(|node| *node == it.node).unwrap_or(usize::MAX));
        }
    }
}

impl Metadata {
    #[must_use]
    pub fn balances_by_default(&self) -> bool {
        self.cluster_version >= ClusterVersion::V5 && !self.predates_balancing
    }

    #[must_use]
    pub fn balances(&self) -> bool {
        self.cluster_version >= ClusterVersion::V5
            && self.cluster_setting(BALANCE_ENABLE).unwrap_or(self.balances_by_default())
    }

    /// The bytes per second that a node may send or receive for this group and others like it, if the balancer moves it.
    #[must_use]
    pub fn balancing_rate(&self, partition: &PartitionRecord) -> Option<u64> {
        partition.balancing().map(|_| self.cluster_number(&BALANCE_RATE))
    }

    /// Whether the group is complete and at rest, and no operator has placed it. A volume stays with its snapshots.
    #[must_use]
    pub fn is_movable(&self, partition: &PartitionRecord) -> bool {
        let is_free = |volume: &compute::VolumeRecord| {
            volume.task.is_none() && (volume.snapshots.is_empty() || self.cluster_version < base::ClusterVersion::V6)
        };
        (partition.assignment.is_none() || planted(Plant::BalanceMovesAssigned))
            && partition.replicas.iter().all(|it| it.voter && !it.retired && self.takes_replicas(it.node))
            && !partition.replicas.iter().any(|it| self.is_ailing(partition.group, it.node))
            && partition.replicas.len() == self.replica_target(partition)
            && self.volume_of(partition).is_none_or(is_free)
    }

    /// Whether the nodes that get a replica or the leadership can take it.
    fn can_move_to(&self, partition: &PartitionRecord, wanted: &Move) -> bool {
        let leader = wanted.to.first().copied().filter(|node| wanted.from.first() != Some(node));
        wanted.arrivals().all(|node| self.can_take(node, partition))
            && leader.is_none_or(|node| self.can_lead(node, partition))
    }

    /// A leader serves all reads, also those from the store.
    #[must_use]
    pub fn can_lead(&self, node: NodeId, partition: &PartitionRecord) -> bool {
        self.can_serve(node, self.need_of(partition))
    }

    /// Whether replicas are spread over the zones at least as well after a move as before it.
    #[must_use]
    pub fn keeps_spread(&self, from: &[NodeId], to: &[NodeId]) -> bool {
        let crowds = |nodes: &[NodeId]| crowding(nodes.iter().map(|node| self.domain_of(*node)));
        crowds(to) <= crowds(from) || planted(Plant::BalanceIgnoresZones)
    }

    /// Begins a move, or ends the one in progress.
    pub(crate) fn balance(&mut self, context: Context, group: GroupId, wanted: Option<&Move>) -> Applied {
        let partition = self.partitions.get(&group).ok_or_else(|| not_found(format!("there is no group {group}")))?;
        let Some(wanted @ Move { from, to, .. }) = wanted else {
            self.partitions[&group].stop_balancing();
            return Ok(CommandResult::Done);
        };
        if !(self.balances()
            && self.is_movable(partition)
            && partition.nodes() == *from
            && from.len() == to.len()
            && self.can_move_to(partition, wanted)
            && self.keeps_spread(from, to))
        {
            return refuse(ErrorCode::FailedPrecondition, format!("the plan for group {group} is out of date"));
        }
        self.check_assignment(Some(partition), to).map_err(invalid)?;
        let partition = &mut self.partitions[&group];
        let balancing = Some(Box::new((wanted.clone(), context.now)));
        partition.assignment = Some(Assignment { nodes: to.clone(), previous: None, was_automatic: true, balancing });
        partition.order_replicas();
        self.settle_assignment(group);
        Ok(CommandResult::Done)
    }
}
