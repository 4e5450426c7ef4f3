//! Which replicas of another node follow a leader here.

use std::collections::BTreeMap;

use base::{GroupId, NodeId, ReplicaId};
use imbl::OrdMap;
use metadata::PartitionRecord;
use multiraft::Role;

use super::directory::replica_on;
use crate::replicas::Replicas;

/// Groups that this node leads and of which the other has a replica, with that.
pub(crate) fn on_node(replicas: &Replicas, node: NodeId) -> Vec<(GroupId, ReplicaId)> {
    let led = replicas.groups.iter().filter(|(_, group)| group.role == Role::Leader);
    led.filter_map(|(group, _)| Some((*group, replica_on(&replicas.metadata, *group, node)?))).collect()
}

/// The same for partitions, remembered: leaders at rest ask several times a second, and it rarely changes.
#[derive(Debug, Default)]
pub(crate) struct Followers {
    by_node: BTreeMap<NodeId, Vec<(GroupId, ReplicaId)>>,
    /// The table that they are from.
    partitions: OrdMap<GroupId, PartitionRecord>,
}

impl Followers {
    /// A replica here has another role, or is gone.
    pub fn forget(&mut self) {
        self.by_node.clear();
    }

    pub fn on_node(&mut self, replicas: &Replicas, node: NodeId) -> &[(GroupId, ReplicaId)] {
        if !self.partitions.ptr_eq(&replicas.metadata.partitions) {
            self.partitions.clone_from(&replicas.metadata.partitions);
            self.forget();
        }
        let find = || on_node(replicas, node).into_iter().filter(|(group, _)| *group != GroupId::META).collect();
        let known = self.by_node.entry(node).or_insert_with(find);
        debug_assert_eq!(*known, find(), "what is remembered of node {node} is outdated");
        known
    }
}
