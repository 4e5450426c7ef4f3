//! Live migration in the tables: where a guest can move, what a drain does with each guest, and how volumes follow.
//! The stages of one move are [`compute::migration`]'s.

use base::simulation::{Plant, planted};
use base::{ClusterVersion, ErrorCode, NodeId, StartId, VmId};
use compute::migration::{self, DRAIN_ATTEMPTS_MAX, Migration, MigrationReport, Mobility, Stage};
use compute::{Demand, Host, Placement, Platform, VmDesired, VmRecord, VolumeDemand, VolumeRecord, place};
use minicbor::{Decode, Encode};
use serde_json::json;

use crate::apply::{Applied, Context, Refusal, not_found, refuse};
use crate::cluster_settings::{CPU_MODEL, CPU_MODEL_OF_HOST, DRAIN_LIVE};
use crate::volumes::mounts;
use crate::{Metadata, NodeLifecycle};

/// What users and the planner do to a move. Hosts send [reports](MigrationReport) instead.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum MoveChange {
    #[n(0)]
    Begin {
        #[n(0)]
        to: NodeId,
    },
    #[n(1)]
    Abort {
        #[n(0)]
        id: u64,
        #[n(1)]
        reason: String,
    },
}

/// Why a guest does not begin to move.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum MoveObstacle {
    /// It ends by itself.
    #[error("{0}")]
    Passing(String),
    #[error("{0}")]
    Lasting(String),
}

/// What a drain does with one guest.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DrainFate {
    /// It is being copied to this node.
    Moving(NodeId),
    /// It moves to this node in its turn.
    Moves(NodeId),
    /// It moves once this obstacle has passed.
    Waits(String),
    /// It is restarted or replaced, or it stays, as if there were no live migration.
    Unmovable(String),
}

impl DrainFate {
    #[must_use]
    pub fn is_live(&self) -> bool {
        !matches!(self, DrainFate::Unmovable(_))
    }
}

impl Metadata {
    /// The node to which the guest can move now: `wanted`, or else the best of `hosts`.
    ///
    /// # Errors
    /// With a text that follows "VM NAME cannot move:".
    pub fn migration_target(
        &self,
        vm: &VmRecord,
        wanted: Option<NodeId>,
        hosts: &[Host],
    ) -> Result<NodeId, MoveObstacle> {
        if let Some(reason) = vm.immobility().map(str::to_owned).or_else(|| self.shared_volume(vm)) {
            return Err(MoveObstacle::Lasting(reason));
        }
        if vm.is_moving() {
            return Err(MoveObstacle::Passing("it is moving already".into()));
        }
        let is_silent = |node| hosts.iter().any(|host| host.node == node && !host.reachable);
        if let Some(reason) = self.stall_of_volumes(vm, is_silent) {
            return Err(MoveObstacle::Passing(reason));
        }
        let target = self.choose_target(vm, wanted, hosts).map_err(MoveObstacle::Lasting)?;
        for volume in self.volumes_of(vm) {
            if let Some(change) = volume.change() {
                return Err(MoveObstacle::Passing(format!("volume {} is busy ({})", volume.name, change.state())));
            }
            if self.clone_of(volume).is_some() {
                return Err(MoveObstacle::Passing(format!("volume {} is being cloned", volume.name)));
            }
            if volume.replication.is_none() && self.volumes_on(target).any(|other| other.id == volume.id) {
                let node = self.member_name(target);
                return Err(MoveObstacle::Passing(format!(
                    "{node} is removing its old copy of volume {}",
                    volume.name
                )));
            }
        }
        Ok(target)
    }

    /// Says which volume makes the guest's writes wait. QEMU would halt such a guest for a move, and keep it halted until they end.
    pub fn stall_of_volumes(&self, vm: &VmRecord, is_silent: impl Fn(NodeId) -> bool) -> Option<String> {
        let is_stalled = |group| self.is_stalled(group, &is_silent) && !planted(Plant::StalledGuestMoved);
        let volume = self.volumes_of(vm).find(|volume| volume.group().is_some_and(is_stalled))?;
        Some(format!("volume {} is stalled: its nodes lack space, or do not answer", volume.name))
    }

