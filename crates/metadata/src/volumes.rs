//! Volumes. A user's command records a task; the volume's node carries it out and reports. Only that report changes size
//! or snapshots, or removes the record.

mod conversion;
mod groups;

use base::{ErrorCode, NodeId};
use compute::{
    Replication, VOLUME_MIB, VOLUME_SNAPSHOTS_MAX, VOLUMES_MAX, VmPhase, VmRecord, VmSpec, VolumeChange, VolumeDemand,
    VolumeFailure, VolumeMount, VolumeRecord, VolumeSnapshot, VolumeTask,
};
use serde_json::json;

pub(crate) use self::groups::GROUP_PREFIX;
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

/// Whether a deletion does not wait for the VM's node. That may be dead, and a guest that has ended has no lease whose expiry
/// would free its replicated volumes.
pub(crate) fn goes_at_once(vm: &VmRecord) -> bool {
    vm.reporting_node().is_none() && !vm.volume_grants().is_empty() && vm.tie().is_none() && vm.spec.attempt().is_none()
}

pub(crate) fn mounts(spec: &VmSpec) -> impl Iterator<Item = &VolumeMount> {
    spec.options.iter().flat_map(|options| &options.disks.volumes)
}

impl Metadata {
    /// The VMs that have the volume, whether they run or not.
    pub fn volume_users(&self, id: u64) -> impl Iterator<Item = (&VmRecord, &VolumeMount)> {
        self.vms.values().filter_map(move |vm| Some((vm, mounts(&vm.spec).find(|mount| mount.id == id)?)))
    }

    /// The local volumes of a node.
    pub fn volumes_on(&self, node: NodeId) -> impl Iterator<Item = &VolumeRecord> {
        self.volumes.values().filter(move |volume| volume.local_node() == Some(node))
    }

    /// Whether its node was removed from the cluster or, if it is replicated, a recovery has found no whole replica.
    #[must_use]
    pub fn volume_is_lost(&self, volume: &VolumeRecord) -> bool {
        if let Some(replication) = volume.replication {
            return replication.group.is_some_and(|group| !self.partitions.contains_key(&group));
        }
        self.nodes.get(&volume.node).is_none_or(|node| node.lifecycle == NodeLifecycle::Removing)
    }

    /// The node to which its volumes tie a VM.
    #[must_use]
    pub fn volumes_node(&self, spec: &VmSpec) -> Option<NodeId> {
        mounts(spec).find_map(|mount| self.volumes.get(&mount.name)?.local_node())
    }

    /// Whether one of its volumes is being moved, so that the VM has to stop and follow it.
    #[must_use]
    pub fn awaits_volume(&self, spec: &VmSpec) -> bool {
        mounts(spec).filter_map(|mount| self.volumes.get(&mount.name)).any(VolumeRecord::is_converting)
    }

    pub(crate) fn volume_demand(&self, spec: &VmSpec) -> VolumeDemand {
        let volumes = || mounts(spec).filter_map(|mount| self.volumes.get(&mount.name));
        let local_on = self.volumes_node(spec);
        let obstacle = volumes().find_map(|volume| match volume.local_node() {
            _ if volume.is_converting() => Some(format!("volume {} is being moved", volume.name)),
            Some(node) if Some(node) != local_on => {
                Some("its volumes are on different nodes: see `muster volume update`".into())
            }
            _ => None,
        });
        let replicas = volumes().filter_map(|volume| self.partitions.get(&volume.group()?)).flat_map(|it| &it.replicas);
        VolumeDemand { obstacle, local_on, replicas_on: replicas.filter(|it| !it.retired).map(|it| it.node).collect() }
    }

    /// The planner may have chosen the node before a conversion began.
    pub(crate) fn check_volumes_at_assignment(&self, vm: base::VmId, node: NodeId) -> Checked {
        self.vms.get(&vm).map_or(Ok(()), |vm| self.check_volumes_on(&vm.spec, node))
    }

