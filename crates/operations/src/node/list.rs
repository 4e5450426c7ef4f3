//! `node.list`: lists the nodes and their state.

use std::collections::BTreeMap;

use base::NodeId;
use engine::NodeStatus;
use metadata::Metadata;
use ports::{GetLoad, Load, NodeUsage, Ports};
use rpc::{Call, Cell, Column, Example, Guard, Method, NoInput, OpError, Operation, Scope, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{NodeAnswer, ask_every_node, statuses};
use crate::usage;

/// A node of the cluster.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct NodeView {
    pub id: u64,
    pub name: String,
    /// `ready`, `joining` (it answers, but is not ready yet) or `unreachable` (it does not answer).
    pub state: String,
    /// Why it is not ready, or why it cannot leave; otherwise empty.
    pub reason: String,
    /// `active`, `draining` (its work moves away and it gets no new work), `lost` (silent for so long that its replicas are
    /// rebuilt on other nodes), `leaving` or `removing` (it is removed once everything on it has moved).
    pub lifecycle: String,
    /// How many replicas of partitions are on it.
    pub replicas: usize,
    /// How many VMs are assigned to it, running or not.
    pub vms_assigned: usize,
    /// Its role in the Raft group that holds the cluster's state: `leader`, `voter` or `learner`; null while unknown.
    pub meta_role: Option<String>,
    /// The address for Kafka clients.
    pub kafka: String,
    /// The address of its API.
    pub api: String,
    /// Its addresses for other nodes (UDP).
    pub peer: Vec<String>,
    /// The URL of the relay through which other nodes can reach it; null if it has none.
    pub relay: Option<String>,
    /// Its permanent identity towards other nodes, an Ed25519 public key.
    pub endpoint: String,
    pub cores: u32,
    pub memory_mib: u64,
    pub disk_mib: u64,
    pub architecture: String,
    /// The hypervisors found there, with versions.
    pub hypervisors: Vec<String>,
    /// `kvm` or `tcg`; empty without a hypervisor.
    pub accelerator: String,
    /// Why VMs run there without KVM, or not at all, and what to do about it; null if they use KVM, or while unknown.
    pub without_kvm: Option<String>,
    pub labels: BTreeMap<String, String>,
    /// Its failure domain, from the label `zone`; null if it has none and counts as a domain of its own.
    pub zone: Option<String>,
    /// The release of muster that runs there; the last known one if it does not answer.
    pub version: String,
    /// The lowest cluster version that it supports.
    pub cluster_version_min: u16,
    /// The highest cluster version that it supports. The cluster can rise to the lowest of these among all nodes.
    pub cluster_version_max: u16,
    /// The cluster version that it uses; null while unknown.
    pub cluster_version: Option<u16>,
    /// How many VMs run there now; null while unknown.
    pub vms_running: Option<u32>,
    /// Whether its disk is full, so that it accepts no writes; null while unknown.
    pub disk_full: Option<bool>,
    /// How far it has applied the log of the cluster's state; null while unknown.
    pub meta_applied: Option<u64>,
    /// Null if it does not answer, or runs an older release.
    pub usage: Option<NodeUsage>,
}

impl NodeView {
    /// Whether the node answered, and serves requests.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.state == "ready"
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    nodes: Vec<NodeView>,
}

pub(crate) const CPU_USED: Column = Column { title: "CPU", pointer: "/usage/cpu_percent", cell: Cell::Percent };
pub(crate) const MEMORY_USED: Column = Column::bytes("MEMORY USED", "/usage/memory_used_bytes");
pub(crate) const DISK_USED: Column = Column { title: "DISK", pointer: "/usage/disk_percent", cell: Cell::Percent };

const COLUMNS: &[Column] = &[
    Column::plain("NODE", "/name"),
    Column::plain("ID", "/id"),
    Column::plain("STATE", "/state"),
    Column::plain("LIFECYCLE", "/lifecycle"),
    Column::plain("META", "/meta_role"),
    Column::plain("REPLICAS", "/replicas"),
    Column::plain("ASSIGNED VMS", "/vms_assigned"),
    Column::plain("KAFKA", "/kafka"),
    Column::plain("API", "/api"),
    Column::plain("CORES", "/cores"),
    Column { title: "MEMORY", pointer: "/memory_mib", cell: Cell::Mebibytes },
    CPU_USED,
    MEMORY_USED,
    DISK_USED,
    Column::plain("ACCEL", "/accelerator"),
    Column::plain("VERSION", "/version"),
    Column::plain("MAX CLUSTER VERSION", "/cluster_version_max"),
    Column::plain("ZONE", "/zone"),
    Column::plain("LABELS", "/labels"),
    Column::plain("REASON", "/reason"),
    Column::plain("WHY NOT KVM", "/without_kvm"),
];

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("node.list", "List the nodes of the cluster", (Method::Get, "/v1/nodes"), run)
        .docs(
            "Asks all nodes at once for up to 2 s. Nodes that do not answer are listed as unreachable, with the reason. The list \
             itself comes from this node's own copy of the cluster's state.",
        )
        .examples(&[Example { command: "muster node list", says: "all nodes with their state, addresses and size" }])
        .guard(Guard::Handler)
        .scope(Scope::EveryNode)
        .aliases(&["ls"])
        .table("/nodes", COLUMNS, "no nodes yet")
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    let metadata = call.context.core.metadata();
    let asked = ask_every_node(&call, &metadata).await;
    let answered = statuses(&asked).map(|status| status.node).collect();
    let loads = usage::ask(&call, &metadata, answered, GetLoad).await;
    Ok(Output { nodes: views_with_usage(&metadata, &asked, &loads) })
}

