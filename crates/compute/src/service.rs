//! What VMs with options add to the life cycle: exit codes, health, restart policies and updates. Like
//! [`crate::lifecycle`], this runs inside apply.

use base::{ErrorCode, Millis, NodeId, VmEpoch, Wall};
use minicbor::{Decode, Encode};

use crate::lifecycle::{self, Outcome, count_restart, enter, next_incarnation, refused, stopped};
use crate::limits::VM_RESTARTS_MAX;
use crate::{Fencing, GUEST_SHUTDOWN, LEASE_NODES_MIN, Restart, StartId, VmDesired, VmPhase, VmRecord, VmSpec};

/// How long a VM has to run before its settings count as working.
pub const STABLE_AFTER: Millis = Millis(5_000);
/// The longest pause before a restart.
const RESTART_PAUSE_MAX: Millis = Millis(60_000);
/// Characters that are kept of a text that a guest may have written.
const REASON_CHARS_MAX: usize = 1_000;

/// The state of a VM with options.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Service {
    /// Counts its updates.
    #[n(0)]
    pub revision: u64,
    #[n(1)]
    pub fencing: Fencing,
    /// How it ended last.
    #[n(2)]
    pub exit: Option<Exit>,
    /// The verdict of its health check in this start.
    #[n(3)]
    pub healthy: Option<bool>,
    /// It has run with these settings, so a start that fails is worth repeating.
    #[n(4)]
    pub has_run: bool,
    /// Where its lease expired, until it runs again. Such a node may answer and still be unable to run anything.
    #[n(5)]
    pub lost_on: Option<NodeId>,
    /// The settings that a rollback restores. Since cluster version 4.
    #[n(6)]
    pub previous: Option<Box<VmSpec>>,
    /// The nodes that could not start it, while others are being tried. Since cluster version 4.
    #[n(7)]
    pub failed_starts: Option<Vec<crate::relocation::FailedStart>>,
    /// Whether the last run with the current settings worked; none until such a run has ended. Since cluster version 4.
    #[n(8)]
    pub worked: Option<bool>,
    /// The ids of the volumes that its last guest got for writing. An update changes the settings before that guest has ended.
    /// Since cluster version 4.
    #[n(9)]
    pub written_volumes: Option<Vec<u64>>,
    /// The roles with which its last guest was started. Since cluster version 4.
    #[n(10)]
    pub roles_at_start: Option<Vec<auth::Grant>>,
    /// The saved state of a suspended VM, until it runs again. Since cluster version 4.
    #[n(11)]
    pub suspended: Option<Box<crate::ImageRef>>,
    /// This start began at cluster version 5 or later, so its network takes new egress rules while it runs.
    #[n(12)]
    pub takes_egress_changes: Option<bool>,
    /// The replicated volumes of its guest or, while it has none, of its settings. Never empty. Since cluster version 5.
    #[n(13)]
    pub volume_grants: Option<Vec<crate::VolumeGrant>>,
    /// Set if this start's guest can move to another node. Since cluster version 5.
    #[n(14)]
    pub mobility: Option<crate::migration::Mobility>,
    /// Since cluster version 5.
    #[n(15)]
    pub migration: Option<Box<crate::migration::Migration>>,
}

/// The end of a start.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Exit {
    /// None if the guest ended without its program's exit code.
    #[n(0)]
    pub code: Option<i32>,
    #[n(1)]
    pub reason: String,
}

