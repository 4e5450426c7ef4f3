//! Virtual machines in the replicated state; the rules of their phases are `compute`'s.

use base::limits::{VM_CPUS_MAX, VM_MEMORY_MIB_MIN, VM_NAME_BYTES_MAX, VMS_MAX};
use base::simulation::{Mark, mark};
use base::{ClusterVersion, ErrorCode, NodeId, VmEpoch, VmId, VmIncarnation};
use compute::lifecycle::{self, Outcome};
use compute::service::{self, Service};
use compute::{
    StartId, VmDesired, VmPhase, VmRecord, VmReport, VmReportEvent, VmSpec, migration, relocation, suspension,
};
use serde_json::json;

use crate::apply::{Applied, Context, invalid, not_found, refuse};
use crate::{CommandResult, Metadata, NodeLifecycle, console_topic};

/// Why a VM cannot have a name or a spec.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InvalidVm {
    #[error("a VM name has 1 to {VM_NAME_BYTES_MAX} characters, \"{name}\" has {}", .name.len())]
    NameLength { name: String },
    #[error("\"{name}\" is not a VM name: lower-case letters, digits and \"-\" inside, such as \"web-1\"")]
    NameCharacters { name: String },
    #[error("a VM has 1 to {VM_CPUS_MAX} CPUs, not {0}")]
    Cpus(u32),
    #[error("a VM needs at least {VM_MEMORY_MIB_MIN} MiB of memory, not {mib}")]
    Memory { mib: u64 },
    #[error("a VM needs an image; `minimal` is built in")]
    NoImage,
}

/// Whether the name can be a VM's: a DNS label (RFC 1123), for it is part of a host name and of a topic name.
///
/// # Errors
/// The name is empty, too long, or has other characters.
pub fn valid_vm_name(name: &str) -> Result<(), InvalidVm> {
    if name.is_empty() || name.len() > VM_NAME_BYTES_MAX {
        return Err(InvalidVm::NameLength { name: name.to_owned() });
    }
    let inside = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if !name.chars().all(inside) || name.starts_with('-') || name.ends_with('-') {
        return Err(InvalidVm::NameCharacters { name: name.to_owned() });
    }
    Ok(())
}

pub(crate) fn valid_spec(spec: &VmSpec) -> Result<(), InvalidVm> {
    if spec.cpus == 0 || spec.cpus > VM_CPUS_MAX {
        return Err(InvalidVm::Cpus(spec.cpus));
    }
    if spec.memory_mib < VM_MEMORY_MIB_MIN {
        return Err(InvalidVm::Memory { mib: spec.memory_mib });
    }
    if spec.image.is_empty() {
        return Err(InvalidVm::NoImage);
    }
    Ok(())
}

impl Metadata {
    /// A VM by name.
    #[must_use]
    pub fn vm(&self, name: &str) -> Option<&VmRecord> {
        self.vm_names.get(name).and_then(|id| self.vms.get(id))
    }

    /// Creates a pending VM and its console topic.
    pub(crate) fn create_vm(&mut self, context: Context, name: &str, spec: &VmSpec) -> Applied {
        valid_vm_name(name).and_then(|()| valid_spec(spec)).map_err(invalid)?;
        if self.vm_names.contains_key(name) {
            return refuse(ErrorCode::AlreadyExists, format!("VM {name} exists already"));
        }
        if self.apps.contains_key(name) {
            return refuse(
                ErrorCode::AlreadyExists,
                format!("an app is called {name}, and apps share their names with VMs"),
            );
        }
        self.check_no_job(name)?;
        if self.vms.len() >= VMS_MAX {
            return refuse(ErrorCode::FailedPrecondition, format!("the cluster has {VMS_MAX} VMs, its maximum"));
        }
        self.check_references(name, spec)?;
        let topic = console_topic(name);
        if spec.options.is_some() {
            // The epochs of an earlier VM of the name would fence this one's lines.
            // Refused only if no such VM left a topic behind.
            let _ = self.delete_topic(context, &topic);
        }
        self.disown_unclean_volumes(name);
        self.next.vm += 1;
        let id = VmId(self.next.vm);
        let record = VmRecord {
            id,
            name: name.to_owned(),
            spec: spec.clone(),
            desired: VmDesired::Running,
            phase: VmPhase::Pending,
            assignment: None,
            incarnation: VmIncarnation(0),
            reason: String::new(),
            created: context.now,
            changed: context.now,
            restarts: 0,
            epoch: VmEpoch(0),
            placement: String::new(),
            leaves: false,
            service: spec.options.is_some().then(Service::default),
        };
        self.publish_vm(context, &record);
        self.vms.insert(id, record);
        self.vm_names.insert(name.to_owned(), id);
        // If an earlier VM of this name has left its console topic behind, the new VM continues that topic.
        if spec.attempt().is_none() {
            self.ensure_own_topic(context, &topic, 1);
        }
        Ok(CommandResult::VmCreated { vm: id })
    }

