//! `replica.list`: lists the replicas of Raft groups as each node sees them.

use base::GroupId;
use metadata::Metadata;
use ports::{Ports, node_name};
use rpc::{Call, Example, Method, NoInput, OpError, Operation, Scope, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{NodeAnswer, ask_every_node};

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    nodes: Vec<NodeGroups>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct NodeGroups {
    node: String,
    id: u64,
    /// Whether the node answered.
    reachable: bool,
    /// Why it did not answer; otherwise empty.
    reason: String,
    groups: Vec<GroupEntry>,
}

/// One replica, as its node sees it.
#[derive(Serialize, Deserialize, JsonSchema)]
struct GroupEntry {
    group: u64,
    /// `__meta`, or `TOPIC/PARTITION`.
    name: String,
    replica: u64,
    /// `leader`, `follower`, `candidate`, `learner` or `recovering`.
    role: String,
    term: u64,
    /// The leader, as far as this node knows.
    leader: Option<String>,
    commit: u64,
    applied: u64,
    last_index: u64,
    /// The offset after the last committed record; null for `__meta`.
    high_watermark: Option<i64>,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("replica.list", "List the replicas of all Raft groups", (Method::Get, "/v1/replicas"), run)
        .docs("Asks all nodes at once for up to 2 s. Nodes that do not answer are listed with the reason.")
        .examples(&[Example {
            command: "muster replica list",
            says: "the role, term, leader and log position of every replica, as its node sees it",
        }])
        .scope(Scope::EveryNode)
        .aliases(&["ls"])
        .text(text)
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    let metadata = call.context.core.metadata();
    Ok(Output { nodes: of_nodes(&metadata, ask_every_node(&call, &metadata).await) })
}

/// What each node said of its replicas.
pub(crate) fn of_nodes(metadata: &Metadata, asked: Vec<NodeAnswer>) -> Vec<NodeGroups> {
    let nodes = asked.into_iter().map(|one| {
        let reachable = one.answer.is_ok();
        let (groups, reason) = match one.answer {
            Ok(status) => (status.groups.into_iter().map(|view| entry(metadata, view)).collect(), String::new()),
            Err(error) => (Vec::new(), error.message),
        };
        NodeGroups { node: one.record.member.name, id: one.record.member.node.0, reachable, reason, groups }
    });
    nodes.collect()
}

fn entry(metadata: &Metadata, view: engine::GroupView) -> GroupEntry {
    GroupEntry {
        group: view.group.0,
        name: group_name(metadata, view.group),
        replica: view.replica.0,
        role: view.role,
        term: view.term,
        leader: view.leader.map(|node| node_name(metadata, node)),
        commit: view.commit,
        applied: view.applied,
        last_index: view.last_index,
        high_watermark: view.high_watermark,
    }
}

/// `__meta`, or `TOPIC/PARTITION`.
#[must_use]
pub fn group_name(metadata: &Metadata, group: GroupId) -> String {
    match metadata.partitions.get(&group) {
        _ if group == GroupId::META => "__meta".into(),
        Some(partition) => partition.title(),
        None => format!("#{group}"),
    }
}

fn text(output: Output) -> String {
    let mut rows = Vec::new();
    for node in output.nodes {
        if !node.reachable {
            rows.push(vec!["-".into(), node.node.clone(), format!("unreachable: {}", node.reason)]);
        }
        for group in node.groups {
            rows.push(vec![
                group.name,
                node.node.clone(),
                group.role,
                group.term.to_string(),
                group.leader.unwrap_or_default(),
                group.commit.to_string(),
                group.applied.to_string(),
                group.last_index.to_string(),
                human::optional(group.high_watermark, ""),
            ]);
        }
    }
    rows.sort();
    let header = ["GROUP", "NODE", "ROLE", "TERM", "LEADER", "COMMIT", "APPLIED", "LAST", "HIGH WATERMARK"];
    human::table(&header, &rows)
}
