//! What every planner knows of a node and its replicas, and whether a node can take something.
//!
//! Placement runs when a command is applied, so it can go only by replicated facts. Each node therefore reports its condition
//! whenever that changes much. A report ages, so whoever copies data or gives up a copy has the nodes report again first.

use std::collections::BTreeMap;

use base::simulation::{Plant, planted};
use base::{GroupId, NodeId};
use minicbor::{Decode, Encode};

use crate::apply::{Applied, not_found};
use crate::{CommandResult, Metadata, PartitionRecord};

/// A node without a report counts as well.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct NodeCondition {
    /// The free space beyond the reserve that volumes leave alone.
    #[n(0)]
    pub room_mib: Option<u64>,
    /// It cannot use the store of tiered topics.
    #[n(1)]
    pub lacks_store: bool,
    /// It did not answer when the leader had to choose between replicas. Its own next report ends that.
    #[n(2)]
    pub is_silent: bool,
    /// Its replicas of volumes whose writes wait for space, with their sizes in MiB.
    #[n(3)]
    pub full_replicas: BTreeMap<GroupId, u64>,
    /// The volumes whose new replicas have not fit, with the room in MiB that another attempt needs.
    #[n(4)]
    pub misfits: Option<BTreeMap<GroupId, u64>>,
}

/// What a replica asks of its node.
#[derive(Clone, Copy, Debug, Default)]
pub struct Need {
    pub mib: u64,
    pub uses_store: bool,
}

/// Why a node should not get a replica. The later reasons weigh more.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, thiserror::Error)]
pub enum Unfit {
    #[error("it has too little room")]
    Tight,
    #[error("it cannot use the store of tiered topics")]
    LacksStore,
    #[error("it does not answer")]
    Silent,
    #[error("its disk is nearly full")]
    Full,
    #[error("it is not active")]
    Inactive,
}

impl Metadata {
    /// The weightiest reason against a new replica on this node.
    #[must_use]
    pub fn unfitness(&self, node: NodeId, need: Need) -> Option<Unfit> {
        if !self.takes_replicas(node) {
            return Some(Unfit::Inactive);
        }
        let condition = self.conditions.get(&node).filter(|_| !planted(Plant::PlacementIgnoresConditions))?;
        match condition.room_mib {
            Some(0) => Some(Unfit::Full),
            _ if condition.is_silent => Some(Unfit::Silent),
            _ if need.uses_store && condition.lacks_store => Some(Unfit::LacksStore),
            Some(room_mib) if room_mib < need.mib => Some(Unfit::Tight),
            _ => None,
        }
    }

    /// Whether a replica on this node could answer all reads. Its room does not matter for that.
    pub(crate) fn can_serve(&self, node: NodeId, need: Need) -> bool {
        !need.uses_store || self.conditions.get(&node).is_none_or(|condition| !condition.lacks_store)
    }

    /// The room for another replica of the group. The group's size is known only if a replica is full, or did not fit.
    #[must_use]
    pub fn need_of(&self, partition: &PartitionRecord) -> Need {
        if self.conditions.is_empty() {
            return Need::default();
        }
        let sizes = partition.replicas.iter().filter_map(|replica| self.full_size(partition.group, replica.node));
        let conditions = partition.group.is_volume().then(|| self.conditions.values()).into_iter().flatten();
        let sizes =
            sizes.chain(conditions.filter_map(|condition| condition.misfits.as_ref()?.get(&partition.group).copied()));
        let is_tiered = self.topics.get(&partition.topic).is_some_and(crate::TopicRecord::is_tiered);
        Need { mib: sizes.max().unwrap_or(0), uses_store: is_tiered && !planted(Plant::PlannersIgnoreStore) }
    }

    #[must_use]
    pub fn can_take(&self, node: NodeId, partition: &PartitionRecord) -> bool {
        self.unfitness(node, self.need_of(partition)).is_none()
    }

    /// How much room a node lacks for all that a volume may grow to. Volumes are sparse, so this only ranks nodes.
    #[must_use]
    pub fn shortfall_mib(&self, node: NodeId, partition: &PartitionRecord) -> u64 {
        let room_mib = self.conditions.get(&node).and_then(|condition| condition.room_mib);
        self.volume_of(partition).zip(room_mib).map_or(0, |(volume, room_mib)| volume.size_mib.saturating_sub(room_mib))
    }

    fn full_size(&self, group: GroupId, node: NodeId) -> Option<u64> {
        self.conditions.get(&node)?.full_replicas.get(&group).copied()
    }

    #[must_use]
    pub fn is_replica_full(&self, group: GroupId, node: NodeId) -> bool {
        self.full_size(group, node).is_some()
    }

    /// Whether this replica of a volume confirms no writes.
    #[must_use]
    pub fn is_ailing(&self, group: GroupId, node: NodeId) -> bool {
        let is_silent = || self.conditions.get(&node).is_some_and(|condition| condition.is_silent);
        group.is_volume() && (self.is_replica_full(group, node) || is_silent()) && !planted(Plant::AilingReplicaKept)
    }

    /// Whether a volume's writes wait because at least half of its voters are full or silent.
    #[must_use]
    pub fn is_stalled(&self, group: GroupId, is_silent: impl Fn(NodeId) -> bool) -> bool {
        let voters = self.partitions.get(&group).into_iter().flat_map(|it| &it.replicas).filter(|it| it.voter);
        let idle = voters.filter(|voter| self.is_replica_full(group, voter.node) || is_silent(voter.node)).count();
        idle > 0 && 2 * idle >= self.voters(group)
    }

    /// Whether a volume's group is stalled, and a full replica is among the causes.
    #[must_use]
    pub fn waits_for_space(&self, group: GroupId) -> bool {
        let mut nodes = self.partitions.get(&group).into_iter().flat_map(|it| &it.replicas).map(|it| it.node);
        nodes.any(|node| self.is_replica_full(group, node)) && self.is_stalled(group, |node| !self.holds(node))
    }

    pub(crate) fn report_node(&mut self, node: NodeId, condition: &NodeCondition) -> Applied {
        self.nodes.get(&node).ok_or_else(|| not_found(format!("node {node} is no member")))?;
        self.conditions.insert(node, condition.clone());
        self.settle_assignments();
        Ok(CommandResult::Done)
    }
}