    /// A name for the next VM of an app or job.
    pub(crate) fn free_vm_name(&self, manager: &str) -> String {
        let mut names = (self.next.vm + 1..).map(|number| format!("{manager}-{number}"));
        let is_free = |name: &String| {
            !self.vm_names.contains_key(name)
                && !self.apps.contains_key(name)
                && !self.topics.contains_key(&console_topic(name))
        };
        names.find(is_free).expect("there are more numbers than names")
    }

    pub(crate) fn stop_vm(&mut self, context: Context, name: &str) -> Applied {
        self.check_no_replica(name)?;
        self.change_vm(context, name, |vm| {
            suspension::discard(vm);
            lifecycle::stop(vm, context.now)
        })
    }

    pub(crate) fn suspend_vm(&mut self, context: Context, guest: StartId, name: &str) -> Applied {
        let image = self.images.get(name).ok_or_else(|| not_found(format!("there is no image {name}")))?.image.clone();
        self.change_vm_by_id(context, guest.vm, |vm| suspension::suspend(vm, guest, image, context.now))?;
        self.images.remove(name);
        Ok(CommandResult::Done)
    }

    pub(crate) fn start_vm(&mut self, context: Context, name: &str) -> Applied {
        self.check_no_replica(name)?;
        self.check_volumes_at_start(name)?;
        self.change_vm(context, name, |vm| lifecycle::start(vm, context.now))
    }

    /// One command does both, so that a caller who goes away cannot leave the VM stopped.
    pub(crate) fn restart_vm(&mut self, context: Context, name: &str) -> Applied {
        self.check_volumes_at_start(name)?;
        self.stop_vm(context, name)?;
        self.start_vm(context, name)
    }

    pub(crate) fn change_vm(
        &mut self,
        context: Context,
        name: &str,
        change: impl FnOnce(&mut VmRecord) -> Outcome,
    ) -> Applied {
        let id = *self.vm_names.get(name).ok_or_else(|| not_found(format!("there is no VM {name}")))?;
        self.change_vm_by_id(context, id, change)
    }

    pub(crate) fn assign_vm(
        &mut self,
        context: Context,
        vm: VmId,
        node: NodeId,
        epoch: VmEpoch,
        placement: &str,
    ) -> Applied {
        self.check_active(node, "VMs")?;
        self.check_volumes_at_assignment(vm, node)?;
        self.change_vm_by_id(context, vm, |vm| lifecycle::assign(vm, node, epoch, placement.to_owned(), context.now))
    }

    pub(crate) fn evict_vm(&mut self, context: Context, vm: VmId, epoch: VmEpoch) -> Applied {
        let host = self.vms.get(&vm).and_then(|vm| vm.assignment).and_then(|at| self.nodes.get(&at.node));
        let Some((name, lifecycle)) = host.map(|node| (node.member.name.clone(), node.lifecycle)) else {
            return refuse(ErrorCode::FailedPrecondition, format!("VM {vm} is on no node"));
        };
        if !lifecycle.hands_over() {
            return refuse(ErrorCode::FailedPrecondition, format!("node {name} is {}", lifecycle.as_str()));
        }
        let dead = lifecycle == NodeLifecycle::Removing;
        let reason = format!("node {name} is {}", lifecycle.as_str());
        self.change_vm_by_id(context, vm, |vm| {
            if lifecycle::may_evict(vm, dead) {
                lifecycle::evict(vm, epoch, dead, &reason, context.now)
            } else {
                Outcome::Same
            }
        })
    }

