//! `beam.history`: the stored samples as points of a chart.

use std::collections::BTreeMap;

use base::Wall;
use beam::{Memory, NodeSample};
use ports::Ports;
use records::{sample_at, sample_of};
use rpc::{Call, Example, Method, OpError, Operation, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::holder::{self, Attached};
use crate::common::time_text;
use crate::usage::history::Chart;
use crate::{Period, read_rounds};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The attached Erlang cluster. Needed if there are several.
    cluster: Option<String>,
    /// How far back to look.
    #[serde(default)]
    period: Period,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Point {
    time_ms: i64,
    node: String,
    memory: Memory,
    processes: u64,
    ports: u64,
    run_queue: u64,
    /// Messages in the longest queue.
    queue_max: u64,
    reductions_per_s: u64,
}

pub(super) fn operation() -> Operation<Ports> {
    let summary = "Show the load of Erlang nodes over an hour, a day or a week";
    super::for_viewers(Operation::new("beam.history", summary, (Method::Get, "/v1/beam/history"), run))
        .docs("Reads the stored samples, and asks no Erlang node.")
        .examples(&[Example { command: "muster beam history --period day", says: "since when the memory has grown" }])
        .positional(&["cluster"])
        .escaped_text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Chart<Point>, OpError> {
    let name = Attached::view(&call, input.cluster.as_deref()).await?.name;
    let core = &*call.context.core;
    let metadata = core.metadata();
    let interval_ms = holder::find(&call, &metadata, &name)?.settings.interval_ms;
    let group = crate::topic::find(&metadata, &metadata::samples_topic(&name))?.partitions[0];
    let now = call.clock.now().wall;
    let times = input.period.times(now);
    let rounds = read_rounds(core, call.deadline, group, &times, 1).await?;
    let latest = sample_at(core, group, Wall(i64::MAX), call.deadline).await?;
    let latest = latest.filter(|(taken, _)| taken.0.abs_diff(now.0) < 2 * interval_ms + super::DEADLINE.0);
    let samples =
        rounds.iter().map(|round| round.values().find_map(sample_of)).chain([latest.map(|(_, sample)| sample)]);
    let mut last = BTreeMap::<String, (NodeSample, u64)>::new();
    let mut points = Vec::new();
    for (&time_ms, sample) in times.iter().zip(samples) {
        for node in sample.into_iter().flat_map(|sample| sample.nodes) {
            let per_second = |work: u64, ms: u64| work.saturating_mul(1_000).checked_div(ms);
            let reductions_per_s =
                match last.get(&node.node).filter(|(before, _)| before.incarnation == node.incarnation) {
                    // The latest sample may also be the first one of its step.
                    Some((before, rate)) => per_second(
                        node.reductions.saturating_sub(before.reductions),
                        node.uptime_ms.saturating_sub(before.uptime_ms),
                    )
                    .unwrap_or(*rate),
                    None => per_second(node.reductions, node.uptime_ms).unwrap_or(0),
                };
            points.push(Point {
                time_ms,
                node: node.node.clone(),
                memory: node.memory.clone(),
                processes: node.processes.used,
                ports: node.ports.used,
                run_queue: node.run_queue,
                queue_max: node.queues.first().map_or(0, |queue| queue.length),
                reductions_per_s,
            });
            last.insert(node.node.clone(), (node, reductions_per_s));
        }
    }
    // The first step only gives the second one its rates.
    points.retain(|point| point.time_ms > times[0]);
    Ok(Chart { times_ms: times[1..].to_vec(), points, notes: Vec::new() })
}

fn text(chart: Chart<Point>) -> String {
    let row = |it: Point| {
        let sizes = [it.memory.total_bytes, it.memory.binary_bytes, it.memory.ets_bytes].map(human::size);
        let counts = [it.processes, it.ports, it.queue_max, it.reductions_per_s].map(|count| count.to_string());
        [time_text(it.time_ms), it.node].into_iter().chain(sizes).chain(counts).collect()
    };
    let rows: Vec<_> = chart.points.into_iter().map(row).collect();
    human::table(
        &["TIME", "NODE", "MEMORY", "BINARIES", "ETS", "PROCESSES", "PORTS", "LONGEST QUEUE", "REDUCTIONS/S"],
        &rows,
    )
}
