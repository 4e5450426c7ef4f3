//! Volumes. A user's command records a task; the volume's node carries it out and reports. Only that report changes size
//! or snapshots, or removes the record.

use base::{ErrorCode, NodeId};
use compute::{
    VOLUME_MIB, VOLUME_SNAPSHOTS_MAX, VOLUMES_MAX, VmPhase, VmRecord, VmSpec, VolumeChange, VolumeFailure, VolumeMount,
    VolumeRecord, VolumeSnapshot, VolumeTask,
};
use serde_json::json;

use crate::apply::{Applied, Context, Refusal, invalid, not_found, refuse};
use crate::{CommandResult, Metadata, NodeLifecycle};

type Checked<T = ()> = Result<T, Refusal>;

fn not_now<T>(message: String) -> Checked<T> {
    refuse(ErrorCode::FailedPrecondition, message)
}

fn check_name(what: &str, name: &str) -> Checked {
    crate::valid_vm_name(name).map_err(|_| {
        invalid(format!("\"{name}\" is not a {what} name: use up to 63 lower-case letters, digits and \"-\" inside"))
    })
}

fn check_size(mib: u64) -> Checked {
    if VOLUME_MIB.contains(&mib) {
        return Ok(());
    }
    let message = format!("a volume has {} MiB to {} TiB, not {mib} MiB", VOLUME_MIB.start(), VOLUME_MIB.end() >> 20);
    refuse(ErrorCode::InvalidArgument, message)
}

fn find_snapshot<'a>(volume: &'a VolumeRecord, name: &str) -> Checked<&'a VolumeSnapshot> {
    volume.snapshot(name).ok_or_else(|| not_found(format!("volume {} has no snapshot {name}", volume.name)))
}

fn check_idle(volume: &VolumeRecord) -> Checked {
    let Some(change) = volume.change() else { return Ok(()) };
    not_now(format!("volume {0} is busy ({1}); `muster volume wait {0}` waits for it", volume.name, change.state()))
}

pub(crate) fn mounts(spec: &VmSpec) -> impl Iterator<Item = &VolumeMount> {
    spec.options.iter().flat_map(|options| &options.disks.volumes)
}

impl Metadata {
    /// The VMs that have the volume, whether they run or not.
    pub fn volume_users(&self, id: u64) -> impl Iterator<Item = (&VmRecord, &VolumeMount)> {
        self.vms.values().filter_map(move |vm| Some((vm, mounts(&vm.spec).find(|mount| mount.id == id)?)))
    }

    pub fn volumes_on(&self, node: NodeId) -> impl Iterator<Item = &VolumeRecord> {
        self.volumes.values().filter(move |volume| volume.node == node)
    }

    /// Whether its node was removed from the cluster.
    #[must_use]
    pub fn volume_is_lost(&self, volume: &VolumeRecord) -> bool {
        self.nodes.get(&volume.node).is_none_or(|node| node.lifecycle == NodeLifecycle::Removing)
    }

    /// The node to which its volumes tie a VM.
    #[must_use]
    pub fn volumes_node(&self, spec: &VmSpec) -> Option<NodeId> {
        mounts(spec).find_map(|mount| self.volumes.get(&mount.name)).map(|volume| volume.node)
    }

    /// Whether the VM of that name may have the volumes of `spec`.
    pub(crate) fn check_volumes(&self, vm: &str, spec: &VmSpec) -> Checked {
        let node = spec.node.or_else(|| self.volumes_node(spec));
        for mount in mounts(spec) {
            let (name, volume) = (&mount.name, self.find_volume(&mount.name)?);
            if volume.id != mount.id {
                return not_now(format!("volume {name} was replaced meanwhile; try again"));
            }
            self.check_usable(volume)?;
            if let Some(node) = node.filter(|node| *node != volume.node) {
                let [here, there] = [node, volume.node].map(|node| self.member_name(node));
                return not_now(format!("volume {name} is on {there}, but the VM has to run on {here}"));
            }
            let mut others =
                self.volume_users(volume.id).filter(|(other, _)| other.name != vm && other.spec.app() != Some(vm));
            if let Some((other, _)) = others.find(|(_, theirs)| !(theirs.read_only && mount.read_only)) {
                return not_now(format!(
                    "volume {name} is attached to VM {}; VMs can share a volume only if all of them use `:ro`",
                    other.name
                ));
            }
        }
        Ok(())
    }

