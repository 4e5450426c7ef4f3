//! Turns a local volume into a replicated one or back, or moves it to another node.
//!
//! Its VMs stop and wait for a node meanwhile. The original stays whole until one command puts the copy in its place.

use base::NodeId;
use compute::lifecycle::{self, Outcome};
use compute::{VolumeChange, VolumeRecord, VolumeTask};

use super::{Checked, mounts, not_now};
use crate::Metadata;
use crate::apply::Context;

impl Metadata {
    pub(super) fn check_conversion(&self, volume: &VolumeRecord, replicas: u8, node: NodeId) -> Checked {
        let name = &volume.name;
        self.check_replicas(replicas)?;
        if replicas > 1 && volume.replication.is_some() {
            return Ok(());
        }
        for (vm, _) in self.volume_users(volume.id).filter(|(vm, _)| vm.reporting_node().is_some()) {
            if let Some(tie) = vm.spec.tie(|_| true) {
                return not_now(format!("volume {name} is in use: stop VM {} first, because {tie}", vm.name));
            }
        }
        if replicas > 1 {
            return Ok(());
        }
        self.check_active(node, "volumes")?;
        if let Some(other) = self.volumes_on(node).find(|other| other.id == volume.id) {
            return not_now(format!("{} still has files of volume {name}, as {}", self.member_name(node), other.name));
        }
        let vms =
            self.vms.values().map(|vm| (vm.name.as_str(), &vm.spec, vm.assignment.filter(|_| vm.spec.keeps_root())));
        let apps = self.apps.values().map(|app| (app.name.as_str(), &app.spec().vm, None));
        let jobs = self.jobs.values().map(|job| (job.name.as_str(), &job.spec.vm, None));
        for (user, spec, root) in
            vms.chain(apps).chain(jobs).filter(|(_, spec, _)| mounts(spec).any(|it| it.id == volume.id))
        {
            if let Some(own) = spec.node.or(root.map(|it| it.node)).filter(|own| *own != node) {
                return not_now(format!(
                    "volume {name} is attached to {user}, which has to run on {}",
                    self.member_name(own)
                ));
            }
        }
        Ok(())
    }

    pub(super) fn evict_users(&mut self, context: Context, volume: &VolumeRecord) {
        let reason = format!("volume {} is being moved", volume.name);
        self.change_users(context, volume, |vm| match vm.assignment.filter(|_| !vm.spec.keeps_root()) {
            Some(assignment) => lifecycle::evict(vm, assignment.epoch, false, &reason, context.now),
            None => Outcome::Same,
        });
    }

    fn change_users(
        &mut self,
        context: Context,
        volume: &VolumeRecord,
        change: impl Fn(&mut compute::VmRecord) -> Outcome,
    ) {
        for id in self.volume_users(volume.id).map(|(vm, _)| vm.id).collect::<Vec<_>>() {
            // Never refused: the VM exists, and is assigned under its own epoch.
            let _ = self.change_vm_by_id(context, id, &change);
        }
    }

    /// The conversion of `before` has succeeded or failed, so either its original or its copy is left over.
    pub(super) fn end_conversion(&mut self, context: Context, before: &VolumeRecord) {
        let kept = self.volumes[&before.name].local_node();
        let copy = (before.next_replicas() == 1).then(|| before.worker());
        if let Some(node) = before.local_node().into_iter().chain(copy).find(|node| Some(*node) != kept) {
            self.discard_files(context.index, before, node);
        }
        // That renews their grants.
        self.change_users(context, before, |_| Outcome::Same);
    }

    /// A node removes files only for a task, so they get a record of their own with one.
    pub(crate) fn discard_files(&mut self, task: u64, volume: &VolumeRecord, node: NodeId) {
        let leftover = VolumeRecord {
            // Users cannot choose this name.
            name: format!("discarded.{task}"),
            node,
            task: Some(VolumeTask { id: task, change: VolumeChange::Delete }),
            snapshots: Vec::new(),
            succeeded: None,
            unclean: None,
            replication: None,
            draft: None,
            ..volume.clone()
        };
        if !self.volume_is_lost(&leftover) {
            self.volumes.insert(leftover.name.clone(), leftover);
        }
    }
}
