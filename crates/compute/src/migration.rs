//! Live migration as state: a running guest moves to another node, and keeps its epoch and incarnation.
//!
//! ```text
//!                          the target reports `Received`             the target reports `Arrived`
//!   begin ──▶ Copying ───────────────────────────────────▶ Committed ────────────────────────────▶ Arrived
//!                └──▶ Aborted: a host reports `Failed` or falls silent, a user cancels, or the VM changes
//! ```
//!
//! The source halts the guest before it sends the last of its state. From then on neither host lets it run until its tables
//! show which of the two transitions out of `Copying` was committed. This module runs inside apply, from cluster version 5 on.

use base::simulation::{Plant, planted};
use base::{ErrorCode, NodeId, StartId, Wall};
use minicbor::{Decode, Encode};

use crate::lifecycle::Outcome;
use crate::service::shortened;
use crate::{Assignment, VmDesired, VmPhase, VmRecord};

/// A drain moves so many guests off its node at a time.
pub const DRAIN_MOVES_MAX: usize = 2;
/// A drain gives up moving a guest live after so many failures.
pub const DRAIN_ATTEMPTS_MAX: usize = 3;

/// The latest move of a VM.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Migration {
    /// The index in `__meta` of the command that began it.
    #[n(0)]
    pub id: u64,
    #[n(1)]
    pub guest: StartId,
    #[n(2)]
    pub from: NodeId,
    #[n(3)]
    pub to: NodeId,
    #[n(4)]
    pub stage: Stage,
    #[n(5)]
    pub began: Wall,
    /// When the stage last changed.
    #[n(6)]
    pub changed: Wall,
    /// The targets of the moves that have failed since the guest last moved, or its node last began to drain.
    #[n(7)]
    pub failed_on: Vec<NodeId>,
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Stage {
    /// The VM belongs to the source, and the target keeps room for it.
    #[n(0)]
    Copying,
    /// The VM belongs to the target, which has not continued the guest yet.
    #[n(1)]
    Committed,
    #[n(2)]
    Arrived {
        /// How long the guest was halted. Unknown if the target's daemon has restarted meanwhile.
        #[n(0)]
        pause_ms: Option<u64>,
    },
    #[n(3)]
    Aborted {
        #[n(0)]
        reason: String,
    },
}

/// What a host says about a move.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum MigrationReport {
    /// The target has all of the halted guest, and its disks are durable. This report commits the move.
    #[n(0)]
    Received,
    #[n(1)]
    Arrived {
        #[n(0)]
        pause_ms: Option<u64>,
    },
    /// This report aborts the move, unless that is committed.
    #[n(2)]
    Failed {
        #[n(0)]
        reason: String,
    },
}

/// The facts about a start that every later host of its guest must keep. A start without them cannot be moved.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Mobility {
    /// The processor model that the guest gets under KVM. Without one, it gets that of its first host.
    #[n(0)]
    pub cpu_model: Option<String>,
    /// The release of the QEMU that runs the guest. Its host may have installed a newer one since.
    #[n(1)]
    pub qemu: Option<(u32, u32)>,
}

/// What a node's reconciler asks of its hypervisors for a move.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MigrationAction {
    /// Copy the guest to `to`, and leave it halted.
    Send { id: u64, guest: StartId, to: NodeId },
    /// Start a halted hypervisor, and fill it from `from`. It never runs without [`MigrationAction::Continue`].
    Receive { id: u64, start: crate::VmStart, from: NodeId },
    /// The guest stays with the source: end the copy, and let the guest run if it is halted.
    Resume { guest: StartId },
    /// The guest belongs to the target: let it run. Answered with `Started`, or with `Exited` if it is no longer there.
    Continue { id: u64, guest: StartId, lease: crate::VmLease },
}

impl VmRecord {
    /// Its latest move, which may be that of an earlier guest.
    #[must_use]
    pub fn last_migration(&self) -> Option<&Migration> {
        self.service.as_ref()?.migration.as_deref()
    }

    /// The latest move of its current guest.
    #[must_use]
    pub fn migration(&self) -> Option<&Migration> {
        self.last_migration().filter(|it| it.guest == self.start_id() && self.reporting_node().is_some())
    }

    /// The node to which its guest is being copied.
    #[must_use]
    pub fn moving_to(&self) -> Option<NodeId> {
        self.migration().filter(|it| it.stage == Stage::Copying).map(|it| it.to)
    }

    /// Whether its guest is being copied, or waits to be continued.
    #[must_use]
    pub fn is_moving(&self) -> bool {
        self.migration().is_some_and(|it| matches!(it.stage, Stage::Copying | Stage::Committed))
    }

    #[must_use]
    pub fn mobility(&self) -> Option<&Mobility> {
        self.service.as_ref()?.mobility.as_ref()
    }