impl VmSpec {
    /// What it would lose on another node. It stays even while its node is drained.
    #[must_use]
    pub fn tie(&self, is_replicated: impl Fn(&crate::VolumeMount) -> bool) -> Option<&'static str> {
        let options = self.options.as_ref()?;
        if !options.disks.volumes.iter().all(is_replicated) {
            Some("it has a volume")
        } else if options.disks.keep_root {
            Some("it keeps its root disk")
        } else {
            (options.program.attached && options.policy.attempt.is_none()).then_some("a client is attached to it")
        }
    }

    /// Why it is not started elsewhere when its node is lost, in a cluster of so many nodes.
    #[must_use]
    pub fn no_failover(
        &self,
        nodes: usize,
        is_replicated: impl Fn(&crate::VolumeMount) -> bool,
    ) -> Option<&'static str> {
        match &self.options {
            None => Some("it was created before cluster version 3"),
            Some(options) if !options.policy.failover => Some("it is turned off"),
            Some(_) if self.node.is_some() => Some("it is pinned to its node"),
            Some(_) => self
                .tie(is_replicated)
                .or((nodes < LEASE_NODES_MIN).then_some("the cluster has fewer than three nodes")),
        }
    }

    #[must_use]
    pub fn keeps_root(&self) -> bool {
        self.options.as_ref().is_some_and(|options| options.disks.keep_root)
    }

    /// Its image, unless that is built in.
    #[must_use]
    pub fn imported_image(&self) -> Option<&crate::ImageRef> {
        self.options.as_ref()?.image.as_ref()
    }

    /// The lease with which it is deleted.
    #[must_use]
    pub fn owner(&self) -> Option<base::LeaseId> {
        self.options.as_ref()?.policy.owner.map(base::LeaseId)
    }

    #[must_use]
    pub fn restart(&self) -> Restart {
        self.options.as_ref().map(|options| options.policy.restart).unwrap_or_default()
    }

    /// Without the settings that only the cluster looks at, which can change under a running guest.
    fn for_host(&self) -> VmSpec {
        let mut spec = self.clone();
        if let Some(options) = &mut spec.options {
            options.policy = crate::Policy { failover: options.policy.failover, ..Default::default() };
        }
        spec
    }
}

impl VmRecord {
    #[must_use]
    pub fn volume_grants(&self) -> &[crate::VolumeGrant] {
        self.service.as_ref().and_then(|service| service.volume_grants.as_deref()).unwrap_or_default()
    }

    pub(crate) fn is_replicated(&self, mount: &crate::VolumeMount) -> bool {
        self.volume_grants().iter().any(|grant| grant.volume == mount.id)
    }

    /// See [`VmSpec::tie`].
    #[must_use]
    pub fn tie(&self) -> Option<&'static str> {
        self.spec.tie(|mount| self.is_replicated(mount))
    }

    /// See [`VmSpec::no_failover`].
    #[must_use]
    pub fn no_failover(&self, nodes: usize) -> Option<&'static str> {
        self.spec.no_failover(nodes, |mount| self.is_replicated(mount))
    }

    /// Whether its guest has to start again to get these settings, even if it stays on its node.
    #[must_use]
    pub fn needs_restart_for(&self, spec: &VmSpec) -> bool {
        let mut specs = [self.spec.for_host(), spec.for_host()];
        if self.service.as_ref().is_some_and(|service| service.takes_egress_changes == Some(true)) {
            specs.iter_mut().filter_map(|spec| spec.options.as_mut()).for_each(|options| options.network.egress = None);
        }
        specs[0] != specs[1]
    }

    /// How long its node waits before it starts it: not at all the first time, then 1 s, 2 s, 4 s and so on.
    #[must_use]
    pub fn restart_pause(&self) -> Millis {
        match self.restarts {
            2.. if self.service.is_some() && self.phase == VmPhase::Restarting => {
                Millis(1_000 << (self.restarts - 2).min(16)).min(RESTART_PAUSE_MAX)
            }
            _ => Millis(0),
        }
    }

    #[must_use]
    pub fn exit(&self) -> Option<&Exit> {
        self.service.as_ref()?.exit.as_ref()
    }

    /// `starting`, `healthy` or `unhealthy`, while it runs and has a health check.
    #[must_use]
    pub fn health(&self) -> Option<&'static str> {
        self.spec.options.as_ref()?.health_check().filter(|_| self.phase == VmPhase::Running)?;
        Some(match self.service.as_ref()?.healthy {
            None => "starting",
            Some(true) => "healthy",
            Some(false) => "unhealthy",
        })
    }

    /// The node on whose reports its phase depends. A VM that has ended stays so without its node.
    #[must_use]
    pub fn reporting_node(&self) -> Option<NodeId> {
        self.assignment
            .filter(|_| !matches!(self.phase, VmPhase::Stopped | VmPhase::Failed))
            .map(|assignment| assignment.node)
    }

    /// Whether it runs, passes its health check if it has one, and its node has reported no trouble.
    #[must_use]
    pub fn is_well(&self) -> bool {
        self.phase == VmPhase::Running
            && self.reason.is_empty()
            && self.health().is_none_or(|health| health == "healthy")
    }

    /// The settings that a rollback restores.
    #[must_use]
    pub fn previous_spec(&self) -> Option<&VmSpec> {
        self.service.as_ref()?.previous.as_deref()
    }

    #[must_use]
    pub fn revision(&self) -> u64 {
        self.service.as_ref().map_or(0, |service| service.revision)
    }
}

