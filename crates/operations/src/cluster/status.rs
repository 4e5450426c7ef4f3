//! `cluster.status`: the cluster in one screen.

use std::collections::{BTreeMap, BTreeSet};

use base::{GroupId, NodeId};
use engine::Request;
use futures::future::join;
use metadata::Metadata;
use rpc::{Call, Column, Example, Guard, Human, Method, NoInput, OpError, Operation, Scope};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;
use wire::RaftTiming;

use super::tolerance::{self, Voters};
use super::version::{self, VersionView};
use crate::Ports;
use crate::common::{NodeAnswer, ask_every_node, count, node_name};
use crate::node::list::{NodeView, best_informed, views};
use crate::rights;
use crate::topic::leaders;
use crate::vm::VmView;

/// Rows of one kind that the human form shows, so that everything fits one screen.
const ROWS_SHOWN_MAX: usize = 8;

#[derive(Serialize, JsonSchema)]
struct Output {
    /// The cluster's id, in hexadecimal.
    cluster: String,
    /// How often the cluster was recovered after losing its majority.
    incarnation: u64,
    /// The node that answered.
    answered_by: String,
    /// How many nodes can fail, or what is missing already. Counts the voters that `answered_by` can reach.
    fault_tolerance: String,
    /// What an operator has to look after, the critical ones first; normally empty.
    alerts: Vec<crate::alert::AlertView>,
    /// Problems with the setup, and what to do about them; normally empty.
    warnings: Vec<String>,
    version: VersionView,
    meta: MetaView,
    nodes: Vec<NodeView>,
    vms: Vec<VmView>,
    topics: Vec<TopicStatus>,
}

