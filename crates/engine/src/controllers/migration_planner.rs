//! The planner's decisions about live migration: it moves guests off nodes that hand over their work, and ends the moves of
//! hosts that have fallen silent.

use std::collections::BTreeSet;

use base::simulation::{Plant, planted};
use base::{ClusterVersion, Millis, NodeId, VmId};
use compute::VmRecord;
use compute::migration::{DRAIN_MOVES_MAX, Stage};
use metadata::{Command, DrainFate, Metadata, MoveChange, NodeLifecycle};

/// A host counts as gone after this long. A shorter silence must not turn a move into a restart.
pub(super) const SILENT_AFTER: Millis = Millis(5_000);

#[derive(Default)]
pub(super) struct MigrationPlan {
    pub commands: Vec<Command>,
    /// The VMs that leave their nodes live, now or later. They are neither evicted nor replaced.
    pub live: BTreeSet<VmId>,
}

pub(super) fn plan_migrations(metadata: &Metadata, is_silent: impl Fn(NodeId) -> bool) -> MigrationPlan {
    let mut plan = MigrationPlan::default();
    if metadata.cluster_version < ClusterVersion::V5 {
        return plan;
    }
    plan.commands.extend(metadata.vms.values().filter_map(|vm| abort_if_silent(metadata, vm, &is_silent)));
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
            Some(Command::MoveVm { guest: vm.start_id(), change: MoveChange::Begin { to } })
        });
        plan.commands.extend(next.take(DRAIN_MOVES_MAX.saturating_sub(moving)));
        plan.live.extend(fates.iter().filter(|(_, fate)| fate.is_live()).map(|(vm, _)| vm.id));
    }
    plan
}

fn abort_if_silent(metadata: &Metadata, vm: &VmRecord, is_silent: impl Fn(NodeId) -> bool) -> Option<Command> {
    let migration = vm.migration().filter(|it| it.stage == Stage::Copying && !planted(Plant::MoveOutlastsItsHosts))?;
    let silent = [migration.from, migration.to].into_iter().find(|node| is_silent(*node))?;
    let reason = format!("node {} does not answer", metadata.member_name(silent));
    Some(Command::MoveVm { guest: migration.guest, change: MoveChange::Abort { id: migration.id, reason } })
}
