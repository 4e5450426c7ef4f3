//! What becomes of each VM when its node hands over its work.

use std::collections::BTreeMap;

use base::NodeId;
use compute::{Host, Placement, VmDesired, VmRecord, place};
use metadata::{DrainFate, Metadata, NodeLifecycle};
use ports::node_name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What becomes of one VM that should run.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct PlannedVm {
    /// Its name.
    pub vm: String,
    /// `moves` (live), `restarts` (on another node), `replaced` (by its app), `stops` or `stays`.
    pub action: String,
    /// The node that would take it now; null if none would.
    pub to: Option<String>,
    /// Why it does not move live, or not yet; null if it does.
    pub reason: Option<String>,
}

#[derive(Default)]
pub(super) struct Plan {
    pub vms: Vec<PlannedVm>,
    /// A sentence for each VM that cannot run elsewhere.
    pub unmovable: Vec<String>,
}

impl PlannedVm {
    pub(super) fn text(&self) -> String {
        let to = self.to.as_deref().unwrap_or("another node");
        let what = match self.action.as_str() {
            "moves" if self.reason.is_some() => "moves live later".to_owned(),
            "moves" => format!("moves live to {to}"),
            "restarts" => format!("restarts on {to}"),
            "replaced" => format!("is replaced on {to}"),
            _ => "cannot move live".to_owned(),
        };
        let reason = self.reason.as_ref().map(|reason| format!(": {reason}"));
        format!("VM {} {what}{}", self.vm, reason.unwrap_or_default())
    }
}

/// The plan for a node that has this lifecycle, or is about to get it.
pub(super) fn plan(
    metadata: &Metadata,
    node: NodeId,
    lifecycle: NodeLifecycle,
    answers: impl Fn(NodeId) -> bool,
) -> Plan {
    let mut hosts = metadata.vm_hosts(None, answers);
    hosts
        .iter_mut()
        .filter(|host| host.node == node)
        .for_each(|host| host.closed = Some(lifecycle.as_str().to_owned()));
    let is_dead = lifecycle == NodeLifecycle::Removing;
    let fates = if is_dead { Vec::new() } else { metadata.drain_plan(node, &mut hosts) };
    let mut fates: BTreeMap<_, _> = fates.into_iter().map(|(vm, fate)| (vm.id, fate)).collect();
    let mut plan = Plan::default();
    for vm in metadata.vms.values().filter(|vm| vm.is_on(node) && vm.desired != VmDesired::Deleted) {
        let (action, to, reason) = match fates.remove(&vm.id) {
            Some(DrainFate::Moving(to) | DrainFate::Moves(to)) => ("moves", Some(to), None),
            Some(DrainFate::Waits(reason)) => ("moves", None, Some(reason)),
            fate => {
                let (action, to) = plan.without_migration(metadata, vm, is_dead, &mut hosts);
                let Some(DrainFate::Unmovable(reason)) = fate else { continue };
                (action, to, Some(reason))
            }
        };
        let to = to.map(|node| node_name(metadata, node));
        plan.vms.push(PlannedVm { vm: vm.name.clone(), action: action.into(), to, reason });
    }
    plan
}

impl Plan {
    fn without_migration(
        &mut self,
        metadata: &Metadata,
        vm: &VmRecord,
        is_dead: bool,
        hosts: &mut [Host],
    ) -> (&'static str, Option<NodeId>) {
        let name = &vm.name;
        if metadata.awaits_volume(&vm.spec) || (vm.tie().is_none() && vm.desired != VmDesired::Running) {
            return ("restarts", None);
        }
        if let Some(tie) = vm.tie() {
            self.unmovable.push(format!("VM {name} {}: {tie}", if is_dead { "cannot move" } else { "stays" }));
            return ("stays", None);
        }
        let is_replica = vm.spec.app().is_some() && vm.spec.node.is_none() && !is_dead;
        match place(&metadata.vm_demand(vm, &vm.spec), hosts) {
            Placement::On { node, .. } => {
                hosts.iter_mut().filter(|host| host.node == node).for_each(|host| host.add(name, &vm.spec));
                return (if is_replica { "replaced" } else { "restarts" }, Some(node));
            }
            Placement::Nowhere { .. } if is_replica => self.unmovable.push(format!(
                "replica {name} fits on no other node: it stops unless its app has no other ready replica"
            )),
            Placement::Nowhere { .. } => self
                .unmovable
                .push(format!("VM {name} stops and waits: no other node can take it (`muster vm explain {name}`)")),
        }
        ("stops", None)
    }
}