    /// Whether the VM of that name may be started, as far as its volumes are concerned.
    pub(crate) fn check_volumes_at_start(&self, vm: &str) -> Checked {
        let mut all = self.vm(vm).into_iter().flat_map(|vm| mounts(&vm.spec));
        all.try_for_each(|mount| self.check_usable(self.find_volume(&mount.name)?))
    }

    /// Volumes cannot move, so their node cannot leave without loss.
    pub(crate) fn check_no_volumes(&self, node: NodeId) -> Checked {
        let Some(volume) = self.volumes_on(node).next() else { return Ok(()) };
        not_now(format!(
            "the node has volumes, such as {}, which cannot move: save their files with `muster vm cp` and delete them first",
            volume.name
        ))
    }

    /// For messages.
    #[must_use]
    pub fn member_name(&self, node: NodeId) -> &str {
        self.nodes.get(&node).map_or("a removed node", |node| &node.member.name)
    }

    fn find_volume(&self, name: &str) -> Checked<&VolumeRecord> {
        self.volumes.get(name).ok_or_else(|| not_found(format!("there is no volume {name}")))
    }

    /// It has a file, which is not about to be replaced or removed.
    fn check_usable(&self, volume: &VolumeRecord) -> Checked {
        if self.volume_is_lost(volume) {
            return not_now(format!("volume {} is lost: its node was removed from the cluster", volume.name));
        }
        match (volume.succeeded, volume.change()) {
            (None, None) => not_now(format!("volume {} could not be created: delete it and try again", volume.name)),
            (None, _) | (_, Some(VolumeChange::Restore(_) | VolumeChange::Delete)) => check_idle(volume),
            _ => Ok(()),
        }
    }

    pub(crate) fn change_volume(&mut self, context: Context, name: &str, change: &VolumeChange) -> Applied {
        let mut volume = match change {
            VolumeChange::Create { node, size_mib, owner } => {
                self.new_volume(context, name, *node, *size_mib).map(|new| VolumeRecord { owner: owner.clone(), ..new })
            }
            VolumeChange::Clone { source, snapshot } => self.new_clone(context, name, source, snapshot.as_deref()),
            _ => self.find_volume(name).and_then(|volume| self.check_change(volume, change).map(|()| volume.clone())),
        }?;
        let (task, lost) = (context.index, self.volume_is_lost(&volume));
        volume.task = Some(VolumeTask { id: task, change: change.clone() });
        self.volumes.insert(name.to_owned(), volume);
        if lost {
            // Only a deletion gets here, and no node will report it.
            self.finish_volume_task(context, name, task, &None);
        }
        Ok(CommandResult::VolumeTask { task })
    }

    pub(crate) fn new_volume(
        &self,
        context: Context,
        name: &str,
        node: NodeId,
        size_mib: u64,
    ) -> Checked<VolumeRecord> {
        check_name("volume", name)?;
        check_size(size_mib)?;
        if self.volumes.contains_key(name) {
            return refuse(ErrorCode::AlreadyExists, format!("volume {name} exists already"));
        }
        if self.volumes.len() >= VOLUMES_MAX {
            return not_now(format!("the cluster has {VOLUMES_MAX} volumes, its maximum"));
        }
        if !self.takes_replicas(node) {
            let node = self.member_name(node);
            return not_now(format!("{node} is not active: it gets no new volumes"));
        }
        Ok(VolumeRecord {
            id: context.index,
            name: name.to_owned(),
            node,
            size_mib,
            created: context.now,
            snapshots: Vec::new(),
            task: None,
            failure: None,
            succeeded: None,
            unclean: None,
            owner: None,
        })
    }

    fn new_clone(&self, context: Context, name: &str, source: &str, snapshot: Option<&str>) -> Checked<VolumeRecord> {
        let source = self.find_volume(source)?;
        self.check_usable(source)?;
        check_idle(source)?;
        let snapshot = snapshot.map(|snapshot| find_snapshot(source, snapshot)).transpose()?;
        self.new_volume(context, name, source.node, snapshot.map_or(source.size_mib, |snapshot| snapshot.size_mib))
    }