    fn choose_target(&self, vm: &VmRecord, wanted: Option<NodeId>, hosts: &[Host]) -> Result<NodeId, String> {
        let usual = self.vm_demand(vm, &vm.spec);
        let demand = Demand {
            root_on: None,
            volumes: VolumeDemand { local_on: None, ..usual.volumes.clone() },
            failed_on: vm.migration().map(|it| it.failed_on.clone()).unwrap_or_default(),
            ..usual
        };
        let mut source = vm.reporting_node().map(|node| self.platform(node)).unwrap_or_default();
        source.qemu = vm.mobility().and_then(|it| it.qemu).unwrap_or(source.qemu);
        let has_cpu_model = vm.mobility().is_some_and(|it| it.cpu_model.is_some());
        let judged = |host: &Host| {
            let differs = || self.platform(host.node).refusal(&source, has_cpu_model);
            let closed = host.closed.clone().or_else(|| host.hypervisors.first().and_then(|_| differs()));
            Host { closed, ..host.clone() }
        };
        let others = hosts.iter().filter(|host| !vm.is_on(host.node));
        let candidates: Vec<Host> = others.filter(|host| wanted.is_none_or(|it| it == host.node)).map(judged).collect();
        match (wanted, candidates.first()) {
            (Some(node), None) if vm.is_on(node) => Err(format!("it runs on {} already", self.member_name(node))),
            (_, None) => Err("there is no other node".into()),
            (Some(_), Some(host)) => {
                host.refusal(&demand).map_or(Ok(host.node), |why| Err(format!("{}: {why}", host.name)))
            }
            (None, Some(_)) => match place(&demand, &candidates) {
                Placement::On { node, .. } => Ok(node),
                Placement::Nowhere { reason } => Err(reason),
            },
        }
    }

    fn platform(&self, node: NodeId) -> Platform {
        let Some(capabilities) = self.nodes.get(&node).map(|it| &it.member.capabilities) else {
            return Platform::default();
        };
        // A hypervisor reads like `qemu 7.2.22 (tcg)`.
        let version = capabilities.hypervisors.first().and_then(|it| it.split(' ').nth(1));
        Platform {
            qemu: compute::qemu_release(version.unwrap_or_default()),
            accelerator: capabilities.accelerator.clone(),
            processor: capabilities.processor.clone().unwrap_or_default(),
        }
    }

    /// The volumes in the VM's settings.
    pub fn volumes_of<'a>(&'a self, vm: &'a VmRecord) -> impl Iterator<Item = &'a VolumeRecord> {
        mounts(&vm.spec).filter_map(|mount| self.volumes.get(&mount.name))
    }

    /// A local volume goes with the guest, so nothing else may depend on its node.
    fn shared_volume(&self, vm: &VmRecord) -> Option<String> {
        self.volumes_of(vm).filter(|volume| volume.replication.is_none()).find_map(|volume| {
            let mut others =
                self.volume_claims(volume.id).filter(|(name, ..)| ![&vm.name, vm.owner_name()].contains(name));
            Some(format!("it shares the local volume {} with {}", volume.name, others.next()?.0))
        })
    }

    /// The VM that has this volume and is moving. The volume takes no task meanwhile.
    #[must_use]
    pub fn moving_user(&self, volume: &VolumeRecord) -> Option<&VmRecord> {
        self.volume_users(volume.id).map(|(vm, _)| vm).find(|vm| vm.is_moving())
    }

    /// What a drain of `node` does with each VM that should run there. The guests that move are added to `hosts`.
    pub fn drain_plan(&self, node: NodeId, hosts: &mut [Host]) -> Vec<(&VmRecord, DrainFate)> {
        let is_draining = self.nodes.get(&node).is_some_and(|it| it.lifecycle.hands_over());
        let mut plan = Vec::new();
        for vm in self.vms.values().filter(|vm| vm.reporting_node() == Some(node) && vm.desired == VmDesired::Running) {
            let fate = if is_draining {
                self.drain_fate(vm, node, hosts)
            } else {
                // A drain forgets earlier failures when it begins, so its plan does too.
                let mut fresh = vm.clone();
                let _ = migration::forget_failures(&mut fresh);
                self.drain_fate(&fresh, node, hosts)
            };
            if let DrainFate::Moves(target) = fate {
                hosts.iter_mut().filter(|host| host.node == target).for_each(|host| host.add(&vm.name, &vm.spec));
            }
            plan.push((vm, fate));
        }
        plan
    }

