//! Updates and drains cost an app neither capacity nor connections.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::{StartId, VmId};
use compute::VmPhase;
use compute::app::AppRecord;
use metadata::{AppChange, Command, Metadata, NodeLifecycle};

use crate::time::{Nanos, ms};

pub const AVAILABLE: &str = "a roll-out keeps enough replicas ready";
pub const DRAINED: &str = "a replica is drained before it is stopped";
pub const CONVERGES: &str = "an app ends with ready replicas of a working revision";
pub const CERTIFIED: &str = "every host gets a certificate, and has it renewed";
/// The readiness check of a revision that never becomes ready.
pub const BROKEN_PATH: &str = "/broken";

#[derive(Default)]
pub struct Apps {
    /// Each open connection holds a clone.
    pub connections: BTreeMap<StartId, Arc<()>>,
    retired: BTreeMap<VmId, Nanos>,
}

#[must_use]
pub fn ready(state: &Metadata, app: &AppRecord) -> u32 {
    state.app_replicas(app).filter(|(replica, vm)| replica.is_ready(vm)).count() as u32
}

/// # Errors
/// A decision of the leader has left an app with too few ready replicas.
pub fn check_available(command: Option<&Command>, before: &Metadata, after: &Metadata) -> Result<(), String> {
    let is_removing = before.nodes.values().any(|node| node.lifecycle == NodeLifecycle::Removing);
    match command {
        Some(Command::ChangeApp { change: AppChange::Advance { .. } | AppChange::Drained(_), .. }) => {}
        Some(Command::EvictVm { .. }) if !is_removing => {}
        _ => return Ok(()),
    }
    for (old, new) in before.apps.values().zip(after.apps.values()) {
        let vms = || before.app_replicas(old).map(|(_, vm)| vm);
        let drains_without_room = vms().any(|vm| before.is_displaced(vm))
            && vms().any(|vm| vm.phase == VmPhase::Pending && !vm.reason.is_empty());
        let mut needed = old.wanted().saturating_sub(old.spec().stop_first.into());
        if drains_without_room {
            needed = needed.min(1);
        }
        if ready(after, new) < needed.min(ready(before, old)) {
            return Err(format!("{command:?} leaves {} of {} ready: {:?}", ready(after, new), old.count, new.replicas));
        }
    }
    Ok(())
}

impl Apps {
    /// # Errors
    /// A replica with connections is stopped before its time for them is up.
    pub fn check_drained(&mut self, now: Nanos, before: &Metadata, after: &Metadata) -> Result<(), String> {
        for app in after.apps.values() {
            for (replica, vm) in after.app_replicas(app).filter(|(replica, _)| replica.retired) {
                let retired = *self.retired.entry(vm.id).or_insert(now);
                // The leader's clock may run fast.
                let has_time = now < retired + ms(app.spec_of(replica).drain_timeout_ms) * 9 / 10;
                let stops = vm.phase == VmPhase::Stopping && before.vms[&vm.id].phase == VmPhase::Running;
                if stops && has_time && self.connections.get(&vm.start_id()).is_some_and(|it| Arc::strong_count(it) > 1)
                {
                    return Err(format!("{} is stopped with open connections", vm.name));
                }
            }
        }
        Ok(())
    }
}
