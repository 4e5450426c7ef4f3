//! An app as users see it.

use compute::app::{AppRecord, Replica};
use compute::{VmPhase, VmRecord};
use metadata::Metadata;
use ports::{Ports, node_name};
use rpc::Call;
use rpc::human::{self, count};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::age_ms;
use crate::silent_nodes::SilentNodes;

/// An app.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct AppView {
    pub name: String,
    /// `ready`, `deploying`, `rolling back`, `degraded`, `failed`, `completed`, `sleeping`, `scaling`, `stopped` or `deleting`.
    pub state: String,
    /// The revision that all replicas should have.
    pub revision: u64,
    image: String,
    /// How many replicas it should have.
    pub replicas: u32,
    /// The number that was set for it. It has more while it scales, and none while it sleeps.
    #[serde(default)]
    pub min_replicas: u32,
    /// Why it last scaled, fell asleep or woke.
    scaled_because: Option<String>,
    /// The entrance shows its maintenance page.
    #[serde(default)]
    pub maintenance: bool,
    /// How many get traffic, of any revision.
    pub ready: u32,
    /// How many of that revision are ready, or have completed.
    pub updated: u32,
    publish: Vec<String>,
    host: Vec<String>,
    /// Why the last roll-out failed, or why a replica is missing; may be empty.
    pub reason: String,
    age_ms: u64,
    pub vms: Vec<ReplicaView>,
}

/// A replica of an app.
#[derive(PartialEq, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaView {
    /// The name of its VM.
    pub name: String,
    pub revision: u64,
    /// `pending`, `starting`, `ready`, `unready`, `failed`, `completed`, `unreachable`, `draining` or `stopping`.
    pub state: String,
    pub node: Option<String>,
    /// How many starts in a row ended within a minute.
    restarts: u32,
    /// Why it is not ready; may be empty.
    pub reason: String,
}

const READY: &str = "ready";
const COMPLETED: &str = "completed";
const SLEEPING: &str = "sleeping";
const STOPPED: &str = "stopped";

impl AppView {
    pub(super) async fn current(call: &Call<Ports>, metadata: &Metadata, app: &AppRecord) -> AppView {
        let hosts = metadata.app_replicas(app).filter_map(|(_, vm)| vm.reporting_node()).collect();
        AppView::new(call, metadata, app, &SilentNodes::among(call, hosts).await)
    }

    pub(super) fn new(call: &Call<Ports>, metadata: &Metadata, app: &AppRecord, silent: &SilentNodes) -> AppView {
        let vms: Vec<_> =
            metadata.app_replicas(app).map(|(replica, vm)| ReplicaView::new(metadata, replica, vm, silent)).collect();
        let ready = vms.iter().filter(|vm| vm.state == READY).count() as u32;
        let is_updated =
            |vm: &&ReplicaView| vm.revision == app.target && [READY, COMPLETED].contains(&vm.state.as_str());
        let updated = vms.iter().filter(is_updated).count() as u32;
        let has_others = app.replicas.values().any(|replica| replica.revision != app.target && !replica.retired);
        let has_trouble = |vm: &ReplicaView| {
            vm.restarts > 0
                || (vm.state == "pending" && !vm.reason.is_empty())
                || ["unready", "failed", "unreachable"].contains(&vm.state.as_str())
        };
        let is_scaling = app.scaled.is_some()
            && !vms.iter().any(has_trouble)
            && (updated >= app.wanted() || metadata.replica_obstacle(app).is_none());
        let state = match app.failed {
            _ if app.deleting => "deleting",
            _ if app.count == 0 => STOPPED,
            _ if app.is_asleep() => SLEEPING,
            Some(failed) if failed == app.target => "failed",
            Some(_) if has_others => "rolling back",
            _ if app.stable != Some(app.target) || has_others => "deploying",
            _ if updated < app.wanted() && is_scaling => "scaling",
            _ if updated < app.wanted() => "degraded",
            _ if ready == 0 => COMPLETED,
            _ => READY,
        };
        let reason = match app.failed.zip(app.failure()) {
            Some((revision, failure)) => format!("revision {revision} failed: {}", failure.reason),
            None if updated < app.wanted() => {
                let troubled = vms.iter().find(|vm| !vm.reason.is_empty() && app.stable == Some(app.target));
                metadata
                    .replica_obstacle(app)
                    .or(troubled.map(|vm| format!("{}: {}", vm.name, vm.reason)))
                    .unwrap_or_default()
            }
            None if app.maintenance.is_some() => "its hosts show the maintenance page".to_owned(),
            None => String::new(),
        };
        let spec = app.spec();
        AppView {
            name: app.name.clone(),
            state: state.into(),
            revision: app.target,
            image: spec.vm.image.clone(),
            replicas: app.wanted(),
            min_replicas: app.count,
            scaled_because: app.scaled.as_ref().map(|scaled| scaled.reason.clone()),
            maintenance: app.maintenance.is_some(),
            ready,
            updated,
            host: spec.hosts(),
            publish: spec.vm.published_ports().iter().map(ToString::to_string).collect(),
            reason,
            age_ms: age_ms(call, app.created),
            vms,
        }
    }

    /// Whether it has the replicas that it should have. Retired ones may still finish their connections, unless it is stopped.
    pub(super) fn is_settled(&self) -> bool {
        match self.state.as_str() {
            READY | COMPLETED => self.updated == self.replicas,
            STOPPED | SLEEPING => self.vms.is_empty(),
            _ => false,
        }
    }

    pub(super) fn rollout_text(self) -> String {
        let replicas = count(self.replicas as usize, "replica");
        let created = if self.revision == 1 { "created, and " } else { "" };
        format!(
            "app {} is {created}rolling out revision {} with {replicas}",
            human::one_line(&self.name),
            self.revision
        )
    }
}

impl ReplicaView {
    fn new(metadata: &Metadata, replica: &Replica, vm: &VmRecord, silent: &SilentNodes) -> ReplicaView {
        let state = match vm.phase {
            _ if silent.of_vm(metadata, vm).is_some() => "unreachable",
            VmPhase::Running if replica.retired => "draining",
            _ if replica.is_leaving(vm) => "stopping",
            _ if replica.is_ready(vm) => READY,
            _ if vm.has_completed() => COMPLETED,
            VmPhase::Pending => "pending",
            VmPhase::Failed | VmPhase::Stopped => "failed",
            VmPhase::Running if replica.was_ready => "unready",
            _ => "starting",
        };
        let reason = match &replica.problem {
            _ if replica.is_leaving(vm) => "",
            Some(problem) if vm.is_well() => problem,
            _ => &vm.reason,
        };
        ReplicaView {
            name: vm.name.clone(),
            revision: replica.revision,
            state: state.into(),
            node: vm.assignment.map(|assignment| node_name(metadata, assignment.node)),
            restarts: vm.restarts,
            reason: human::shorten(reason, 300),
        }
    }
}
