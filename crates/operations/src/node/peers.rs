//! `node.peers`: each node's own view of the others.

use std::collections::BTreeMap;

use base::limits::NODE_UNREACHABLE_AFTER;
use base::{ClusterVersion, GroupId, Mesh};
use engine::NodeStatus;
use futures::FutureExt;
use futures::future::{join_all, try_join};
use itertools::Itertools;
use metadata::{Metadata, NodeRecord};
use ports::{GetPeerPaths, PeerPaths, Ports, node_name};
use rpc::human::{self, count};
use rpc::{Call, Column, Example, Guard, Method, NoInput, OpError, Operation, Scope};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{Deadlines, fan_out_deadline, some_names};

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum ReplicationPath {
    Tcp,
    Quic,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    nodes: Vec<View>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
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

impl View {
    fn misses(&self, peer: &str) -> bool {
        peer != self.node && self.heard_ms.get(peer).is_none_or(|ms| *ms >= NODE_UNREACHABLE_AFTER.0)
    }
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
        .text(text)
        .verbose_text(table)
}

fn table(output: Output) -> String {
    if output.nodes.is_empty() { "no nodes yet".to_owned() } else { human::table_of(COLUMNS, &output.nodes) }
}

/// The table of a large cluster would have a hundred names in each row, so it lists what is wrong instead.
fn text(output: Output) -> String {
    if Mesh::of(output.nodes.len()) == Mesh::Full {
        return table(output);
    }
    let (answered, silent): (Vec<&View>, Vec<&View>) = output.nodes.iter().partition(|view| view.error.is_none());
    let names = |views: &[&View]| some_names(&views.iter().map(|view| &view.node).collect_vec());
    let mut lines = Vec::from_iter((!silent.is_empty()).then(|| format!("no answer from {}", names(&silent))));
    let missed_by = |view: &View| answered.iter().copied().filter(|peer| view.misses(&peer.node)).collect_vec();
    let mut by_missed: BTreeMap<String, Vec<&View>> = BTreeMap::new();
    for view in &answered {
        by_missed.entry(names(&missed_by(view))).or_default().push(view);
    }
    let content = by_missed.remove("").map_or(0, |views| views.len());
    lines.extend(by_missed.iter().map(|(missed, views)| format!("{} cannot hear {missed}", names(views))));
    for (leader, views) in answered
        .iter()
        .copied()
        .into_group_map_by(|view| &view.leader)
        .into_iter()
        .sorted_by_key(|(leader, views)| (views.len(), *leader))
    {
        lines.push(format!("the leader is {} for {}", human::optional(leader.as_ref(), "unknown"), names(&views)));
    }
    lines.push(format!(
        "{content} of {} hear all that answer; --verbose shows each view",
        count(output.nodes.len(), "node")
    ));
    lines.iter().map(|line| human::one_line(line)).join("\n")
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    let metadata = call.context.core.metadata();
    let deadlines = Deadlines::new(&call, metadata.nodes.len()).await;
    let views = metadata.nodes.values().map(|record| ask_view(&call, &metadata, &deadlines, record));
    Ok(Output { nodes: join_all(views).await })
}

/// A node whose core does not answer is not waited for any longer.
async fn ask_view(call: &Call<Ports>, metadata: &Metadata, deadlines: &Deadlines, record: &NodeRecord) -> View {
    let node = record.member.name.clone();
    match try_join(deadlines.status_of(call, record.member.node), ask_paths(call, record).map(Ok)).await {
        Ok((status, paths)) => view(metadata, node, &status, paths),
        Err(error) => View { node, error: Some(error.message), ..View::default() },
    }
}

/// Empty if the node does not say.
async fn ask_paths(call: &Call<Ports>, record: &NodeRecord) -> PeerPaths {
    // The first release would let the call wait until its deadline.
    if record.member.versions.max < ClusterVersion::V3 {
        return PeerPaths::new();
    }
    call.context.hosts.call(record.member.node, fan_out_deadline(call), GetPeerPaths).await.unwrap_or_default()
}

fn view(metadata: &Metadata, node: String, status: &NodeStatus, paths: PeerPaths) -> View {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_cluster_lists_only_what_is_wrong() {
        let names = || (1..=12).map(|number| format!("n{number}"));
        let view = |node| View {
            node,
            leader: Some("n1".into()),
            heard_ms: names().map(|peer| (peer, 10)).collect(),
            ..View::default()
        };
        let mut nodes = names().map(view).collect_vec();
        nodes[11].error = Some("it does not answer".into());
        nodes[4].heard_ms.extend([("n1".into(), 9_000), ("n12".into(), 9_000)]);
        nodes[4].leader = None;
        let expected = "no answer from n12\nn5 cannot hear n1\nthe leader is unknown for n5\n\
                        the leader is n1 for n1, n2, n3, n4, n6, n7, n8, n9 and 2 more\n\
                        10 of 12 nodes hear all that answer; --verbose shows each view";
        assert_eq!(text(Output { nodes }), expected);
    }
}
