//! `node.history` and `vm.usage`: the figures of `muster.history` as points of a chart.

use std::collections::BTreeMap;

use base::NodeId;
use itertools::Itertools;
use metadata::{HISTORY_TOPIC, Metadata};
use ports::{GetLoad, Ports, Reading, node_name};
use rpc::{Call, Example, Guard, Limits, Method, OpError, Operation, READ_ERRORS, Scope, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::timeline::{Period, read_rounds};
use crate::common::{fan_out_deadline, find_node, notes_text, time_text};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NodeInput {
    /// The node's name or id; by default all nodes.
    node: Option<String>,
    /// How far back to look.
    #[serde(default)]
    period: Period,
    /// One point for all nodes in each step: their sum, with the CPU of the busiest and the free space of the fullest.
    #[serde(default)]
    total: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct VmInput {
    /// The VM's name.
    #[schemars(length(min = 1, max = 63))]
    name: String,
    /// How far back to look.
    #[serde(default)]
    period: Period,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct Chart<P> {
    /// The steps of the period, in milliseconds since 1970. The last one is the present.
    pub times_ms: Vec<i64>,
    /// Oldest first. Steps without a sample have no point. Rates are means since the point before.
    pub points: Vec<P>,
    /// Why points are missing; normally empty.
    pub notes: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct NodePoint {
    time_ms: i64,
    node: String,
    /// 100 means that all cores of the host are busy.
    cpu_percent: f64,
    memory_used_bytes: u64,
    disk_used_bytes: u64,
    disk_free_bytes: u64,
    /// Written to the partitions that the node led.
    records_per_s: f64,
    /// From Kafka clients and other nodes.
    received_bytes_per_s: u64,
    sent_bytes_per_s: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct VmPoint {
    time_ms: i64,
    /// 100 is one core of the host. Rates are null in the first point after a start.
    cpu_percent: Option<f64>,
    memory_bytes: u64,
    read_bytes_per_s: Option<u64>,
    written_bytes_per_s: Option<u64>,
}

pub(crate) fn operations() -> [Operation<Ports>; 2] {
    let of_nodes = Operation::new(
        "node.history",
        "Show the load of nodes over an hour, a day or a week",
        (Method::Get, "/v1/history"),
        of_nodes,
    )
    .docs(
        "Each node writes its figures to the topic `muster.history` once a minute, where they stay for 7 days. \
         Traffic is that with Kafka clients and other nodes.",
    )
    .examples(&[Example { command: "muster node history node1 --period day", says: "CPU, memory, disk and traffic" }])
    .guard(Guard::Handler)
    .positional(&["node"])
    .text(node_text);
    let of_vm = Operation::new("vm.usage", "Show the load of a virtual machine over an hour, a day or a week", (Method::Get, "/v1/vms/{name}/usage"), of_vm)
.docs("Reads the topic `muster.history`, so it also covers earlier starts and other nodes. `vm metrics` has finer steps.")
.examples(&[Example { command: "muster vm usage web --period week", says: "one line for each hour" }])
.positional_names(&["name"]).text(vm_text);
    [of_nodes, of_vm]
        .map(|it| it.scope(Scope::EveryNode).errors(READ_ERRORS).limits(Limits { concurrent: 8, ..Limits::default() }))
}

async fn of_nodes(call: Call<Ports>, input: NodeInput) -> Result<Chart<NodePoint>, OpError> {
    let metadata = call.context.core.metadata();
    let only = input.node.map(|name| find_node(&metadata, &name)).transpose()?;
    let point = |time_ms, node, now: &Reading, before: Option<&Reading>| {
        Some(NodePoint {
            time_ms,
            node: metadata.departed.get(&node).map_or_else(|| node_name(&metadata, node), |it| it.name.clone()),
            cpu_percent: now.cpu_percent(before),
            memory_used_bytes: now.memory_used_bytes,
            disk_used_bytes: now.disk_used_bytes,
            disk_free_bytes: now.disk_free_bytes,
            records_per_s: now.rate(before, |it| it.records),
            received_bytes_per_s: now.rate(before, |it| it.received_bytes) as u64,
            sent_bytes_per_s: now.rate(before, |it| it.sent_bytes) as u64,
        })
    };
    let chart = chart(&call, &metadata, input.period, only, point).await;
    Ok(if input.total && only.is_none() { Chart { points: totals(chart.points), ..chart } } else { chart })
}

/// Merges the points of each step, which follow each other.
fn totals(points: Vec<NodePoint>) -> Vec<NodePoint> {
    let merge = |a: NodePoint, b: NodePoint| NodePoint {
        cpu_percent: a.cpu_percent.max(b.cpu_percent),
        memory_used_bytes: a.memory_used_bytes + b.memory_used_bytes,
        disk_used_bytes: a.disk_used_bytes + b.disk_used_bytes,
        disk_free_bytes: a.disk_free_bytes.min(b.disk_free_bytes),
        records_per_s: a.records_per_s + b.records_per_s,
        received_bytes_per_s: a.received_bytes_per_s + b.received_bytes_per_s,
        sent_bytes_per_s: a.sent_bytes_per_s + b.sent_bytes_per_s,
        ..a
    };
    let steps = points.into_iter().chunk_by(|point| point.time_ms);
    let sums = steps.into_iter().filter_map(|(_, step)| step.reduce(merge));
    sums.map(|point| NodePoint { node: "all".to_owned(), ..point }).collect()
}

async fn of_vm(call: Call<Ports>, input: VmInput) -> Result<Chart<VmPoint>, OpError> {
    let metadata = call.context.core.metadata();
    let vm = crate::vm_lookup::find(&metadata, &input.name)?.id.0;
    let point = |time_ms, _, now: &Reading, before: Option<&Reading>| {
        Some(VmPoint {
            time_ms,
            memory_bytes: now.vms.get(&vm)?.memory_bytes,
            cpu_percent: now.vm_cpu_percent(before, vm),
            read_bytes_per_s: now.vm_rate(before, vm, |it| it.read_bytes).map(|rate| rate as u64),
            written_bytes_per_s: now.vm_rate(before, vm, |it| it.written_bytes).map(|rate| rate as u64),
        })
    };
    Ok(chart(&call, &metadata, input.period, None, point).await)
}

/// Calls `point` for the reading of each step and node, with that node's reading before it.
async fn chart<P>(
    call: &Call<Ports>,
    metadata: &Metadata,
    period: Period,
    only: Option<NodeId>,
    point: impl Fn(i64, NodeId, &Reading, Option<&Reading>) -> Option<P>,
) -> Chart<P> {
    let now = call.clock.now().wall;
    let times_ms = period.times(now);
    let is_wanted = |node: &NodeId| only.is_none_or(|only| only == *node);
    let members = metadata.nodes.keys().copied().filter(is_wanted).collect();
    let (rounds, loads) =
        futures::join!(stored(call, metadata, &times_ms), super::ask(call, metadata, members, GetLoad));
    let notes = rounds
        .as_ref()
        .err()
        .map(|error| format!("earlier figures are missing: {}", error.message))
        .into_iter()
        .collect();
    let mut points = Vec::new();
    let mut last = BTreeMap::new();
    for (step, (time, round)) in times_ms.iter().zip(rounds.unwrap_or_default()).enumerate() {
        for (key, record) in round {
            let Some(node) = String::from_utf8_lossy(&key).parse().ok().filter(is_wanted) else { continue };
            let Ok(reading) = serde_json::from_slice(&record.value.unwrap_or_default()) else { continue };
            // The first step only gives the second one its rates.
            if step > 0 {
                points.extend(point(*time, node, &reading, last.get(&node)));
            }
            last.insert(node, reading);
        }
    }
    for (node, load) in &loads {
        // In a long period, the last point has to cover the step that has begun.
        let before = last.get(node).filter(|_| !matches!(period, Period::Hour)).or(load.before.as_ref());
        points.extend(point(now.0, *node, &load.now, before));
    }
    Chart { times_ms: times_ms[1..].to_vec(), points, notes }
}

async fn stored(
    call: &Call<Ports>,
    metadata: &Metadata,
    times: &[i64],
) -> Result<Vec<super::timeline::Round>, OpError> {
    if let Some(topic) = metadata.history_topic() {
        return read_rounds(
            &*call.context.core,
            fan_out_deadline(call),
            topic.partitions[0],
            times,
            metadata.nodes.len(),
        )
        .await;
    }
    if metadata.topics.contains_key(HISTORY_TOPIC) {
        return Err(OpError::failed_precondition(format!("muster needs the name of your topic {HISTORY_TOPIC}")));
    }
    metadata
        .too_early(base::ClusterVersion::V4)
        .map_or(Ok(Vec::new()), |reason| Err(OpError::failed_precondition(reason)))
}

fn node_text(chart: Chart<NodePoint>) -> String {
    let row = |it: NodePoint| {
        vec![
            time_text(it.time_ms),
            it.node,
            format!("{:.0}%", it.cpu_percent),
            human::size(it.memory_used_bytes),
            human::size(it.disk_used_bytes),
            format!("{:.0}", it.records_per_s),
            human::size(it.received_bytes_per_s),
            human::size(it.sent_bytes_per_s),
        ]
    };
    let rows: Vec<_> = chart.points.into_iter().map(row).collect();
    human::table(&["TIME", "NODE", "CPU", "MEMORY", "DISK", "RECORDS/S", "IN/S", "OUT/S"], &rows)
        + &notes_text(&chart.notes)
}

fn vm_text(chart: Chart<VmPoint>) -> String {
    let rate = |bytes: Option<u64>| human::optional(bytes.map(human::size), "-");
    let row = |it: VmPoint| {
        vec![
            time_text(it.time_ms),
            human::optional(it.cpu_percent.map(|cpu| format!("{cpu:.1}%")), "-"),
            human::size(it.memory_bytes),
            rate(it.read_bytes_per_s),
            rate(it.written_bytes_per_s),
        ]
    };
    let rows: Vec<_> = chart.points.into_iter().map(row).collect();
    human::table(&["TIME", "CPU", "MEMORY", "READ/S", "WRITTEN/S"], &rows) + &notes_text(&chart.notes)
}