/// The Raft group that holds the cluster's state.
#[derive(Serialize, JsonSchema)]
struct MetaView {
    /// The node that leads it; null if none of the nodes that answered does.
    leader: Option<String>,
    /// The highest Raft term that a node reports; null while unknown.
    term: Option<u64>,
    /// The committed index; null while unknown.
    commit: Option<u64>,
    voters: Vec<String>,
    learners: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
struct TopicStatus {
    name: String,
    partitions: usize,
    /// The replication factor it was created with; null if it gets up to three replicas as nodes join.
    replication_factor: Option<u16>,
    /// How many voters the partition with the fewest has.
    voters_min: usize,
    /// The leader of each partition, in order; null where none of the nodes that answered leads.
    leaders: Vec<Option<String>>,
    /// How many records were written so far: the sum of the partitions' high watermarks; null if one is unknown.
    records: Option<i64>,
    /// How many of them retention has left; null if that is unknown. The end of a transaction counts as a record.
    records_kept: Option<i64>,
    /// Whether the topic is compacted. It may then have fewer records than `records_kept`.
    compacted: bool,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("cluster.status", "Show the cluster: nodes, leaders, VMs, topics", (Method::Get, "/v1/status"), run)
        .docs(
            "Asks all nodes at once for up to 2 s. Nodes that do not answer are listed as unreachable, with the reason. \
             Everything else comes from this node's own copy of the cluster's state, so the command works without a leader too.",
        )
        .examples(&[
            Example { command: "muster status", says: "the cluster on one screen" },
            Example { command: "muster status --output json", says: "the same for programs" },
        ])
        .guard(Guard::Handler)
        .scope(Scope::EveryNode)
        .words(&["status"])
        .errors(crate::common::READ_ERRORS)
        .human(Human::Text(text))
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    let core = &call.context.core;
    let metadata = core.metadata();
    let asked = ask_every_node(&call, &metadata).await;
    if asked.is_empty() {
        return Err(not_a_member_yet(&call).await);
    }
    let access_warnings = crate::access::report::warnings(&call, &metadata, &asked).await;
    let (tls_warnings, alerts) =
        join(crate::tls::warnings(&call, &metadata, &asked), crate::alert::views(&call, &metadata, &asked)).await;
    let leaders = leaders(&asked);
    let topics = metadata.topics.values().filter(|topic| rights::sees_topic(&call, &topic.name)).map(|topic| {
        let led: Vec<_> = topic.partitions.iter().map(|group| leaders.get(group)).collect();
        let view = crate::topic::view(&metadata, topic, 0);
        TopicStatus {
            name: view.name,
            partitions: view.partitions,
            replication_factor: view.replication_factor,
            voters_min: view.voters_min,
            leaders: led.iter().map(|leader| leader.map(|(node, _)| node_name(&metadata, *node))).collect(),
            records: led.iter().map(|leader| leader.and_then(|(_, view)| view.high_watermark)).sum(),
            records_kept: led
                .iter()
                .map(|it| it.and_then(|(_, it)| Some(it.high_watermark? - it.log_start_offset?)))
                .sum(),
            compacted: stream::topic::Compaction::of(&metadata.topic_config(topic)).is_some(),
        }
    });
    let vms =
        metadata.vm_names.values().filter_map(|id| metadata.vms.get(id)).filter(|vm| call.principal.sees(&vm.name));
    let silent = crate::vm::SilentNodes::from_answers(&asked);
    Ok(Output {
        cluster: metadata.cluster.to_string(),
        incarnation: metadata.cluster_incarnation.0,
        answered_by: node_name(&metadata, core.me()),
        fault_tolerance: fault_tolerance(&call, &metadata, &asked),
        alerts,
        warnings: uneven_timing(&asked)
            .into_iter()
            .chain(access_warnings)
            .chain(tls_warnings)
            .chain(crate::turn::warning(&metadata, &asked))
            .chain(lost_records(&call, &metadata, &asked))
            .collect(),
        version: version::view(&metadata),
        meta: meta_view(&metadata, &asked),
        nodes: views(&metadata, &asked),
        vms: vms.map(|vm| crate::vm::view(&call, &metadata, vm, &silent)).collect(),
        topics: topics.collect(),
    })
}

/// The failure of a node that is not a member yet, with the reason.
pub(crate) async fn not_a_member_yet(call: &Call<Ports>) -> OpError {
    let status = call.context.core.request(engine::Target::Here, call.deadline, Request::Status).await;
    let reason = match status {
        Ok(engine::Reply::Status(status)) => status.reason,
        Ok(_) => String::new(),
        Err(error) => error.message,
    };
    OpError::new(base::ErrorCode::NoLeader, format!("this node has not joined a cluster yet: {reason}"))
        .hint("wait until it has joined; its log says what it is waiting for")
}

fn meta_view(metadata: &Metadata, asked: &[NodeAnswer]) -> MetaView {
    let leaders = leaders(asked);
    let leader = leaders.get(&GroupId::META);
    let best = best_informed(asked);
    let views = asked.iter().filter_map(|one| one.answer.as_ref().ok()).flat_map(|status| &status.groups);
    let meta = || views.clone().filter(|view| view.group == GroupId::META);
    let names = |nodes: Option<&Vec<NodeId>>| {
        nodes.into_iter().flatten().map(|node| node_name(metadata, *node)).collect::<Vec<_>>()
    };
    MetaView {
        leader: leader.map(|(node, _)| node_name(metadata, *node)),
        term: meta().map(|view| view.term).max(),
        commit: meta().map(|view| view.commit).max(),
        voters: names(best.map(|status| &status.meta_voters)),
        learners: names(best.map(|status| &status.meta_learners)),
    }
}

fn fault_tolerance(call: &Call<Ports>, metadata: &Metadata, asked: &[NodeAnswer]) -> String {
    let answers = || asked.iter().filter_map(|one| one.answer.as_ref().ok());
    // Not the nodes that are ready: without a majority none is, however many of them could vote.
    let running: BTreeSet<(GroupId, NodeId)> = answers()
        .flat_map(|status| status.groups.iter().map(|view| (status.node, view)))
        .filter(|(_, view)| view.role != "recovering")
        .map(|(node, view)| (view.group, node))
        .collect();
    let voters = |name, group, nodes: Vec<NodeId>| {
        let reachable = nodes.iter().copied().filter(|node| running.contains(&(group, *node))).collect();
        Voters { name, nodes, reachable }
    };
    let meta = best_informed(asked).map(|status| status.meta_voters.clone()).unwrap_or_default();
    let name = |it: &metadata::PartitionRecord| match rights::sees_topic(call, &it.topic) {
        true => format!("{}/{}", it.topic, it.partition),
        false => "a partition".to_owned(),
    };
    let names: Vec<String> = metadata.partitions.values().map(name).collect();
    let partitions = metadata.partitions.iter().zip(&names).map(|((group, partition), name)| {
        let nodes = partition.replicas.iter().filter(|replica| replica.voter).map(|replica| replica.node);
        voters(name, *group, nodes.collect())
    });
    let groups: Vec<_> = [voters("__meta", GroupId::META, meta)].into_iter().chain(partitions).collect();
    let zones = metadata.nodes.values().filter_map(|record| Some((record.member.node, record.zone()?))).collect();
    let has_leader = answers().any(|status| status.ready);
    tolerance::describe(metadata.nodes.len(), has_leader, &zones, &groups)
}

/// A warning if the nodes that answer do not all have the same heartbeat interval and election timeout.
fn uneven_timing(asked: &[NodeAnswer]) -> Option<String> {
    let mut names: BTreeMap<RaftTiming, Vec<&str>> = BTreeMap::new();
    for one in asked {
        if let Some(timing) = one.answer.as_ref().ok().and_then(|status| status.timing) {
            names.entry(timing).or_default().push(&one.record.member.name);
        }
    }
    let told: Vec<String> = names.iter().map(|(pace, names)| format!("{} with {pace}", names.join(", "))).collect();
    (told.len() > 1).then(|| {
        format!(
            "nodes have different Raft timing: {}; start all of them with the same --heartbeat-interval-ms and \
             --election-timeout-ms, or working leaders may be replaced",
            told.join("; ")
        )
    })
}

/// A warning for each partition with records that are damaged and that nobody else has.
fn lost_records(call: &Call<Ports>, metadata: &Metadata, asked: &[NodeAnswer]) -> Vec<String> {
    let mut warnings = Vec::new();
    for one in asked {
        let groups = one.answer.as_ref().ok().into_iter().flat_map(|status| &status.groups);
        for (view, lost) in groups.filter_map(|view| Some((view, view.lost.as_ref()?))) {
            let Some(partition) = metadata.partitions.get(&view.group) else { continue };
            if !rights::sees_topic(call, &partition.topic) {
                continue;
            }
            let ranges: Vec<_> = lost.iter().map(|lost| format!("{} to {}", lost.first, lost.next - 1)).collect();
            let (on, end) = lost.last().map_or((0, 0), |lost| (lost.next, lost.segment_end));
            warnings.push(format!(
                "{}/{}: the records at offsets {} are damaged on {}, and there is no other replica. To \
                 get more, it needs all records below {end} deleted. Until then, let consumers continue at {on}",
                partition.topic,
                partition.partition,
                ranges.join(", "),
                one.record.member.name,
            ));
        }
    }
    warnings
}

const NODE_COLUMNS: &[Column] = &[
    Column::plain("NODE", "/name"),
    Column::plain("STATE", "/state"),
    Column::plain("LIFECYCLE", "/lifecycle"),
    Column::plain("META", "/meta_role"),
    Column::plain("KAFKA", "/kafka"),
    Column::plain("API", "/api"),
    Column::plain("CORES", "/cores"),
    Column { title: "MEMORY", pointer: "/memory_mib", cell: rpc::Cell::Mebibytes },
    Column::plain("RUNNING VMS", "/vms_running"),
    Column::plain("VERSION", "/version"),
    Column::plain("REASON", "/reason"),
];

const TOPIC_COLUMNS: &[Column] = &[
    Column::plain("TOPIC", "/name"),
    Column::plain("PARTITIONS", "/partitions"),
    Column::plain("MIN VOTERS", "/voters_min"),
    Column::plain("WRITTEN", "/records"),
    Column::plain("KEPT", "/records_kept"),
    Column::plain("LEADERS", "/leaders"),
];

fn text(output: &Value) -> String {
    let rows = |name: &str| output[name].as_array().cloned().unwrap_or_default();
    let (nodes, vms) = (rows("nodes"), rows("vms"));
    let cluster: String = rpc::human::text(&output["cluster"]).chars().take(8).collect();
    let meta = |name: &str| match &output["meta"][name] {
        Value::Null => "unknown".into(),
        value => rpc::human::text(value),
    };
    let recovered = match output["incarnation"].as_u64() {
        None | Some(0) => String::new(),
        Some(incarnation) => format!(", incarnation {incarnation}"),
    };
    let mut text = format!(
        "cluster {cluster}{recovered}: {}, {}\n{}\n__meta: leader {}, term {}, commit {}\n",
        count(nodes.len(), "node"),
        rpc::human::text(&output["fault_tolerance"]),
        version::text(&output["version"]),
        meta("leader"),
        meta("term"),
        meta("commit"),
    );
    let alerts = rows("alerts");
    text.extend(alerts.iter().take(ROWS_SHOWN_MAX).map(crate::alert::text));
    if alerts.len() > ROWS_SHOWN_MAX {
        text.push_str(&format!("... and {} more: `muster status --output yaml`\n", alerts.len() - ROWS_SHOWN_MAX));
    }
    for warning in rows("warnings") {
        text.push_str(&format!("warning: {}\n", rpc::human::text(&warning)));
    }
    // Nodes that are not well come first, so that they are never among the rows left out.
    let (well, unwell): (Vec<_>, Vec<_>) = nodes.into_iter().partition(|node| node["state"] == "ready");
    let nodes: Vec<Value> = if unwell.len() + well.len() > ROWS_SHOWN_MAX {
        unwell.into_iter().chain(well).collect()
    } else {
        rows("nodes")
    };
    text.push_str(&section(NODE_COLUMNS, &nodes, "muster node list"));
    text.push_str(&section(crate::vm::list::COLUMNS, &vms, "muster vm list"));
    let topics: Vec<Value> = rows("topics").into_iter().map(summarize_leaders).map(mark_upper_bound).collect();
    text.push_str(&section(TOPIC_COLUMNS, &topics, "muster topic list"));
    text.trim_end().to_owned()
}

/// `node1×3,node2` instead of a name per partition; partitions without a known leader are counted too.
fn summarize_leaders(mut topic: Value) -> Value {
    let mut counts: std::collections::BTreeMap<String, usize> = std::collections::BTreeMap::new();
    for leader in topic["leaders"].as_array().into_iter().flatten() {
        let name = leader.as_str().unwrap_or("none known").to_owned();
        *counts.entry(name).or_default() += 1;
    }
    let shown = counts.iter().map(|(name, n)| if *n == 1 { name.clone() } else { format!("{name}×{n}") });
    topic["leaders"] = shown.collect::<Vec<_>>().into();
    topic
}

/// Offsets do not tell how many records compaction has removed.
fn mark_upper_bound(mut topic: Value) -> Value {
    if let Some(kept @ 1..) = topic["records_kept"].as_i64().filter(|_| topic["compacted"] == true) {
        topic["records_kept"] = format!("<={kept}").into();
    }
    topic
}

fn section(columns: &[Column], rows: &[Value], all: &str) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let shown = &rows[..rows.len().min(ROWS_SHOWN_MAX)];
    let mut text = format!("\n{}\n", rpc::human::json_table(columns, shown));
    if rows.len() > shown.len() {
        text.push_str(&format!("... and {} more: `{all}`\n", rows.len() - shown.len()));
    }
    text
}