    pub(crate) fn expire_vm(&mut self, context: Context, start: StartId) -> Applied {
        let host = self.vms.get(&start.vm).and_then(|vm| self.nodes.get(&vm.assignment?.node));
        let reason = format!("its lease on {} expired", host.map_or("its node", |host| &host.member.name));
        self.change_vm_by_id(context, start.vm, |vm| service::expire(vm, start, &reason, context.now))
    }

    pub(crate) fn update_vm(
        &mut self,
        context: Context,
        id: VmId,
        revision: u64,
        spec: &VmSpec,
        stay_on: Option<NodeId>,
    ) -> Applied {
        valid_spec(spec).map_err(invalid)?;
        if let Some(vm) = self.vms.get(&id) {
            self.check_no_replica(&vm.name)?;
            self.check_references(&vm.name, spec)?;
            crate::migrations::check_not_moved(vm, stay_on)?;
        }
        let keeps_previous = self.cluster_version >= ClusterVersion::V4;
        self.change_vm_by_id(context, id, |vm| {
            if keeps_previous {
                service::keep_for_rollback(vm, context.now);
            }
            service::update(vm, revision, spec, stay_on, context.now)
        })
    }

    /// A node has joined: guests that began without leases may need them now.
    pub(crate) fn request_fencing(&mut self, context: Context) {
        if self.nodes.len() == compute::LEASE_NODES_MIN {
            for id in self.vms.keys().copied().collect::<Vec<_>>() {
                // Never refused: the VM exists, and the change is empty.
                let _ = self.change_vm_by_id(context, id, |_| Outcome::Same);
            }
        }
    }

    /// A node has left, or the cluster version has risen: running guests may no longer need their leases.
    pub(crate) fn release_vm_leases(&mut self, context: Context) {
        let released = self.vms.values().filter(|vm| self.needs_no_lease(vm)).map(|vm| vm.id);
        for id in released.collect::<Vec<_>>() {
            // Never refused: the VM exists, and the change is empty.
            let _ = self.change_vm_by_id(context, id, |_| Outcome::Same);
        }
    }

    /// Whether the cluster is too small for the VM to fail over. On a node that is being removed, its lease is waited out.
    fn needs_no_lease(&self, vm: &VmRecord) -> bool {
        let host = vm.assignment.and_then(|assignment| self.nodes.get(&assignment.node));
        self.cluster_version >= ClusterVersion::V4
            && self.nodes.len() < compute::LEASE_NODES_MIN
            && host.is_some_and(|host| host.lifecycle != NodeLifecycle::Removing)
    }

    pub(crate) fn explain_vm(&mut self, context: Context, vm: VmId, reason: &str) -> Applied {
        self.change_vm_by_id(context, vm, |vm| {
            if vm.phase != VmPhase::Pending || vm.reason == reason {
                return Outcome::Same;
            }
            reason.clone_into(&mut vm.reason);
            Outcome::Changed
        })
    }

    pub(crate) fn report_vm(&mut self, context: Context, node: NodeId, report: &VmReport) -> Applied {
        if let VmReportEvent::Migration(id, event) = &report.event {
            return self.report_migration(context, node, report.vm, *id, event);
        }
        if self.cluster_version < ClusterVersion::V4 {
            return self.change_vm_by_id(context, report.vm, |vm| lifecycle::report(vm, node, report, context.now));
        }
        let active = self.nodes.values().filter(|record| record.lifecycle == NodeLifecycle::Active);
        let hosts: Vec<_> =
            active.filter(|it| !it.member.capabilities.hypervisors.is_empty()).map(|it| it.member.node).collect();
        let name = self.member_name(node).to_owned();
        let before = self.vms.get(&report.vm).cloned();
        self.change_vm_by_id(context, report.vm, |vm| {
            relocation::report(vm, node, &name, report, &hosts, context.now)
        })?;
        if let Some(vm) = before {
            self.track_shutdown(context, &vm, &report.event);
        }
        Ok(CommandResult::Done)
    }