    /// Why its guest cannot move to any node.
    #[must_use]
    pub fn immobility(&self) -> Option<&'static str> {
        let is_attached = self.spec.options.as_ref().is_some_and(|options| options.program.attached);
        let reasons = [
            (self.desired != VmDesired::Running || self.phase != VmPhase::Running, "it is not running"),
            (self.spec.node.is_some(), "it is pinned to its node"),
            (is_attached, "a client is attached to it"),
            (self.spec.options.is_none(), "it was created before cluster version 3"),
            (self.mobility().is_none(), "its guest began before cluster version 5, or continues a suspension"),
        ];
        reasons.into_iter().find_map(|(holds, reason)| holds.then_some(reason))
    }

    fn migration_mut(&mut self) -> Option<&mut Migration> {
        self.service.as_mut()?.migration.as_deref_mut()
    }
}

/// Begins a move. The caller has checked that the VM and the target allow it.
pub fn begin(vm: &mut VmRecord, id: u64, from: NodeId, to: NodeId, now: Wall) -> Outcome {
    assert!(vm.is_on(from) && from != to, "VM {} is to move from node {from} to {to}: {:?}", vm.name, vm.assignment);
    assert_eq!(vm.moving_to(), None, "the guest of VM {} is copied to one node at a time", vm.name);
    let failed_on = vm.migration().map(|earlier| earlier.failed_on.clone()).unwrap_or_default();
    let guest = vm.start_id();
    let migration = Migration { id, guest, from, to, stage: Stage::Copying, began: now, changed: now, failed_on };
    vm.service.get_or_insert_default().migration = Some(Box::new(migration));
    Outcome::Same
}

/// Aborts the move `id`, unless it is decided.
pub fn abort(vm: &mut VmRecord, id: u64, reason: &str, now: Wall) -> Outcome {
    let Some(migration) = vm.migration_mut().filter(|it| it.id == id && it.stage == Stage::Copying) else {
        return decided(vm);
    };
    migration.stage = Stage::Aborted { reason: shortened(reason) };
    migration.changed = now;
    if migration.failed_on.len() < DRAIN_ATTEMPTS_MAX {
        migration.failed_on.push(migration.to);
    }
    Outcome::Same
}

/// Applies the report of `node` about the move `id`.
pub fn report(vm: &mut VmRecord, node: NodeId, id: u64, report: &MigrationReport, now: Wall) -> Outcome {
    let Some(migration) = vm.migration().filter(|it| it.id == id) else { return decided(vm) };
    let is_open = migration.stage == Stage::Copying
        || (matches!(migration.stage, Stage::Aborted { .. }) && planted(Plant::AbortedMoveCommitted));
    let stage = match report {
        MigrationReport::Failed { reason } if [migration.from, migration.to].contains(&node) => {
            return abort(vm, id, reason, now);
        }
        MigrationReport::Received if node == migration.to && is_open => Stage::Committed,
        MigrationReport::Arrived { pause_ms } if node == migration.to && migration.stage == Stage::Committed => {
            Stage::Arrived { pause_ms: *pause_ms }
        }
        _ => return decided(vm),
    };
    if stage == Stage::Committed {
        assert!(vm.is_on(migration.from), "the guest of VM {} has another owner than its move's source", vm.name);
        commit(vm, node, id);
    }
    if let Some(migration) = vm.migration_mut() {
        migration.stage = stage;
        migration.changed = now;
        migration.failed_on.clear();
    }
    Outcome::Same
}

fn commit(vm: &mut VmRecord, target: NodeId, id: u64) {
    vm.assignment = Some(Assignment { node: target, epoch: vm.epoch });
    vm.placement = "its guest was moved there".into();
    let grants = vm.service.iter_mut().filter_map(|service| service.volume_grants.as_mut()).flatten();
    grants.for_each(|grant| grant.revision = id);
}

fn decided(vm: &VmRecord) -> Outcome {
    Outcome::Refused(ErrorCode::StaleEpoch, format!("that move of VM {} is over", vm.name))
}

/// Completes any change of a VM: a guest that is stopped, changed or gone does not move.
pub fn settle(vm: &mut VmRecord, before: &VmRecord, now: Wall) {
    let Some(migration) = before.migration().filter(|it| it.stage == Stage::Copying) else { return };
    let reason = match vm.desired {
        VmDesired::Deleted => "the VM was deleted",
        _ if vm.revision() != before.revision() => "the VM's settings were updated",
        _ if vm.phase == VmPhase::Stopping => "the VM was stopped",
        _ if vm.phase != VmPhase::Running || vm.start_id() != before.start_id() => "the guest has ended",
        _ => return,
    };
    abort(vm, migration.id, reason, now);
}

/// Gives a drain that begins all of its attempts.
pub fn forget_failures(vm: &mut VmRecord) -> Outcome {
    if let Some(migration) = vm.migration_mut() {
        migration.failed_on.clear();
    }
    Outcome::Same
}
