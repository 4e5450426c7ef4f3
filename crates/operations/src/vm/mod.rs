//! Virtual machines.

use base::ErrorCode;
use compute::{Fencing, VmRecord};
use metadata::Metadata;
use ports::{Ports, node_name};
use rpc::{Call, OpError, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::phase::ReportedPhase;
use crate::common::age_ms;
use crate::silent_nodes::SilentNodes;
use crate::vm_lookup::missing;

pub(crate) mod confinement;
pub(crate) mod create;
pub(crate) mod declared;
pub(crate) mod delete;
pub(crate) mod egress;
pub(crate) mod entry;
pub(crate) mod explain;
mod history;
pub(crate) mod inspect;
pub(crate) mod list;
pub(crate) mod logs;
pub(crate) mod metrics;
mod migrate;
pub(crate) mod phase;
pub(crate) mod program;
mod progress;
mod references;
mod restart;
pub(crate) mod roles;
pub(crate) mod rollback;
#[cfg(test)]
mod service_tests;
pub(crate) mod settings;
pub(crate) mod settings_view;
pub(crate) mod start;
pub(crate) mod stop;
mod suspend;
pub(crate) mod update;
pub(crate) mod wait;

pub(crate) fn operations() -> Vec<rpc::Operation<ports::Ports>> {
    vec![
        create::operation(),
        delete::operation(),
        explain::operation(),
        history::operation(),
        inspect::operation(),
        list::operation(),
        logs::operation(),
        metrics::operation(),
        migrate::operation(),
        progress::operation(),
        restart::operation(),
        rollback::operation(),
        start::operation(),
        stop::operation(),
        suspend::suspend(),
        suspend::resume(),
        update::operation(),
        wait::operation(),
    ]
}

/// A virtual machine.
#[derive(Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct VmView {
    pub id: u64,
    pub name: String,
    /// `Pending`, `Starting`, `Booting`, `Running`, `Restarting`, `Stopping`, `Stopped`, `Failed` or `Deleting`, as last reported.
    #[schemars(with = "String")]
    pub phase: ReportedPhase,
    /// The phase, `Suspended`, or `Unknown` while its node is unreachable or cannot renew its lease.
    pub state: String,
    /// How long its node has been unreachable; null unless the state is `Unknown` and that time is known.
    pub unreachable_ms: Option<u64>,
    /// The state that was asked for: `running`, `stopped` or `deleted`.
    pub desired: String,
    /// Why it is in this state; may be empty.
    pub reason: String,
    /// `starting`, `healthy` or `unhealthy`; null unless it is known to run and has a health check.
    pub health: Option<String>,
    /// With which its program ended last; null if the guest has not ended, or without one.
    pub exit_code: Option<i32>,
    /// Why it ended last.
    pub exit_reason: Option<String>,
    /// Whether it is started elsewhere when its node is lost: `yes`, or why not.
    pub failover: String,
    /// Its node; null while it has none.
    pub node: Option<String>,
    /// Its latest live move; null if there was none.
    #[serde(default)]
    pub last_move: Option<migrate::MoveView>,
    /// Counts how often it was assigned to a node. Anything that happens under an older epoch is ignored.
    pub epoch: u64,
    /// Counts its starts.
    pub incarnation: u64,
    pub cpus: u32,
    pub memory_mib: u64,
    pub image: String,
    /// The only node that may run it; null if any may.
    pub pinned_to: Option<String>,
    /// Why its node was chosen.
    pub placement: String,
    /// How many starts in a row ended within a minute.
    pub restarts: u32,
    /// The topic with its console output.
    pub console_topic: String,
    pub age_ms: u64,
    /// How long it has been in this phase.
    pub phase_ms: u64,
}

impl VmView {
    /// The state for people. An older node sends only the phase.
    fn state_text(&self) -> String {
        human::one_line(if self.state.is_empty() { self.phase.as_str() } else { &self.state })
    }
}

/// One VM, by name.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ByName {
    /// The VM's name.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,
}

/// The state of a VM whose node is unreachable.
const UNKNOWN: &str = "Unknown";

/// Describes one VM, after checking that its node is reachable.
async fn current_view(call: &Call<Ports>, metadata: &Metadata, vm: &VmRecord) -> VmView {
    view(call, metadata, vm, &SilentNodes::of_host(call, vm).await)
}

pub(crate) fn view(call: &Call<Ports>, metadata: &Metadata, vm: &VmRecord, silent: &SilentNodes) -> VmView {
    let silence = silent.of_vm(metadata, vm);
    VmView {
        id: vm.id.0,
        name: vm.name.clone(),
        phase: ReportedPhase::Known(vm.phase),
        desired: format!("{:?}", vm.desired).to_lowercase(),
        state: if silence.is_some() {
            UNKNOWN
        } else if vm.phase == compute::VmPhase::Stopped && vm.suspended().is_some() {
            "Suspended"
        } else {
            vm.phase.as_str()
        }
        .into(),
        unreachable_ms: silence.as_ref().and_then(|silence| silence.ms),
        reason: match &silence {
            Some(silence) => format!("{}; last known as {}", silence.reason, vm.phase.as_str().to_lowercase()),
            None => match vm.moving_to().filter(|_| vm.reason.is_empty()) {
                Some(to) => format!("moving to {}", node_name(metadata, to)),
                None => vm.reason.clone(),
            },
        },
        health: vm.health().filter(|_| silence.is_none()).map(String::from),
        exit_code: vm.exit().and_then(|exit| exit.code),
        exit_reason: vm.exit().map(|exit| exit.reason.clone()),
        failover: match (vm.fencing(), vm.no_failover(metadata.nodes.len())) {
            (Fencing::Requested, _) => "not yet, its node has to confirm its lease".into(),
            (Fencing::Off, Some(reason)) => format!("no, {reason}"),
            _ => "yes".into(),
        },
        node: vm.assignment.map(|assignment| node_name(metadata, assignment.node)),
        last_move: migrate::view(call, metadata, vm),
        epoch: vm.epoch.0,
        incarnation: vm.incarnation.0,
        cpus: vm.spec.cpus,
        memory_mib: vm.spec.memory_mib,
        image: vm.spec.image.clone(),
        pinned_to: vm.spec.node.map(|node| node_name(metadata, node)),
        placement: vm.placement.clone(),
        restarts: vm.restarts,
        console_topic: metadata::console_topic(vm.console_name()),
        age_ms: age_ms(call, vm.created),
        phase_ms: age_ms(call, vm.changed),
    }
}

/// Applies a command to one VM and returns the VM afterwards, or `None` if it is gone.
pub(crate) async fn change(
    call: &Call<Ports>,
    name: &str,
    change: metadata::Command,
) -> Result<Option<VmView>, OpError> {
    let metadata = match crate::common::command(call, change).await {
        Ok((_, metadata)) => metadata,
        Err(error) if error.code == ErrorCode::NotFound => {
            // If the VM exists, the error is about something that the VM refers to.
            let metadata = call.context.core.metadata();
            return Err(if metadata.vm(name).is_some() { error } else { missing(&metadata, name) });
        }
        Err(error) => return Err(error),
    };
    let Some(vm) = metadata.vm(name) else { return Ok(None) };
    Ok(Some(current_view(call, &metadata, vm).await))
}
