//! `node.peers`: each node's own view of the others.

use std::collections::BTreeMap;

use base::{ClusterVersion, GroupId, NodeId};
use futures::future::{join, join_all};
use metadata::{Metadata, NodeRecord};
use minicbor::{Decode, Encode};
use rpc::{Call, Column, Example, Guard, Method, NoInput, OpError, Operation, Scope};
use schemars::JsonSchema;
use serde::Serialize;

use crate::common::{NodeAnswer, ask_every_node, fan_out_deadline, node_name};
use crate::{HostCall, Ports};

/// Asks a node how it sends bulk data to the nodes that it is connected to.
#[derive(Encode, Decode)]
pub struct GetPeerPaths;

/// For each of them, why over QUIC; `None` if over TCP.
type Paths = BTreeMap<NodeId, Option<String>>;

impl HostCall for GetPeerPaths {
    const SERVICE: &'static str = "peers/paths";
    type Answer = Paths;
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum ReplicationPath {
    Tcp,
    Quic,
}

#[derive(Serialize, JsonSchema)]
struct Output {
    nodes: Vec<View>,
}

#[derive(Default, Serialize, JsonSchema)]
struct View {
    node: String,
    /// Why it did not answer; null if it did.
    error: Option<String>,
    /// The leader of the cluster's state, as far as it knows.
    leader: Option<String>,
    /// How long ago it last heard from each other node. Those that it has not heard from since its start are missing.
    heard_ms: BTreeMap<String, u64>,
    /// How it sends log entries and other bulk data to each node that it is connected to. Empty for a
    /// node that is limited to cluster version 2.
    replication: BTreeMap<String, ReplicationPath>,
    /// For those that get them over QUIC: why.
    without_tcp: BTreeMap<String, String>,
}

const COLUMNS: &[Column] = &[
    Column::plain("NODE", "/node"),
    Column::plain("ITS LEADER", "/leader"),
    Column::plain("LAST HEARD (MS)", "/heard_ms"),
    Column::plain("REPLICATION", "/replication"),
    Column::plain("ERROR", "/error"),
];

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("node.peers", "Show each node's own view of the others", (Method::Get, "/v1/peers"), run)
        .docs(
            "Asks all nodes at once for up to 2 s. Their views differ if the network fails between some of them only. \
             Where a node replicates over QUIC instead of TCP, `--output json` has the reason.",
        )
        .examples(&[Example { command: "muster node peers", says: "who hears whom" }])
        .guard(Guard::Handler)
        .scope(Scope::EveryNode)
        .table("/nodes", COLUMNS, "no nodes yet")
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    let metadata = call.context.core.metadata();
    let paths = join_all(metadata.nodes.values().map(|record| ask_paths(&call, record)));
    let (asked, paths) = join(ask_every_node(&call, &metadata), paths).await;
    Ok(Output { nodes: asked.iter().zip(paths).map(|(one, paths)| view(&metadata, one, paths)).collect() })
}

/// Empty if the node does not say.
async fn ask_paths(call: &Call<Ports>, record: &NodeRecord) -> Paths {
    // The first release would let the call wait until its deadline.
    if record.member.versions.max < ClusterVersion::V3 {
        return Paths::new();
    }
    call.context.hosts.call(record.member.node, fan_out_deadline(call), GetPeerPaths).await.unwrap_or_default()
}

fn view(metadata: &Metadata, asked: &NodeAnswer, paths: Paths) -> View {
    let node = asked.record.member.name.clone();
    let status = match &asked.answer {
        Ok(status) => status,
        Err(error) => return View { node, error: Some(error.message.clone()), ..View::default() },
    };
    let leader = status.groups.iter().find(|view| view.group == GroupId::META).and_then(|view| view.leader);
    let heard_ms = status.peers.iter().map(|(peer, ms)| (node_name(metadata, *peer), *ms)).collect();
    let mut view = View { node, leader: leader.map(|leader| node_name(metadata, leader)), heard_ms, ..View::default() };
    for (peer, without_tcp) in paths {
        let peer = node_name(metadata, peer);
        let path = if without_tcp.is_some() { ReplicationPath::Quic } else { ReplicationPath::Tcp };
        view.replication.insert(peer.clone(), path);
        view.without_tcp.extend(without_tcp.map(|reason| (peer, reason)));
    }
    view
}
