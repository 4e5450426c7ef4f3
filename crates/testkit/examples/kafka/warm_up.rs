//! Java compiles the client and Kafka while they run, so the code paths of the selected rows are run first, in passes.

use std::time::Instant;

use crate::bench::Bench;
use crate::load::{Load, delete, make_room};
use crate::measure::median;
use crate::rows::{BATCHED, FLOW, Kind, LATENCY, MANY_PARTITIONS, MAXIMUM_LOAD, Row};
use crate::system::{Broker, System};

const CLIENT_PASS_SECONDS: usize = 2;
const KAFKA_PASS_SECONDS: usize = 5;
/// A median of fewer passes would follow the noise.
const WINDOW_MIN: usize = 3;
const RISE_MAX: f64 = 1.03;
/// Throughput also stalls while the compilers are busy, so their share of the CPU time must have fallen to this.
pub const COMPILING_MAX: f64 = 0.1;
const ROW_PASS_SECONDS: usize = 3;

#[derive(Debug)]
struct Pass {
    /// The geometric mean of the loads' results.
    throughput: f64,
    compiling: f64,
}

/// Warms a system up. For Kafka, it returns a sentence on how that went.
pub fn warm_up(bench: &Bench<'_>, system: &System<'_>) -> anyhow::Result<Option<String>> {
    let loads = code_paths(&bench.selection.rows).into_iter().map(|row| Load::prepare(bench, system, row));
    let mut loads = loads.collect::<anyhow::Result<Vec<_>>>()?;
    let note = if system.broker == Broker::Kafka {
        Some(until_level(bench, system, &mut loads)?)
    } else {
        pass(bench, system, &mut loads, CLIENT_PASS_SECONDS)?;
        None
    };
    delete(bench, &loads)?;
    Ok(note)
}

/// A new topic or another mix of requests makes Kafka compile again. This runs one row's load until that has ended.
pub fn warm_up_row(load: &mut Load<'_>) -> anyhow::Result<()> {
    let Load { bench, system, .. } = *load;
    let bound = bench.selection.warm_up_seconds_max(system.processes.len()) / 4;
    let began = Instant::now();
    while pass(bench, system, std::slice::from_mut(load), ROW_PASS_SECONDS)?.compiling > COMPILING_MAX
        && began.elapsed().as_secs() < bound as u64
    {}
    Ok(())
}

/// Rows that run the same code share a load.
fn code_paths(rows: &[Row]) -> Vec<Row> {
    let paths = rows.iter().flat_map(|row| match row.kind {
        Kind::Latency { .. } | Kind::ReadNew | Kind::ReadCold => vec![MAXIMUM_LOAD, LATENCY],
        Kind::Flow | Kind::FlowLatency { .. } => vec![FLOW],
        _ if row.partitions > 1 && row.record_bytes == MANY_PARTITIONS.record_bytes => vec![MANY_PARTITIONS],
        kind if kind == Kind::Retention || kind == BATCHED.kind => vec![BATCHED],
        _ => vec![*row],
    });
    let mut paths: Vec<Row> = paths.collect();
    paths.sort_by_key(|row| row.word);
    paths.dedup_by_key(|row| row.word);
    paths
}

fn until_level(bench: &Bench<'_>, system: &System<'_>, loads: &mut [Load<'_>]) -> anyhow::Result<String> {
    let (began, nodes, mut passes) = (Instant::now(), system.processes.len(), Vec::new());
    let name = if nodes == 1 { "Kafka on one node".to_owned() } else { format!("Kafka on {nodes} nodes") };
    loop {
        passes.push(pass(bench, system, loads, KAFKA_PASS_SECONDS)?);
        let seconds = began.elapsed().as_secs() as usize;
        if is_level(&passes) {
            return Ok(format!("{name} stopped getting faster after a warm-up of {seconds} s."));
        }
        if seconds >= bench.selection.warm_up_seconds_max(nodes) {
            return Ok(format!(
                "**{name} was not warm yet** at the bound of {seconds} s: raise it with warm-up=SECONDS."
            ));
        }
    }
}

/// Compares the last third of the passes with the third before it. Windows that grow also reveal a slow rise.
fn is_level(passes: &[Pass]) -> bool {
    let mut windows = passes.rchunks_exact(WINDOW_MIN.max(passes.len() / 3));
    let (Some(last), Some(before)) = (windows.next(), windows.next()) else { return false };
    let throughput = |window: &[Pass]| median(window.iter().map(|pass| pass.throughput));
    let compiling = median(last.iter().rev().take(WINDOW_MIN).map(|pass| pass.compiling));
    throughput(last) <= throughput(before) * RISE_MAX && compiling <= COMPILING_MAX
}

fn pass(bench: &Bench<'_>, system: &System<'_>, loads: &mut [Load<'_>], seconds: usize) -> anyhow::Result<Pass> {
    let (cpu_before, compiled_before) = (system.cpu_seconds()?, system.compiler_seconds()?);
    let (seconds, mut results) = (seconds.div_ceil(loads.len()), Vec::new());
    make_room(bench, loads)?;
    for load in loads {
        let result = load.run(seconds)?.result;
        results.extend((load.row.kind != LATENCY.kind).then_some(result));
    }
    let pass = Pass {
        throughput: results.iter().product::<f64>().powf(1.0 / results.len() as f64),
        compiling: (system.compiler_seconds()? - compiled_before) / (system.cpu_seconds()? - cpu_before),
    };
    eprintln!("warm-up, {}: {pass:.2?}", system.name);
    Ok(pass)
}