    fn drain_fate(&self, vm: &VmRecord, node: NodeId, hosts: &[Host]) -> DrainFate {
        if let Some(target) = vm.moving_to() {
            return DrainFate::Moving(target);
        }
        let reason = match vm.migration() {
            _ if self.cluster_version < ClusterVersion::V5 => "live migration needs cluster version 5".into(),
            _ if self.cluster_setting(DRAIN_LIVE) == Some(false) => format!("{DRAIN_LIVE} is false"),
            _ if hosts.iter().any(|host| host.node == node && !host.reachable) => "its node does not answer".into(),
            _ if self.app_of(vm.id).is_some_and(|(_, replica)| replica.retired) => "its app has retired it".into(),
            Some(Migration { stage: Stage::Aborted { reason }, failed_on, .. })
                if failed_on.len() >= DRAIN_ATTEMPTS_MAX =>
            {
                format!("{DRAIN_ATTEMPTS_MAX} moves have failed, the last because {reason}")
            }
            _ => match self.migration_target(vm, None, hosts) {
                Ok(target) => return DrainFate::Moves(target),
                Err(MoveObstacle::Passing(reason)) => return DrainFate::Waits(reason),
                Err(MoveObstacle::Lasting(reason)) => match self.silent_target(vm, hosts) {
                    Some(node) => return DrainFate::Waits(format!("{} does not answer", self.member_name(node))),
                    None => reason,
                },
            },
        };
        DrainFate::Unmovable(reason)
    }

    /// A node that could take the guest if it answered. The wait for it ends when it counts as lost.
    fn silent_target(&self, vm: &VmRecord, hosts: &[Host]) -> Option<NodeId> {
        let silent = hosts.iter().filter(|host| !host.reachable && self.takes_replicas(host.node));
        let returned = Vec::from_iter(silent.map(|host| Host { reachable: true, ..host.clone() }));
        self.choose_target(vm, None, &returned).ok().filter(|_| !planted(Plant::DrainTakesSilenceAsFinal))
    }

    pub(crate) fn move_vm(&mut self, context: Context, guest: StartId, change: &MoveChange) -> Applied {
        let vm = self.vms.get(&guest.vm).ok_or_else(|| not_found(format!("there is no VM with id {}", guest.vm)))?;
        match change {
            MoveChange::Begin { to } => {
                let cannot = |why: String| Refusal {
                    code: ErrorCode::FailedPrecondition,
                    message: format!("VM {} cannot move: {why}", vm.name),
                };
                let from = vm.reporting_node().filter(|_| vm.start_id() == guest);
                let from = from.ok_or_else(|| cannot("it was stopped or restarted meanwhile".into()))?;
                let hosts = self.vm_hosts(None, |_| true);
                self.migration_target(vm, Some(*to), &hosts).map_err(|obstacle| cannot(obstacle.to_string()))?;
                self.change_vm_by_id(context, guest.vm, |vm| {
                    migration::begin(vm, context.index, from, *to, context.now)
                })
            }
            MoveChange::Abort { id, reason } => {
                self.change_vm_by_id(context, guest.vm, |vm| migration::abort(vm, *id, reason, context.now))
            }
        }
    }

    pub(crate) fn report_migration(
        &mut self,
        context: Context,
        node: NodeId,
        vm: VmId,
        id: u64,
        report: &MigrationReport,
    ) -> Applied {
        let is_removed = self.nodes.get(&node).is_none_or(|it| it.lifecycle == NodeLifecycle::Removing);
        let obstacle = self.vms.get(&vm).and_then(|vm| self.shared_volume(vm));
        let obstacle = obstacle.or_else(|| is_removed.then(|| "the target is being removed".to_owned()));
        self.change_vm_by_id(context, vm, |vm| match obstacle.filter(|_| *report == MigrationReport::Received) {
            Some(reason) => migration::abort(vm, id, &reason, context.now),
            None => migration::report(vm, node, id, report, context.now),
        })
    }

    /// The lifecycle of `node` has changed. A drain that begins has all of its attempts, and one that ends takes its moves along.
    pub(crate) fn review_migrations(&mut self, context: Context, node: NodeId, before: NodeLifecycle) {
        let lifecycle = self.nodes[&node].lifecycle;
        let reason = format!("node {} is {}", self.member_name(node), lifecycle.as_str());
        let concerned = self.vms.values().filter_map(|vm| Some((vm.id, vm.migration()?.clone())));
        for (vm, migration) in concerned.collect::<Vec<_>>() {
            let is_resumed = before == NodeLifecycle::Draining && lifecycle == NodeLifecycle::Active;
            // A refusal says that the move is decided already.
            if (migration.from == node && is_resumed) || (migration.to == node && lifecycle != NodeLifecycle::Active) {
                let _ =
                    self.change_vm_by_id(context, vm, |vm| migration::abort(vm, migration.id, &reason, context.now));
            } else if migration.from == node && lifecycle.hands_over() {
                let _ = self.change_vm_by_id(context, vm, migration::forget_failures);
            }
        }
    }