    pub(crate) fn check_volumes_on(&self, spec: &VmSpec, node: NodeId) -> Checked {
        if self.cluster_version < base::ClusterVersion::V5 {
            return Ok(());
        }
        let VolumeDemand { obstacle, local_on, .. } = self.volume_demand(spec);
        let elsewhere = local_on.filter(|it| *it != node).map(|_| "its volumes are on another node".to_owned());
        obstacle.or(elsewhere).map_or(Ok(()), not_now)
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
            if let Some(node) = node.filter(|node| volume.local_node().is_some_and(|own| own != *node)) {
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

    /// Local volumes do not move by themselves, so their node cannot leave without loss.
    pub(crate) fn check_no_volumes(&self, node: NodeId) -> Checked {
        let Some(volume) = self.volumes_on(node).next() else { return Ok(()) };
        not_now(format!(
            "the node has volumes, such as {}, which cannot move by themselves: run `muster node drain --move-volumes` first, or delete them",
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
            return not_now(format!("volume {} is lost: {}", volume.name, volume.cause_of_loss()));
        }
        match (volume.succeeded, volume.change()) {
            (None, None) => not_now(format!("volume {} could not be created: delete it and try again", volume.name)),
            (None, _) | (_, Some(VolumeChange::Restore(_) | VolumeChange::Delete | VolumeChange::Convert { .. })) => {
                check_idle(volume)
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn change_volume(&mut self, context: Context, name: &str, change: &VolumeChange) -> Applied {
        let mut volume = match change {
            VolumeChange::Create { node, size_mib, owner, replicas } => {
                replicas.map_or(Ok(()), |replicas| self.check_replicas(replicas))?;
                let replication = replicas.filter(|it| *it > 1).map(|replicas| Replication { replicas, group: None });
                self.new_volume(context, name, *node, *size_mib).map(|new| VolumeRecord {
                    owner: owner.clone(),
                    replication,
                    ..new
                })
            }
            VolumeChange::Clone { source, snapshot } => self.new_clone(context, name, source, snapshot.as_deref()),
            _ => self.find_volume(name).and_then(|volume| self.check_change(volume, change).map(|()| volume.clone())),
        }?;
        let task = context.index;
        // Replicas follow the tables by themselves, and the node of a lost volume will report nothing.
        let needs_no_node = match change {
            _ if volume.replication.is_none() => self.volume_is_lost(&volume),
            VolumeChange::Convert { replicas, .. } => *replicas > 1,
            change => change.frees_space(),
        };
        if volume.replication.is_some()
            && let Some(node) = self.node_of_writer(volume.id)
        {
            volume.node = node;
        }
        volume.task = Some(VolumeTask { id: task, change: change.clone() });
        for group in volume.groups().filter(|_| matches!(change, VolumeChange::Convert { .. })) {
            if let Some(record) = self.partitions.get_mut(&group) {
                record.stop_balancing();
            }
        }
        self.volumes.insert(name.to_owned(), volume.clone());
        if needs_no_node {
            self.finish_volume_task(context, name, task, &None);
        } else if volume.is_converting() {
            self.evict_users(context, &volume);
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
            replication: None,
            draft: None,
        })
    }

    fn new_clone(&self, context: Context, name: &str, source: &str, snapshot: Option<&str>) -> Checked<VolumeRecord> {
        let source = self.find_volume(source)?;
        // A replicated snapshot may have outlived its volume.
        if source.replication.is_none() || snapshot.is_none() {
            self.check_usable(source)?;
        }
        check_idle(source)?;
        self.check_no_moving_user(source)?;
        let snapshot = snapshot.map(|snapshot| find_snapshot(source, snapshot)).transpose()?;
        let mut able = self.nodes.keys().copied();
        let node = source.local_node().or_else(|| able.find(|node| self.takes_replicas(*node))).unwrap_or(source.node);
        let clone =
            self.new_volume(context, name, node, snapshot.map_or(source.size_mib, |snapshot| snapshot.size_mib))?;
        // Only the node of a writer can freeze it, even one that drains.
        let node = self.node_of_writer(source.id).unwrap_or(node);
        Ok(VolumeRecord { node, replication: source.replication.map(|it| Replication { group: None, ..it }), ..clone })
    }

    /// A volume that is being cloned from this one.
    pub(crate) fn clone_of(&self, volume: &VolumeRecord) -> Option<&VolumeRecord> {
        self.volumes.values().find(|other| {
            (other.node == volume.node || volume.replication.is_some())
                && matches!(other.change(), Some(VolumeChange::Clone { source, .. }) if *source == volume.name)
        })
    }

    fn check_change(&self, volume: &VolumeRecord, change: &VolumeChange) -> Checked {
        let name = &volume.name;
        let mut users = self.volume_users(volume.id).map(|(vm, _)| vm);
        if *change != VolumeChange::Delete {
            self.check_usable(volume)?;
        } else if volume.succeeded.is_none() && (volume.task.is_none() || self.volume_is_lost(volume)) {
            // Nothing has it, although the record of discarded files shares the id of their volume.
            return Ok(());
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
        self.check_no_moving_user(volume)?;
        if let Some(clone) = self.clone_of(volume) {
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
            VolumeChange::Convert { replicas, node } => self.check_conversion(volume, *replicas, *node),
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
        let Some(before) = self.volumes.get(name).cloned() else { return };
        let mut volume = before.clone();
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
        volume.draft = None;
        let is_deleted = failure.is_none() && current.change == VolumeChange::Delete;
        self.put_volume(&before, (!is_deleted).then_some(volume));
        if before.is_converting() {
            self.end_conversion(context, &before);
        }
    }
}

/// Records what a task has done, and returns its event.
fn complete(context: Context, volume: &mut VolumeRecord, task: &VolumeTask) -> serde_json::Value {
    volume.succeeded = Some(task.id);
    let mut drafted = volume.draft.take().into_iter().flat_map(|draft| draft.groups);
    let group = drafted.next();
    if let Some(replication) = volume.replication.as_mut().filter(|_| !matches!(task.change, VolumeChange::Snapshot(_)))
    {
        replication.group = group.or(replication.group);
    }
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
            volume.snapshots.push(VolumeSnapshot { id, name: name.clone(), size_mib, created, group });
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
        VolumeChange::Convert { replicas, node } => {
            let keeps_groups = volume.replication.is_some() && *replicas > 1;
            volume.replication =
                (*replicas > 1).then(|| Replication { replicas: *replicas, group: volume.group().or(group) });
            volume.snapshots.iter_mut().filter(|_| !keeps_groups).for_each(|snapshot| snapshot.group = drafted.next());
            if *replicas == 1 {
                volume.node = *node;
            }
            json!({ "event": "volume.updated", "replicas": replicas })
        }
        VolumeChange::Delete => json!({ "event": "volume.deleted" }),
    }
}
