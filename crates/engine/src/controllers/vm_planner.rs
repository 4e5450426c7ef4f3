//! The planner's decisions about VMs.

use std::collections::BTreeSet;

use base::simulation::{Mark, Plant, mark, planted};
use base::{VmEpoch, VmId};
use compute::{Placement, VmDesired, VmPhase, VmRecord, place};
use metadata::{Command, Metadata, NodeLifecycle};

use crate::view::View;

/// Deletes the VMs whose owner's lease has ended, and evicts VMs from nodes that hand over their work, except those that
/// move `live`.
pub(super) fn plan_evictions(metadata: &Metadata, live: &BTreeSet<VmId>) -> Vec<Command> {
    let mut commands = Vec::new();
    for vm in metadata.vms.values() {
        let orphan = vm.spec.owner().is_some_and(|lease| !metadata.kv.leases.contains_key(&lease));
        if orphan && vm.desired != VmDesired::Deleted {
            commands.push(Command::DeleteOrphanVm { vm: vm.id });
        }
        if live.contains(&vm.id) || (metadata.is_displaced(vm) && !planted(Plant::ReplicaEvicted)) {
            continue;
        }
        let Some(assignment) = vm.assignment else { continue };
        let Some(node) = metadata.nodes.get(&assignment.node) else { continue };
        let dead = node.lifecycle == NodeLifecycle::Removing;
        let under_way = vm.leaves && vm.phase == VmPhase::Stopping || vm.desired == VmDesired::Deleted;
        if node.lifecycle.hands_over() && (dead || !under_way) && compute::lifecycle::may_evict(vm, dead) {
            commands.push(Command::EvictVm { vm: vm.id, epoch: assignment.epoch });
        }
    }
    commands
}

/// Places at most `vms_max` pending VMs. If more are pending, `offset` rotates through them, so that VMs which fit
/// nowhere do not block the others.
pub(super) fn plan_vms(view: &View<'_>, vms_max: usize, offset: &mut usize) -> Vec<Command> {
    let waits = |vm: &&VmRecord| vm.phase == VmPhase::Pending && vm.desired == VmDesired::Running;
    let waiting: Vec<_> = view.metadata.vms.values().filter(waits).collect();
    *offset = if *offset + vms_max < waiting.len() { *offset + vms_max } else { 0 };
    let mut commands = Vec::new();
    if waiting.is_empty() {
        return commands;
    }
    let mut hosts = view.metadata.vm_hosts(None, |node| node == view.me() || view.peers.reachable(node, view.now.mono));
    if let Some(own) = hosts.iter_mut().find(|host| host.node == view.me()) {
        own.without_kvm = view.without_kvm.map(str::to_owned);
    }
    for vm in waiting.into_iter().skip(*offset).take(vms_max) {
        match place(&view.metadata.vm_demand(vm, &vm.spec), &hosts) {
            Placement::On { node, why } => {
                if let Some(host) = hosts.iter_mut().find(|host| host.node == node) {
                    host.add(&vm.name, &vm.spec);
                }
                let epoch = VmEpoch(vm.epoch.0 + 1);
                commands.push(Command::AssignVm { vm: vm.id, node, epoch, placement: why });
            }
            Placement::Nowhere { reason } if reason != vm.reason || planted(Plant::ReasonsRepeated) => {
                mark(Mark::NoNodeForVm);
                commands.push(Command::ExplainVm { vm: vm.id, reason });
            }
            Placement::Nowhere { .. } => {}
        }
    }
    commands
}