/// The state of all nodes, from their answers.
pub(crate) fn views(metadata: &Metadata, asked: &[NodeAnswer]) -> Vec<NodeView> {
    let best = best_informed(asked);
    // Of all nodes, the one that heard from it last.
    let heard = |node| statuses(asked).filter_map(|status| status.peers.get(&node).copied()).min();
    asked.iter().map(|one| view(metadata, one, best, heard(one.record.member.node))).collect()
}

/// The same, with the use of their hosts.
pub(crate) fn views_with_usage(
    metadata: &Metadata,
    asked: &[NodeAnswer],
    loads: &BTreeMap<NodeId, Load>,
) -> Vec<NodeView> {
    let with_usage = |view: NodeView| NodeView { usage: loads.get(&NodeId(view.id)).map(Load::usage), ..view };
    views(metadata, asked).into_iter().map(with_usage).collect()
}

/// The answer of the node that has applied most of the cluster's log.
pub(crate) fn best_informed(asked: &[NodeAnswer]) -> Option<&NodeStatus> {
    statuses(asked).max_by_key(|status| status.meta_applied)
}

fn view(metadata: &Metadata, asked: &NodeAnswer, best: Option<&NodeStatus>, heard: Option<u64>) -> NodeView {
    let member = &asked.record.member;
    let (state, reason) = match &asked.answer {
        Ok(status) if status.ready => ("ready", String::new()),
        Ok(status) => ("joining", status.reason.clone()),
        Err(error) => (
            "unreachable",
            // In a large cluster, a silence counts as 0 at first.
            match heard.filter(|ms| *ms > 0) {
                Some(ms) => format!("{}; last heard from {} ago", error.message, human::duration(ms)),
                None => error.message.clone(),
            },
        ),
    };
    let answer = asked.answer.as_ref().ok();
    let leads =
        |status: &NodeStatus| status.groups.iter().any(|g| g.group == base::GroupId::META && g.role == "leader");
    let meta_role = match best {
        _ if answer.is_some_and(leads) => Some("leader"),
        Some(status) if status.meta_voters.contains(&member.node) => Some("voter"),
        Some(status) if status.meta_learners.contains(&member.node) => Some("learner"),
        _ => None,
    };
    let (replicas, vms_assigned) = super::load(metadata, member.node);
    let kept = super::kept_by(metadata, member.node).filter(|_| reason.is_empty());
    let reason = kept.unwrap_or(reason);
    NodeView {
        id: member.node.0,
        name: member.name.clone(),
        state: state.into(),
        reason,
        lifecycle: asked.record.lifecycle.as_str().into(),
        replicas,
        vms_assigned,
        meta_role: meta_role.map(str::to_owned),
        kafka: member.address.kafka.clone(),
        api: member.address.api.clone(),
        peer: member.address.direct.clone(),
        relay: member.address.relay_url.clone(),
        endpoint: member.address.endpoint.to_string(),
        cores: member.capabilities.cores,
        memory_mib: member.capabilities.memory_mib,
        disk_mib: member.capabilities.disk_mib,
        architecture: member.capabilities.architecture.clone(),
        hypervisors: member.capabilities.hypervisors.clone(),
        accelerator: member.capabilities.accelerator.clone(),
        without_kvm: answer.and_then(|status| status.without_kvm.clone()),
        labels: member.labels.clone(),
        zone: asked.record.zone().map(str::to_owned),
        version: answer.map_or_else(|| member.capabilities.version.clone(), |status| status.release.clone()),
        cluster_version_min: answer.map_or(member.versions, |status| status.versions).min.0,
        cluster_version_max: answer.map_or(member.versions, |status| status.versions).max.0,
        cluster_version: answer.map(|status| status.cluster_version.0),
        vms_running: answer.map(|status| status.vms_running),
        disk_full: answer.map(|status| status.disk_full),
        meta_applied: answer.map(|status| status.meta_applied),
        usage: None,
    }
}
