//! How members go: drained, left, removed, lost, forgotten.

use base::simulation::{Mark, mark};
use base::{ErrorCode, NodeId};
use serde_json::json;

use crate::apply::{Applied, Context, refuse};
use crate::limits::NODES_DEPARTED_MAX;
use crate::{CommandResult, DepartedNode, Metadata, NodeLifecycle};

impl Metadata {
    pub(crate) fn drain_node(&mut self, context: Context, node: NodeId, drain: bool) -> Applied {
        let to = if drain { NodeLifecycle::Draining } else { NodeLifecycle::Active };
        match self.find_node(node)?.lifecycle {
            known if known == to => Ok(CommandResult::Done),
            known if !known.stays() => {
                let message = format!("node {node} is {}, which cannot be taken back", known.as_str());
                refuse(ErrorCode::FailedPrecondition, message)
            }
            _ => self.enter(context, node, to),
        }
    }

    pub(crate) fn remove_node(
        &mut self,
        context: Context,
        node: NodeId,
        dead: bool,
        successor: Option<NodeId>,
    ) -> Applied {
        let to = if dead { NodeLifecycle::Removing } else { NodeLifecycle::Leaving };
        if !self.nodes.contains_key(&node) && self.departed.contains_key(&node) {
            // Asked again by somebody who did not hear that it is done.
            return Ok(CommandResult::Done);
        }
        let record = self.find_node(node)?;
        let (known, replaced_by) = (record.lifecycle, record.successor);
        let goes = known == to || known == NodeLifecycle::Removing;
        if !goes && !self.staying().any(|other| other.member.node != node) {
            let message = format!("node {node} is the only member that stays: there is nothing to move its data to");
            return refuse(ErrorCode::FailedPrecondition, message);
        }
        if !goes && !dead {
            self.check_no_volumes(node)?;
        }
        if let Some(next) = successor.filter(|next| replaced_by != Some(*next)) {
            if next == node || !self.takes_replicas(next) {
                let message = "whoever is to replace it must be another node that is active";
                return refuse(ErrorCode::FailedPrecondition, message);
            }
            if let Some(other) = replaced_by.filter(|other| self.takes_replicas(*other)) {
                let message = format!("node {node} is being replaced already, by node {other}");
                return refuse(ErrorCode::FailedPrecondition, message);
            }
            self.nodes[&node].successor = Some(next);
        }
        if goes { Ok(CommandResult::Done) } else { self.enter(context, node, to) }
    }

    /// The members that are being removed, if logins are on. They serve no clients, and other nodes cut them off.
    pub fn distrusted(&self) -> impl Iterator<Item = NodeId> + '_ {
        let nodes = (self.access.mode != auth::AccessMode::Off).then(|| self.nodes.values()).into_iter().flatten();
        nodes.filter(|node| node.lifecycle == NodeLifecycle::Removing).map(|node| node.member.node)
    }

    /// Whether new replicas and VMs may be placed on a node.
    #[must_use]
    pub fn takes_replicas(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|record| record.lifecycle == NodeLifecycle::Active)
    }

    pub(crate) fn node_lost(&mut self, context: Context, node: NodeId, lost: bool) -> Applied {
        match self.nodes.get(&node).map(|record| record.lifecycle) {
            Some(NodeLifecycle::Active) if lost => self.enter(context, node, NodeLifecycle::Lost),
            Some(NodeLifecycle::Lost) if !lost => self.enter(context, node, NodeLifecycle::Active),
            // An operator has decided otherwise meanwhile.
            _ => Ok(CommandResult::Done),
        }
    }

    fn enter(&mut self, context: Context, node: NodeId, to: NodeLifecycle) -> Applied {
        let name = self.find_node(node)?.member.name.clone();
        let before = std::mem::replace(&mut self.nodes[&node].lifecycle, to);
        self.settle_assignments();
        self.publish(context, &name, json!({ "event": format!("node.{}", to.as_str()), "node": node.0, "name": name }));
        self.review_migrations(context, node, before);
        Ok(CommandResult::Done)
    }

    /// Whether nothing in the tables needs the node any more.
    #[must_use]
    pub fn is_vacant(&self, node: NodeId) -> bool {
        if self.images_to_hand_over(node) > 0 {
            return false;
        }
        let replicas = || self.partitions.values().flat_map(|partition| &partition.replicas);
        let vms = || self.vms.values().filter_map(|vm| vm.assignment);
        !replicas().any(|replica| replica.node == node) && !vms().any(|assignment| assignment.node == node)
    }

    pub(crate) fn forget_node(&mut self, context: Context, node: NodeId) -> Applied {
        let Some(record) = self.nodes.get(&node) else { return Ok(CommandResult::Done) };
        if record.lifecycle.stays() {
            let message = format!("node {node} is {}: it stays", record.lifecycle.as_str());
            return refuse(ErrorCode::FailedPrecondition, message);
        }
        if !self.is_vacant(node) {
            return refuse(ErrorCode::FailedPrecondition, format!("node {node} still has replicas or VMs"));
        }
        mark(Mark::NodeForgotten);
        let member = record.member.clone();
        self.record_departure(context, &member);
        self.broker_settings.remove(&Some(node));
        self.release_vm_leases(context);
        // Its commands that are still under way are refused, never applied late.
        let sessions: Vec<_> = self.sessions.iter().filter(|(_, s)| s.node == node).map(|(id, _)| *id).collect();
        sessions.iter().for_each(|id| drop(self.sessions.remove(id)));
        self.publish(context, &member.name, json!({ "event": "node.left", "node": node.0, "name": member.name }));
        Ok(CommandResult::Done)
    }

    /// Moves a node from the members to the former members.
    pub(crate) fn record_departure(&mut self, context: Context, member: &wire::Member) {
        let node = member.node;
        self.nodes.remove(&node);
        self.conditions.remove(&node);
        self.forget_image_copies(node);
        let name = member.name.clone();
        self.departed.insert(node, DepartedNode { node, name, endpoint: member.address.endpoint, at: context.now });
        while self.departed.len() > NODES_DEPARTED_MAX
            && let Some((oldest, _)) = self.departed.get_min().cloned()
        {
            self.departed.remove(&oldest);
        }
    }
}
