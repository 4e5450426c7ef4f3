//! One trial, and what it cost.

use crate::client::Answer;
use crate::disk::evict;
use crate::load::Load;
use crate::rows::Kind;
use crate::system::Broker;

/// Such a trial is longer, so that it fills muster's log.
const FLOW_FACTOR: usize = 3;

/// One measurement.
#[derive(Clone, Copy, Debug)]
pub struct Cell {
    /// MB/s, records/s or ms, by the kind of its row.
    pub result: f64,
    /// The CPU time of all nodes together, per GB of values.
    pub cpu_seconds_per_gb: f64,
    /// The same for the busiest of several engines. A single one roams between threads, and counts as 0.
    pub engine_seconds_per_gb: f64,
    /// Bytes that the device wrote per node for each byte of record batches; 0 for reading.
    pub write_amplification: f64,
    pub peak_mib: u64,
    /// The share of the CPU time that Java's compilers took.
    pub compiling: f64,
}

/// The disk must be quiet before, and is quiet afterwards: the costs include the background work that follows the load.
pub fn measure(load: &mut Load<'_>) -> anyhow::Result<Cell> {
    let Load { bench, system, row, .. } = *load;
    if row.kind == Kind::ReadCold {
        evict(&system.folders)?;
    }
    system.reset_peak_memory()?;
    let (written_before, engines_before) = (bench.disk.written_bytes()?, system.engine_seconds()?);
    let (cpu_before, compiled_before) = (system.cpu_seconds()?, system.compiler_seconds()?);
    let Answer { result, records, batch_bytes } =
        load.run(bench.selection.seconds * if row.kind == Kind::Flow { FLOW_FACTOR } else { 1 })?;
    if system.broker == Broker::Muster && row.partitions > 1 {
        bench.disk.settle_deferred();
    } else if !row.reads() {
        bench.disk.settle();
    }
    let (cpu, written) = (system.cpu_seconds()? - cpu_before, bench.disk.written_bytes()? - written_before);
    let engines = system.engine_seconds()?.into_iter().zip(engines_before).map(|(after, before)| after - before);
    let (gb, nodes) = ((records * row.record_bytes) as f64 / 1e9, system.processes.len());
    let cell = Cell {
        result,
        cpu_seconds_per_gb: cpu / gb,
        engine_seconds_per_gb: engines.fold(0.0, f64::max) / gb,
        write_amplification: if row.reads() { 0.0 } else { written as f64 / (batch_bytes * nodes) as f64 },
        peak_mib: system.peak_mib()?,
        compiling: (system.compiler_seconds()? - compiled_before) / cpu,
    };
    eprintln!("{nodes} nodes, {}, {}: {cell:.2?}", row.word, system.name);
    Ok(cell)
}

pub fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut all: Vec<f64> = values.collect();
    all.sort_by(f64::total_cmp);
    all[(all.len() - 1) / 2].midpoint(all[all.len() / 2])
}
