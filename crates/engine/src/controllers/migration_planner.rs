//! The planner's decisions about live migration: it moves guests off nodes that hand over their work, and ends the moves of
//! hosts that have fallen silent, and of guests whose volumes have stalled.

use std::collections::BTreeSet;

use base::simulation::{Plant, planted};
use base::{ClusterVersion, Millis, NodeId, VmId};
use compute::VmRecord;
use compute::migration::{DRAIN_MOVES_MAX, Stage};
use metadata::{Command, DrainFate, Metadata, MoveChange, NodeLifecycle};

use crate::view::View;

/// A host counts as gone after this long. A shorter silence must not turn a move into a restart.
pub(super) const SILENT_AFTER: Millis = Millis(5_000);
/// A target that is stopping has fallen silent by then.
const RETRY_PAUSE: Millis = Millis(2_000);

#[derive(Default)]
pub(super) struct MigrationPlan {
    pub commands: Vec<Command>,
    /// The VMs that leave their nodes live, now or later. They are neither evicted nor replaced.
    pub live: BTreeSet<VmId>,
}

pub(super) fn plan_migrations(view: &View<'_>, is_silent: impl Fn(NodeId) -> bool) -> MigrationPlan {
    let metadata = view.metadata;
    let mut plan = MigrationPlan::default();
    if metadata.cluster_version < ClusterVersion::V5 {
        return plan;
    }
    plan.commands.extend(metadata.vms.values().filter_map(|vm| abort_if_stuck(metadata, vm, &is_silent)));
    let mut hosts = None;
    for (node, record) in &metadata.nodes {
        if !matches!(record.lifecycle, NodeLifecycle::Draining | NodeLifecycle::Leaving) {
            continue;
        }
        let hosts = hosts.get_or_insert_with(|| metadata.vm_hosts(None, |node| !is_silent(node)));
        let fates = metadata.drain_plan(*node, hosts);
        let moving = fates.iter().filter(|(_, fate)| matches!(fate, DrainFate::Moving(_))).count();
        let next = fates.iter().filter_map(|(vm, fate)| {
            let DrainFate::Moves(to) = *fate else { return None };
            let begin = Command::MoveVm { guest: vm.start_id(), change: MoveChange::Begin { to } };
            is_worth_trying(view, vm, to).then_some(begin)
        });
        plan.commands.extend(next.take(DRAIN_MOVES_MAX.saturating_sub(moving)));
        plan.live.extend(fates.iter().filter(|(_, fate)| fate.is_live()).map(|(vm, _)| vm.id));
    }
    plan
}

/// One restart of a target must not use up all attempts: those that begin while it stops or starts would fail too.
fn is_worth_trying(view: &View<'_>, vm: &VmRecord, to: NodeId) -> bool {
    let Some(failed) = vm.migration().filter(|it| it.failed_on.contains(&to)) else { return true };
    let is_steady = to == view.me() || view.peers.heard_for(to, view.now.mono) >= Some(SILENT_AFTER);
    is_steady && view.now.wall.0.abs_diff(failed.changed.0) >= RETRY_PAUSE.0
}

fn abort_if_stuck(metadata: &Metadata, vm: &VmRecord, is_silent: impl Fn(NodeId) -> bool) -> Option<Command> {
    let migration = vm.migration().filter(|it| it.stage == Stage::Copying && !planted(Plant::MoveOutlastsItsHosts))?;
    let reason = match [migration.from, migration.to].into_iter().find(|node| is_silent(*node)) {
        Some(silent) => format!("node {} does not answer", metadata.member_name(silent)),
        None => metadata.stall_of_volumes(vm, is_silent)?,
    };
    Some(Command::MoveVm { guest: migration.guest, change: MoveChange::Abort { id: migration.id, reason } })
}