/// Completes any change of a VM that was at the start `before`, in a cluster of so many nodes.
pub fn settle(vm: &mut VmRecord, before: StartId, nodes: usize) {
    let begins = vm.start_id() != before;
    let fails_over = vm.no_failover(nodes).is_none();
    let Some(service) = &mut vm.service else { return };
    if begins {
        service.roles_at_start = vm.spec.roles().map(<[_]>::to_vec);
    }
    if matches!(vm.phase, VmPhase::Running | VmPhase::Stopped | VmPhase::Failed) {
        service.failed_starts = None;
    }
    if vm.assignment.is_none() || matches!(vm.phase, VmPhase::Stopped | VmPhase::Failed) {
        (service.fencing, service.healthy) = (Fencing::Off, None);
        // Only a user starts it from these phases, who wants to be told at once if that fails.
        service.has_run &= !matches!(vm.phase, VmPhase::Stopped | VmPhase::Failed);
    } else if begins {
        // The start before has ended, and this one cannot begin without a lease.
        (service.fencing, service.healthy) = (if fails_over { Fencing::On } else { Fencing::Off }, None);
    } else if vm.phase == VmPhase::Running {
        (service.has_run, service.lost_on) = (true, None);
        service.suspended = None;
        if fails_over && service.fencing == Fencing::Off {
            service.fencing = Fencing::Requested;
        }
    }
}

/// Frees a running guest of its lease, in a cluster that has become too small for failover. Since cluster version 4.
pub fn release_lease(vm: &mut VmRecord) {
    if let Some(service) = vm.service.as_mut().filter(|_| vm.phase == VmPhase::Running) {
        service.fencing = Fencing::Off;
    }
}

/// Whether the VM is well, and has run for long enough to trust its settings.
fn is_proven(vm: &VmRecord, now: Wall) -> bool {
    let proven_after = if vm.restarts == 0 { STABLE_AFTER.0.cast_signed() } else { lifecycle::SHORT_RUN_MS };
    vm.is_well() && now.0 - vm.changed.0 >= proven_after
}

/// Remembers whether a run worked when a change ends it, because a stopped VM has no health. Since cluster version 4.
pub fn judge_run(vm: &mut VmRecord, before: &VmRecord, now: Wall) {
    let has_new_settings = vm.revision() != before.revision() && vm.spec.for_host() != before.spec.for_host();
    let Some(service) = &mut vm.service else { return };
    if has_new_settings {
        service.worked = None;
    } else if before.phase == VmPhase::Running && vm.phase != VmPhase::Running {
        // A program that succeeds skips the phase Stopping, and may be as short as it likes.
        let has_succeeded = vm.phase == VmPhase::Stopped && before.is_well();
        let has_crashed = matches!(vm.phase, VmPhase::Restarting | VmPhase::Failed);
        service.worked = Some(has_succeeded || (!has_crashed && is_proven(before, now)));
    }
}

/// Drops the settings that a rollback would restore.
pub fn forget_previous(vm: &mut VmRecord) -> Outcome {
    if let Some(service) = &mut vm.service {
        service.previous = None;
    }
    Outcome::Same
}

/// Keeps the settings for a rollback, before an update replaces them. Settings that do not work never displace earlier
/// ones. Since cluster version 4.
pub fn keep_for_rollback(vm: &mut VmRecord, now: Wall) {
    let works = match vm.phase {
        VmPhase::Stopping | VmPhase::Stopped if vm.desired == VmDesired::Stopped => {
            vm.reason != lifecycle::NEVER_RAN && vm.service.as_ref().is_some_and(|service| service.worked == Some(true))
        }
        _ => is_proven(vm, now),
    };
    let service = vm.service.get_or_insert_default();
    if works || service.previous.is_none() {
        let mut spec = vm.spec.clone();
        // A VM cannot go back to having no options. The default ones do not fail over either.
        spec.options.get_or_insert_default();
        service.previous = Some(Box::new(spec));
    }
}