    /// The facts of a start that begins now. A resumed guest has disks in an image that is deleted once it runs.
    pub(crate) fn mobility_of_start(&self, vm: &VmRecord) -> Option<Mobility> {
        let cpu_model = match vm.spec.options.as_ref()?.template() {
            Some(template) => template.cpu_model.clone(),
            None => self.cluster_setting::<String>(CPU_MODEL).filter(|model| model != CPU_MODEL_OF_HOST),
        };
        (self.cluster_version >= ClusterVersion::V5 && vm.suspended().is_none())
            .then_some(Mobility { cpu_model, qemu: None })
    }

    /// Notes the QEMU of a guest that has just started or arrived.
    pub(crate) fn note_qemu(&self, vm: &mut VmRecord, before: &VmRecord) {
        let runs_on = |vm: &VmRecord| vm.reporting_node().filter(|_| vm.phase == compute::VmPhase::Running);
        let Some(node) = runs_on(vm).filter(|node| runs_on(before) != Some(*node)) else { return };
        if let Some(mobility) = vm.service.as_mut().and_then(|service| service.mobility.as_mut()) {
            mobility.qemu = Some(self.platform(node).qemu);
        }
    }

    /// Publishes a change of the VM's move, and lets its volumes follow the decision.
    pub(crate) fn migration_changed(&mut self, context: Context, before: &VmRecord) {
        let Some(after) = self.vms.get(&before.id).and_then(VmRecord::last_migration).cloned() else { return };
        if before.last_migration().is_some_and(|it| it.id == after.id && it.stage == after.stage) {
            return;
        }
        let [source, target] = [after.from, after.to].map(|node| self.member_name(node));
        let mut event = json!({ "vm": before.name, "vm_id": before.id.0, "source": source, "target": target });
        match &after.stage {
            Stage::Copying => event["event"] = "vm.moving".into(),
            Stage::Committed => {
                self.lead_volumes_beside(before.id);
                return self.keep_local_volumes(context, before, after.to, after.from);
            }
            Stage::Arrived { pause_ms } => {
                event["event"] = "vm.moved".into();
                event["pause_ms"] = json!(pause_ms);
            }
            Stage::Aborted { reason } => {
                event["event"] = "vm.move_aborted".into();
                event["reason"] = json!(reason);
                self.keep_local_volumes(context, before, after.from, after.to);
            }
        }
        self.publish(context, &before.name, event);
    }

    /// The local volumes of `vm` are on the node `kept` from now on, and their files on `other` are removed.
    fn keep_local_volumes(&mut self, context: Context, vm: &VmRecord, kept: NodeId, other: NodeId) {
        let local: Vec<_> = self.volumes_of(vm).filter(|it| it.replication.is_none()).cloned().collect();
        for volume in local.into_iter().filter(|_| !planted(Plant::MoveLeavesVolumes)) {
            self.discard_files_as(format!("discarded.{}.{}", context.index, volume.id), context.index, &volume, other);
            self.volumes.insert(volume.name.clone(), VolumeRecord { node: kept, ..volume });
        }
    }

    pub(crate) fn check_no_moving_user(&self, volume: &VolumeRecord) -> Result<(), Refusal> {
        let Some(vm) = self.moving_user(volume) else { return Ok(()) };
        let message = format!("volume {} is busy: VM {} is moving; try again after that", volume.name, vm.name);
        refuse(ErrorCode::FailedPrecondition, message)
    }
}

/// An update names the node on which its author saw the VM. If the guest has moved since, the update would take the VM from its
/// new node, and a kept root disk would be lost.
pub(crate) fn check_not_moved(vm: &VmRecord, stay_on: Option<NodeId>) -> Result<(), Refusal> {
    let is_elsewhere = stay_on.zip(vm.assignment).is_some_and(|(seen, assignment)| seen != assignment.node);
    if is_elsewhere && vm.last_migration().is_some() {
        return refuse(ErrorCode::FailedPrecondition, format!("VM {} has moved meanwhile; try again", vm.name));
    }
    Ok(())
}
