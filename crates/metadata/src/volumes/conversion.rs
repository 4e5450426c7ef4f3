//! Turns a local volume into a replicated one or back, or moves it to another node.
//!
//! Its VMs stop and wait for a node meanwhile. The original stays whole until one command puts the copy in its place.

use base::NodeId;
use compute::lifecycle::{self, Outcome};
use compute::{VmSpec, VolumeChange, VolumeRecord, VolumeTask};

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
        for (user, _, pinned) in self.volume_claims(volume.id) {
            if let Some(own) = pinned.filter(|own| *own != node) {
                return not_now(format!(
                    "volume {name} is attached to {user}, which has to run on {}",
                    self.member_name(own)
                ));
            }
        }
        Ok(())
    }

    /// The VMs, apps and jobs that mount a volume, each with the node to which `--node` or a kept root ties it.
    pub fn volume_claims(&self, id: u64) -> impl Iterator<Item = (&str, &VmSpec, Option<NodeId>)> {
        let vms =
            self.vms.values().map(|vm| (vm.name.as_str(), &vm.spec, vm.assignment.filter(|_| vm.spec.keeps_root())));
        let apps = self.apps.values().map(|app| (app.name.as_str(), &app.spec().vm, None));
        let jobs = self.jobs.values().map(|job| (job.name.as_str(), &job.spec.vm, None));
        let users = vms.chain(apps).chain(jobs).filter(move |(_, spec, _)| mounts(spec).any(|it| it.id == id));
        users.map(|(name, spec, root)| (name, spec, spec.node.or(root.map(|it| it.node))))
    }

    /// The volume, and the local ones that have to be on one node with it because they share users.
    #[must_use]
    pub fn volumes_tied_to<'a>(&'a self, volume: &'a VolumeRecord) -> Vec<&'a VolumeRecord> {
        let mut tied = vec![volume];
        let mut unvisited = vec![volume.id];
        while let Some(id) = unvisited.pop() {
            let mounted = self.volume_claims(id).flat_map(|(_, spec, _)| mounts(spec));
            for other in mounted.filter_map(|mount| self.volumes.get(&mount.name)) {
                if other.replication.is_none() && tied.iter().all(|it| it.id != other.id) {
                    tied.push(other);
                    unvisited.push(other.id);
                }
            }
        }
        tied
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
        self.discard_files_as(format!("discarded.{task}"), task, volume, node);
    }

    /// Users must not be able to choose `name`.
    pub(crate) fn discard_files_as(&mut self, name: String, task: u64, volume: &VolumeRecord, node: NodeId) {
        let leftover = VolumeRecord {
            name,
            node,
            task: Some(VolumeTask { id: task, change: VolumeChange::Delete }),
            snapshots: Vec::new(),
            succeeded: None,
            unclean: None,
            owner: None,
            replication: None,
            draft: None,
            ..volume.clone()
        };
        if !self.volume_is_lost(&leftover) {
            self.volumes.insert(leftover.name.clone(), leftover);
        }
    }
}
