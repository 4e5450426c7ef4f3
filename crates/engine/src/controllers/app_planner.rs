//! The planner's decisions about apps.

use std::collections::{BTreeMap, BTreeSet};

use base::VmId;
use compute::app::rollout::{ObservedReplica, Timers, plan};
use compute::{Placement, VmRecord, place};
use metadata::{AppChange, Command};

use crate::view::View;

#[derive(Debug, Default)]
pub(super) struct AppPlanner {
    /// By the ids of the apps.
    timers: BTreeMap<u64, Timers>,
}

impl AppPlanner {
    /// Replicas that move `live` need no replacement.
    pub fn plan(&mut self, view: &View<'_>, live: &BTreeSet<VmId>) -> Vec<Command> {
        let metadata = view.metadata;
        let is_reachable = |node| node == view.me() || view.peers.reachable(node, view.now.mono);
        // A replica that writes to a volume stops before its successor starts, so that must fit somewhere.
        let can_leave = |vm: &VmRecord| {
            !vm.volume_grants().iter().any(|grant| grant.writes)
                || matches!(
                    place(&metadata.vm_demand(vm, &vm.spec), &metadata.vm_hosts(None, is_reachable)),
                    Placement::On { .. }
                )
        };
        let mut earlier = std::mem::take(&mut self.timers);
        let mut commands = Vec::new();
        for app in metadata.apps.values() {
            let observed = metadata.app_replicas(app).map(|(replica, vm)| ObservedReplica {
                replica,
                vm,
                reachable: vm.reporting_node().is_some_and(is_reachable),
                displaced: metadata.is_displaced(vm) && !live.contains(&vm.id) && can_leave(vm),
            });
            let replicas: Vec<_> = observed.collect();
            let mut timers = earlier.remove(&app.id).unwrap_or_default();
            if metadata.awaits_rollout(app) {
                timers.extend_rollout();
            }
            let steps = plan(app, &replicas, || metadata.replica_obstacle(app), &mut timers, view.now.mono);
            self.timers.insert(app.id, timers);
            if !steps.is_empty() {
                let change = AppChange::Advance { version: app.version, steps };
                commands.push(Command::ChangeApp { name: app.name.clone(), change });
            }
        }
        commands
    }
}