/// The lease of a start has expired, so its guest is paused or dead.
pub fn expire(vm: &mut VmRecord, start: StartId, reason: &str, now: Wall) -> Outcome {
    if vm.start_id() != start || !vm.is_fenced() {
        return Outcome::Refused(ErrorCode::StaleEpoch, format!("VM {} no longer has that lease", vm.name));
    }
    if let Some(service) = &mut vm.service {
        service.lost_on = vm.assignment.map(|assignment| assignment.node);
    }
    lifecycle::evict(vm, start.epoch, true, reason, now)
}

/// Replaces the settings, and restarts the guest if they concern it. It is placed again unless it is on `stay_on`.
pub fn update(vm: &mut VmRecord, revision: u64, spec: &VmSpec, stay_on: Option<NodeId>, now: Wall) -> Outcome {
    if vm.desired == VmDesired::Deleted {
        return refused(vm, "is being deleted");
    }
    if vm.suspended().is_some() {
        return refused(vm, "is suspended: resume it, or discard its memory with `muster vm stop`");
    }
    if vm.revision() != revision {
        return refused(vm, "was updated by somebody else meanwhile; try again");
    }
    let moves = vm.assignment.is_some_and(|assignment| Some(assignment.node) != stay_on);
    let restarts = moves || vm.needs_restart_for(spec);
    vm.spec = spec.clone();
    let service = vm.service.get_or_insert_default();
    service.revision += 1;
    service.failed_starts = None;
    if restarts {
        (service.has_run, vm.restarts) = (false, 0);
    }
    match vm.phase {
        // The planner may have chosen a node for the old settings: that assignment is refused now.
        VmPhase::Pending => vm.epoch = VmEpoch(vm.epoch.0 + 1),
        VmPhase::Stopped | VmPhase::Failed => {
            (vm.assignment, vm.leaves) = (vm.assignment.filter(|_| !moves), false);
            if vm.desired == VmDesired::Running {
                return lifecycle::start(vm, now);
            }
        }
        VmPhase::Stopping => vm.leaves |= moves,
        _ if restarts => {
            vm.leaves = moves;
            return enter(vm, VmPhase::Stopping, "its settings were updated".into(), now);
        }
        _ => {}
    }
    Outcome::Same
}

/// The guest has ended, with its program's exit code if it told one.
pub(crate) fn ended(vm: &mut VmRecord, code: Option<i32>, reason: &str, now: Wall) -> Outcome {
    if matches!(vm.phase, VmPhase::Failed | VmPhase::Stopped) {
        return Outcome::Same;
    }
    let reason = match code {
        Some(code) if reason.is_empty() => format!("exit code {code}"),
        _ => shortened(reason),
    };
    if let Some(service) = &mut vm.service {
        service.exit = Some(Exit { code, reason: reason.clone() });
    }
    let policy = vm.spec.restart();
    let success = is_success(code, &reason);
    if vm.desired != VmDesired::Running || vm.phase == VmPhase::Stopping || (success && policy != Restart::Always) {
        return stopped(vm, &reason, now);
    }
    if policy == Restart::Never {
        return enter(vm, VmPhase::Failed, reason, now);
    }
    count_restart(vm, now);
    if policy == Restart::OnFailure && vm.restarts > VM_RESTARTS_MAX {
        return lifecycle::give_up(vm, &reason, now);
    }
    let outcome = next_incarnation(vm, VmPhase::Restarting, reason, now);
    if let Millis(pause @ 1..) = vm.restart_pause() {
        vm.reason += &format!("; starts again after {} s", pause / 1_000);
    }
    outcome
}

pub(crate) fn is_success(code: Option<i32>, reason: &str) -> bool {
    code.map_or(reason == GUEST_SHUTDOWN, |code| code == 0)
}

pub(crate) fn checked(vm: &mut VmRecord, healthy: bool, detail: &str) -> Outcome {
    if let Some(service) = &mut vm.service {
        service.healthy = Some(healthy);
        if vm.phase == VmPhase::Running {
            vm.reason = if healthy { String::new() } else { shortened(detail) };
        }
    }
    Outcome::Same
}

pub(crate) fn fenced(vm: &mut VmRecord) -> Outcome {
    if let Some(service) = vm.service.as_mut().filter(|service| service.fencing == Fencing::Requested) {
        service.fencing = Fencing::On;
    }
    Outcome::Same
}

pub(crate) fn shortened(text: &str) -> String {
    text.trim().chars().take(REASON_CHARS_MAX).collect()
}
