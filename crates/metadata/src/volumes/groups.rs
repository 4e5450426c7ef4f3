//! The Raft groups of replicated volumes: how tasks make them, and how VMs get them.

use base::simulation::{Plant, planted};
use base::{ClusterVersion, ErrorCode, GroupId, NodeId, VmId};
use compute::{VOLUME_REPLICAS_MAX, VmRecord, VolumeChange, VolumeDraft, VolumeGrant, VolumeRecord, VolumeStep};

use super::{Checked, mounts, not_now};
use crate::apply::{Applied, Context, refuse};
use crate::{CommandResult, Metadata, Need, PartitionRecord};

/// The record of a volume's group has this and the volume's name as its topic. No topic has a space in its name.
pub(crate) const GROUP_PREFIX: &str = "volume ";

impl PartitionRecord {
    /// The name of the volume to which the group belongs.
    #[must_use]
    pub fn volume(&self) -> Option<&str> {
        self.topic.strip_prefix(GROUP_PREFIX)
    }

    /// `TOPIC/PARTITION`, or `volume NAME`.
    #[must_use]
    pub fn title(&self) -> String {
        if self.group.is_volume() { self.topic.clone() } else { format!("{}/{}", self.topic, self.partition) }
    }
}

impl Metadata {
    #[must_use]
    pub fn volume_of(&self, record: &PartitionRecord) -> Option<&VolumeRecord> {
        self.volumes.get(record.volume()?)
    }

    /// Whether its replicas move off draining nodes. Those of a volume do if enough other nodes can have one.
    #[must_use]
    pub fn leaves_drained_nodes(&self, record: &PartitionRecord) -> bool {
        let is_usable = |node| match record.replica_on(node) {
            Some(_) => !self.is_ailing(record.group, node),
            None => self.can_take(node, record),
        };
        let mut active = self.nodes.keys().filter(|node| self.takes_replicas(**node) && is_usable(**node));
        record.group.is_volume() && active.nth(self.replica_target(record).saturating_sub(1)).is_some()
    }

    pub(super) fn check_replicas(&self, replicas: u8) -> Checked {
        if !(1..=VOLUME_REPLICAS_MAX).contains(&replicas) {
            return refuse(
                ErrorCode::InvalidArgument,
                format!("a volume has 1 to {VOLUME_REPLICAS_MAX} replicas, not {replicas}"),
            );
        }
        match self.staying().count() {
            nodes if nodes >= replicas.into() => Ok(()),
            nodes => not_now(format!(
                "{replicas} replicas need {replicas} nodes, but the cluster has {nodes}: add nodes, or ask for fewer"
            )),
        }
    }

    /// Replaces or removes a volume's record, and removes the groups that it no longer names.
    pub(super) fn put_volume(&mut self, before: &VolumeRecord, after: Option<VolumeRecord>) {
        for group in before.groups().filter(|group| after.iter().flat_map(VolumeRecord::groups).all(|it| it != *group))
        {
            self.partitions.remove(&group);
        }
        match after {
            Some(volume) => self.volumes.insert(before.name.clone(), volume),
            None => self.volumes.remove(&before.name),
        };
    }

    pub(crate) fn advance_volume_task(&mut self, context: Context, name: &str, task: u64, step: VolumeStep) -> Applied {
        let outdated = || refuse(ErrorCode::StaleEpoch, format!("that attempt to change volume {name} is over"));
        let is_current = |volume: &&VolumeRecord| volume.task.as_ref().is_some_and(|it| it.id == task);
        let Some(volume) = self.volumes.get(name).filter(is_current).cloned() else { return outdated() };
        match step {
            VolumeStep::Assign(node) if volume.replication.is_some() && !volume.is_converting() => {
                self.put_volume(&volume, Some(VolumeRecord { node, draft: None, ..volume.clone() }));
            }
            VolumeStep::Draft(node) if node == volume.worker() => {
                let draft = Some(VolumeDraft { id: context.index, groups: self.draft_groups(context, &volume)? });
                self.put_volume(&volume, Some(VolumeRecord { draft, ..volume.clone() }));
            }
            VolumeStep::Adopt(id) if volume.draft.as_ref().is_some_and(|draft| draft.id == id) => {
                if volume.next_replicas() == 1 {
                    self.check_active(volume.worker(), "volumes")?;
                }
                self.finish_volume_task(context, name, task, &None);
            }
            _ => return outdated(),
        }
        Ok(CommandResult::VolumeTask { task: context.index })
    }