    /// Changes a VM, and publishes the events that follow from the change.
    pub(crate) fn change_vm_by_id(
        &mut self,
        context: Context,
        id: VmId,
        change: impl FnOnce(&mut VmRecord) -> Outcome,
    ) -> Applied {
        let Some(vm) = self.vms.get(&id) else {
            mark(Mark::VmCommandTooLate);
            return refuse(ErrorCode::NotFound, format!("there is no VM with id {id}"));
        };
        // Change a copy, so that a refusal leaves no trace and unchanged tables keep sharing their structure.
        let mut vm = vm.clone();
        let before = vm.clone();
        let mut outcome = change(&mut vm);
        if crate::volumes::goes_at_once(&before) && vm.desired == compute::VmDesired::Deleted {
            outcome = Outcome::Gone;
        }
        assert!(vm.epoch >= before.epoch, "VM {id}: the epoch fences earlier assignments, and never goes back");
        assert!(vm.incarnation >= before.incarnation, "VM {id}: the incarnation never goes back");
        self.grant_volumes(context, &mut vm, &before);
        service::settle(&mut vm, before.start_id(), self.nodes.len());
        if self.cluster_version >= ClusterVersion::V4 {
            service::judge_run(&mut vm, &before, context.now);
        }
        if self.cluster_version >= ClusterVersion::V5 && vm.start_id() != before.start_id() {
            let mobility = self.mobility_of_start(&vm);
            if let Some(service) = &mut vm.service {
                service.takes_egress_changes = Some(true);
                service.mobility = mobility;
            }
        }
        migration::settle(&mut vm, &before, context.now);
        self.note_qemu(&mut vm, &before);
        if self.needs_no_lease(&vm) {
            service::release_lease(&mut vm);
        }
        if vm.revision() != before.revision() {
            self.publish_vm_event(context, &vm, "updated", vm.phase.as_str());
        }
        if let Some(health @ ("healthy" | "unhealthy")) = vm.health().filter(|now| before.health() != Some(now)) {
            self.publish_vm_event(context, &vm, health, vm.phase.as_str());
        }
        match outcome {
            Outcome::Refused(code, message) => return refuse(code, message),
            Outcome::Same if vm == before => {}
            Outcome::Same => {
                self.vms.insert(id, vm);
            }
            Outcome::Changed => {
                self.publish_vm(context, &vm);
                self.vms.insert(id, vm);
            }
            Outcome::Gone => {
                self.vms.remove(&id);
                self.vm_names.remove(&vm.name);
                self.publish_vm_event(context, &vm, "deleted", "Deleted");
                if vm.spec.owner().is_some() {
                    // Refused only if the VM had no console topic, which leaves nothing to delete.
                    let _ = self.delete_topic(context, &console_topic(&vm.name));
                }
            }
        }
        if self.vms.get(&id).is_some_and(|vm| vm.start_id() != before.start_id()) {
            self.lead_volumes_beside(id);
        }
        self.migration_changed(context, &before);
        self.replica_changed(context, &before);
        self.attempt_changed(context, &before);
        Ok(CommandResult::Done)
    }

    fn publish_vm(&mut self, context: Context, vm: &VmRecord) {
        self.publish_vm_event(context, vm, &vm.phase.as_str().to_lowercase(), vm.phase.as_str());
    }

    pub(crate) fn publish_vm_event(&mut self, context: Context, vm: &VmRecord, name: &str, phase: &str) {
        // Jobs have events of their own, and may start many VMs a second.
        if vm.spec.attempt().is_some() && name != "unclean_shutdown" {
            return;
        }
        let node = vm.assignment.map(|assignment| assignment.node);
        let node_name = node.and_then(|node| self.nodes.get(&node)).map(|node| node.member.name.clone());
        let mut event = json!({
            "event": format!("vm.{name}"), "vm": vm.name, "vm_id": vm.id.0, "phase": phase,
            "node": node.map(|node| node.0), "node_name": node_name, "epoch": vm.epoch.0,
            "incarnation": vm.incarnation.0, "reason": vm.reason,
        });
        if let Some(code) = vm.exit().and_then(|exit| exit.code) {
            event["exit_code"] = code.into();
        }
        if let Some(health) = vm.health() {
            event["health"] = health.into();
        }
        self.publish(context, &vm.name, event);
    }
}
