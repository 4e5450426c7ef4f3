//! What a large cluster still lacks to be whole.

use std::collections::BTreeSet;

use base::{GroupId, NodeId};
use compute::VmPhase;
use metadata::{Metadata, PartitionRecord};
use multiraft::{GroupStatus, Role};

use super::cluster::Cluster;
use crate::engines::Process;

impl Cluster<'_> {
    /// The newest tables of any node.
    pub fn tables(&self) -> Metadata {
        let all = self.running().map(|(_, core)| core.metadata());
        all.max_by_key(|tables| tables.applied).cloned().unwrap_or_default()
    }

    pub fn core_of(&self, node: NodeId) -> Option<&Process> {
        self.machines[*self.places.get(&node)?].node.core.as_ref()
    }

    pub fn has_majority(&self, partition: &PartitionRecord) -> bool {
        let voters = partition.replicas.iter().filter(|replica| replica.voter);
        2 * voters.clone().filter(|replica| self.core_of(replica.node).is_some()).count() > voters.count()
    }

    /// The node that leads in the highest term, and its view.
    pub fn leader_of(&self, partition: &PartitionRecord) -> Option<(NodeId, GroupStatus)> {
        let status = |node| Some((node, self.core_of(node)?.raft_status(partition.group)?));
        let statuses = partition.replicas.iter().filter_map(|replica| status(replica.node));
        statuses.filter(|(_, status)| status.role == Role::Leader).max_by_key(|(_, status)| status.term)
    }

    pub fn meta_voters(&self) -> Vec<NodeId> {
        let leader = self.machines.iter().find(|machine| machine.leads_meta).and_then(|it| it.node.core.as_ref());
        leader.map(|core| core.status().meta_voters).unwrap_or_default()
    }

    /// Every node that runs is ready and knows who does not run, every partition that can have a leader has one that all
    /// nodes know, and every VM whose node runs is running.
    pub fn first_lack(&self) -> Option<String> {
        let tables = self.tables();
        if tables.nodes.len() < self.machines.len() {
            return Some(format!("{} nodes have joined", tables.nodes.len()));
        }
        if let Some(status) = self.running().map(|(_, core)| core.status()).find(|status| !status.ready) {
            return Some(format!("node {} is not ready: {}", status.node, status.reason));
        }
        if self.meta_voters().len() < 3.min(self.machines.len() - 1) {
            return Some(format!("the voters of __meta are {:?}", self.meta_voters()));
        }
        let has_host = |vm: &&compute::VmRecord| vm.assignment.is_none_or(|at| self.core_of(at.node).is_some());
        if let Some(vm) = tables.vms.values().filter(has_host).find(|vm| vm.phase != VmPhase::Running) {
            return Some(format!("VM {} is {:?}: {}", vm.name, vm.phase, vm.reason));
        }
        self.first_wrong_route(&tables)
    }

    /// The same for what routing needs, which has to work without a leader of `__meta`.
    pub fn first_wrong_route(&self, tables: &Metadata) -> Option<String> {
        let down: BTreeSet<NodeId> =
            tables.nodes.keys().copied().filter(|node| self.core_of(*node).is_none()).collect();
        if let Some((node, _)) = self.running().find(|(node, _)| node.unreachable != down) {
            let wrong: Vec<_> = node.unreachable.symmetric_difference(&down).take(8).collect();
            return Some(format!("node {} is wrong about whether {wrong:?} can be reached", node.id()));
        }
        let mut leaders: Vec<(GroupId, NodeId)> = Vec::new();
        for partition in tables.partitions.values().filter(|partition| self.has_majority(partition)) {
            let Some((leader, _)) = self.leader_of(partition) else {
                return Some(format!("group {} has no leader: {:?}", partition.group, partition.replicas));
            };
            leaders.push((partition.group, leader));
        }
        self.running().find_map(|(node, _)| {
            let known = |group| node.leaders.get(group).and_then(|info| info.leader);
            let (group, leader) = leaders.iter().find(|(group, leader)| known(group) != Some(*leader))?;
            Some(format!(
                "node {} takes {:?} for the leader of group {group}, which {leader} leads",
                node.id(),
                known(group)
            ))
        })
    }

    pub fn unpublished_events(&self) -> Option<String> {
        let waiting = self.tables().outbox.len();
        (waiting > 0).then(|| format!("{waiting} events wait in the outbox"))
    }

    /// A partition that could be repaired, and still has a replica on a node that does not run.
    pub fn first_unrepaired(&self) -> Option<String> {
        let tables = self.tables();
        let is_sound = |replica: &metadata::ReplicaRecord| replica.voter && self.core_of(replica.node).is_some();
        let mut repairable = tables.partitions.values().filter(|partition| self.has_majority(partition));
        let partition = repairable.find(|partition| !partition.replicas.iter().all(is_sound))?;
        Some(format!("group {} has {:?}", partition.group, partition.replicas))
    }
}