    fn check_change(&self, volume: &VolumeRecord, change: &VolumeChange) -> Checked {
        let name = &volume.name;
        let mut users = self.volume_users(volume.id).map(|(vm, _)| vm);
        if *change != VolumeChange::Delete {
            self.check_usable(volume)?;
        } else if let Some((app, _)) = self.app_specs().find(|(_, spec)| mounts(&spec.vm).any(|it| it.id == volume.id))
        {
            return not_now(format!("volume {name} is attached to app {app}: delete or change that app first"));
        } else if let Some(job) = self.jobs.values().find(|job| mounts(&job.spec.vm).any(|it| it.id == volume.id)) {
            return not_now(format!("volume {name} is attached to job {}: delete or update that job first", job.name));
        } else if let Some(vm) = users.next() {
            return not_now(format!("volume {name} is attached to VM {}: delete or update that VM first", vm.name));
        } else if self.volume_is_lost(volume) {
            return Ok(());
        }
        check_idle(volume)?;
        let copies = |other: &&VolumeRecord| {
            other.node == volume.node
                && matches!(other.change(), Some(VolumeChange::Clone { source, .. }) if source == name)
        };
        if let Some(clone) = self.volumes.values().find(copies) {
            return not_now(format!(
                "volume {name} is being cloned; `muster volume wait {}` waits for that",
                clone.name
            ));
        }
        match change {
            VolumeChange::Grow(mib) if *mib < volume.size_mib => {
                not_now(format!("volume {name} has {} MiB and cannot shrink", volume.size_mib))
            }
            VolumeChange::Grow(mib) => check_size(*mib),
            VolumeChange::Snapshot(snapshot) if volume.snapshot(snapshot).is_some() => {
                refuse(ErrorCode::AlreadyExists, format!("volume {name} has a snapshot {snapshot} already"))
            }
            VolumeChange::Snapshot(_) if volume.snapshots.len() >= VOLUME_SNAPSHOTS_MAX => {
                not_now(format!("volume {name} has {VOLUME_SNAPSHOTS_MAX} snapshots, its maximum: delete one first"))
            }
            VolumeChange::Snapshot(snapshot) => check_name("snapshot", snapshot),
            VolumeChange::Restore(snapshot) => {
                find_snapshot(volume, snapshot)?;
                let running = users.find(|vm| !matches!(vm.phase, VmPhase::Stopped | VmPhase::Failed));
                running.map_or(Ok(()), |vm| not_now(format!("volume {name} is in use: stop VM {} first", vm.name)))
            }
            VolumeChange::DeleteSnapshot(snapshot) => find_snapshot(volume, snapshot).map(drop),
            VolumeChange::Create { .. } | VolumeChange::Clone { .. } | VolumeChange::Delete => Ok(()),
        }
    }

    /// A report about any other task than the current one changes nothing.
    pub(crate) fn finish_volume_task(
        &mut self,
        context: Context,
        name: &str,
        task: u64,
        failure: &Option<(ErrorCode, String)>,
    ) {
        let Some(mut volume) = self.volumes.get(name).cloned() else { return };
        let Some(current) = volume.task.take().filter(|current| current.id == task) else {
            return;
        };
        let mut event = match failure.clone() {
            Some((code, reason)) => {
                volume.failure = Some(VolumeFailure { task, code, reason: reason.clone() });
                json!({ "event": "volume.failed", "reason": reason })
            }
            None => complete(context, &mut volume, &current),
        };
        (event["volume"], event["node"]) = (json!(name), json!(volume.node.0));
        self.publish(context, name, event);
        if failure.is_none() && current.change == VolumeChange::Delete {
            self.volumes.remove(name);
        } else {
            self.volumes.insert(name.to_owned(), volume);
        }
    }
}

/// Records what a task has done, and returns its event.
fn complete(context: Context, volume: &mut VolumeRecord, task: &VolumeTask) -> serde_json::Value {
    volume.succeeded = Some(task.id);
    match &task.change {
        VolumeChange::Create { .. } | VolumeChange::Clone { .. } => {
            json!({ "event": "volume.created", "size_mib": volume.size_mib })
        }
        VolumeChange::Grow(mib) => {
            volume.size_mib = *mib;
            json!({ "event": "volume.grown", "size_mib": mib })
        }
        VolumeChange::Snapshot(name) => {
            let (id, size_mib, created) = (task.id, volume.size_mib, context.now);
            volume.snapshots.push(VolumeSnapshot { id, name: name.clone(), size_mib, created });
            json!({ "event": "volume.snapshot_created", "snapshot": name })
        }
        VolumeChange::Restore(name) => {
            volume.unclean = None;
            json!({ "event": "volume.restored", "snapshot": name })
        }
        VolumeChange::DeleteSnapshot(name) => {
            volume.snapshots.retain(|snapshot| snapshot.name != *name);
            json!({ "event": "volume.snapshot_deleted", "snapshot": name })
        }
        VolumeChange::Delete => json!({ "event": "volume.deleted" }),
    }
}