    fn draft_groups(&mut self, context: Context, volume: &VolumeRecord) -> Checked<Vec<GroupId>> {
        if volume.next_replicas() == 1 {
            return Ok(Vec::new());
        }
        let replicas = self.staying().take(volume.next_replicas().into()).count();
        if 2 * self.staying().filter(|node| !context.silent.contains(&node.member.node)).count() <= replicas {
            return refuse(
                ErrorCode::Unreachable,
                format!("too few nodes answer for a majority of {replicas} replicas"),
            );
        }
        let count = 1 + if volume.is_converting() { volume.snapshots.len() } else { 0 };
        let topic = format!("{GROUP_PREFIX}{}", volume.name);
        let need = Need { mib: volume.size_mib, uses_store: false };
        let mut nodes = self
            .nodes_for_snapshot(context, volume)
            .filter(|nodes| nodes.len() == replicas && !planted(Plant::SnapshotPlacedApart));
        let mut groups = Vec::new();
        for _ in 0..count {
            let group = GroupId::of_volume(self.next.group + 1);
            let placed = nodes.clone().unwrap_or_else(|| self.place_partition(replicas, group, context.silent, need));
            // The snapshots that are converted with a volume lie with it too.
            nodes = (self.cluster_version >= ClusterVersion::V6).then(|| placed.clone());
            // The number keeps the metrics of a volume's groups apart.
            groups.push(self.create_group((&topic, None), (self.next.group + 1) as u32, placed));
        }
        Ok(groups)
    }

    /// A snapshot lies on the nodes of its volume if they can take it, so that it outlasts whatever the volume does. A restored volume stays there too.
    fn nodes_for_snapshot(&self, context: Context, volume: &VolumeRecord) -> Option<Vec<NodeId>> {
        let stays = matches!(volume.change(), Some(VolumeChange::Snapshot(_) | VolumeChange::Restore(_)));
        let record = self.partitions.get(&volume.group()?)?;
        let nodes = Vec::from_iter(self.replica_plan(record).keep.iter().map(|replica| replica.node));
        let can_take = |node: &NodeId| self.can_take(*node, record) && !context.silent.contains(node);
        (stays && self.cluster_version >= ClusterVersion::V6 && nodes.iter().all(can_take)).then_some(nodes)
    }

    /// The VMs whose guests may have a replicated volume open. Their settings may no longer name it.
    pub fn volume_guests(&self, id: u64) -> impl Iterator<Item = (&VmRecord, &VolumeGrant)> {
        let running = self.vms.values().filter(|vm| vm.reporting_node().is_some());
        running.filter_map(move |vm| Some((vm, vm.volume_grants().iter().find(|grant| grant.volume == id)?)))
    }

    pub(super) fn node_of_writer(&self, id: u64) -> Option<NodeId> {
        self.volume_guests(id)
            .filter(|(_, grant)| grant.writes)
            .max_by_key(|(_, grant)| grant.revision)?
            .0
            .reporting_node()
    }

    /// A guest keeps the grants with which it has begun.
    pub(crate) fn grant_volumes(&self, context: Context, vm: &mut VmRecord, before: &VmRecord) {
        let revision = match vm.reporting_node() {
            Some(_) if vm.start_id() == before.start_id() => return,
            Some(_) => context.index,
            None => 0,
        };
        let grants = mounts(&vm.spec).filter_map(|mount| {
            let group = self.volumes.get(&mount.name).filter(|volume| volume.id == mount.id)?.group()?;
            Some(VolumeGrant { volume: mount.id, group, revision, writes: !mount.read_only })
        });
        if let Some(service) = &mut vm.service {
            service.volume_grants = Some(Vec::from_iter(grants)).filter(|all| !all.is_empty());
        }
    }

    /// Only a leader serves reads, so leadership follows a VM that has started or moved.
    pub(crate) fn lead_volumes_beside(&mut self, vm: VmId) {
        let Some(vm) = self.vms.get(&vm) else { return };
        let Some(node) = vm.reporting_node() else { return };
        let groups: Vec<_> = vm.volume_grants().iter().map(|grant| grant.group).collect();
        for group in groups {
            let Some(record) = self.partitions.get_mut(&group) else { continue };
            if record.balancing().is_some_and(|(it, _)| it.to.first() != Some(&node)) {
                record.stop_balancing();
            }
            record.replicas.sort_by_key(|replica| replica.node != node);
            if let Some(volume) =
                record.volume().and_then(|name| self.volumes.get_mut(name)).filter(|it| it.task.is_none())
            {
                volume.node = node;
            }
        }
    }

    /// The same for a replica that is added on that VM's node.
    pub(crate) fn prefer_volume_node(&mut self, group: GroupId) {
        if let Some(node) = self.volume_of(&self.partitions[&group]).map(|volume| volume.node) {
            self.partitions[&group].replicas.sort_by_key(|replica| replica.node != node);
        }
    }
}
