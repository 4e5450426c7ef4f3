//! `make bench-kafka`: muster beside Apache Kafka on this machine, in one run, with Kafka's Java client and acks=all. Kafka
//! is measured as it is by default, where an acknowledged record may be in memory only, and with each write synced, as muster
//! does it. Prints a table for `docs/performance.md`.
//!
//! With `MUSTER_BASELINE=PATH`, muster is compared with that binary instead, without idempotence, which 0.1.0 lacks. With
//! `versus=FLAG`, it is compared with itself under that flag.

mod brokers;
mod measure;
mod rows;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use testkit::{Cluster, Folder, Java, Kafka};

use measure::{Cell, System, Trial};
use rows::{Kind, MAXIMUM_LOAD, Row, Selection};

fn main() -> anyhow::Result<()> {
    let mut arguments = std::env::args().skip(1);
    let jars =
        arguments.next().context("kafka JARS [WORD...]: the folder with the jars that `make bench-kafka` fetches")?;
    let (java, selection) = (Java { jars: jars.into() }, Selection::parse(arguments)?);
    println!(
        "| nodes | records | system | result | ratio | CPU s per GB | busiest engine | written per byte | largest node MiB |"
    );
    println!("|---|---|---|---|---|---|---|---|---|");
    for &nodes in &selection.sizes {
        let bench = Bench { java: &java, selection: &selection, nodes };
        Folder::scenario("bench-muster", |ours| {
            let muster = Cluster::start(ours, nodes)?;
            Folder::scenario("bench-other", |theirs| bench.compare(&muster, ours, theirs));
            Ok(())
        });
    }
    Ok(())
}

/// The selected rows on clusters of one size.
struct Bench<'a> {
    java: &'a Java,
    selection: &'a Selection,
    nodes: usize,
}

impl Bench<'_> {
    /// Starts the other system in `theirs`.
    fn compare(&self, muster: &Cluster, ours: &Folder, theirs: &Folder) -> anyhow::Result<()> {
        let baseline = std::env::var_os("MUSTER_BASELINE").map(PathBuf::from);
        let idempotent = baseline.is_none();
        let ours = System { name: "muster", brokers: muster, folder: ours.path(), synced: true, idempotent };
        if !self.selection.versus.is_empty() {
            return self.compare_flags(ours, theirs);
        }
        if baseline.is_some() {
            let mut other = Cluster::prepare(theirs, self.nodes)?;
            other.nodes.iter_mut().for_each(|node| node.program.clone_from(&baseline));
            other.form()?;
            other.wait_ready(Duration::from_secs(60))?;
            return self
                .measure_all(&[ours, System { name: "baseline", brokers: &other, folder: theirs.path(), ..ours }], 1);
        }
        let kafka = Kafka::start(self.java, theirs, self.nodes)?;
        let synced = System { name: "Kafka, synced", brokers: &kafka, folder: theirs.path(), ..ours };
        self.measure_all(&[ours, System { name: "Kafka", synced: false, ..synced }, synced], 1)
    }

    fn compare_flags(&self, ours: System<'_>, theirs: &Folder) -> anyhow::Result<()> {
        let mut clusters = Vec::new();
        for (at, flag) in self.selection.versus.iter().enumerate() {
            let mut cluster = Cluster::prepare(theirs, self.nodes)?;
            for node in &mut cluster.nodes {
                node.data_dir.add_extension(at.to_string());
                node.arguments.push(flag.clone());
            }
            cluster.form()?;
            cluster.wait_ready(Duration::from_secs(60))?;
            clusters.push(cluster);
        }
        let others = clusters.iter().zip(&self.selection.versus);
        let others = others.map(|(brokers, name)| System { name, brokers, folder: theirs.path(), ..ours });
        self.measure_all(&[ours].into_iter().chain(others).collect::<Vec<_>>(), 0)
    }

    /// Ratios refer to the system at `reference`.
    fn measure_all(&self, systems: &[System<'_>], reference: usize) -> anyhow::Result<()> {
        for (at, row) in self.selection.rows.iter().enumerate() {
            // All systems get the same load.
            let rate = if row.kind == Kind::Latency {
                let cells =
                    self.measure_row(&format!("load{at}"), &MAXIMUM_LOAD, &systems[reference..=reference], 0)?;
                (median(&cells[0], |cell| cell.result) * 1e6 / MAXIMUM_LOAD.record_bytes as f64 / 10.0).ceil() as usize
            } else {
                0
            };
            let cells = self.measure_row(&format!("row{at}"), row, systems, rate)?;
            let reference = median(&cells[reference], |cell| cell.result);
            for (system, cells) in systems.iter().zip(&cells) {
                self.print(row, system, cells, reference, rate);
            }
        }
        Ok(())
    }

    /// The cells of each system. Their topics are deleted afterwards: all rows together would fill the disk.
    fn measure_row(
        &self,
        name: &str,
        row: &Row,
        systems: &[System<'_>],
        rate: usize,
    ) -> anyhow::Result<Vec<Vec<Cell>>> {
        let (java, nodes, records) = (self.java, self.nodes, self.selection.records(row, self.nodes));
        let (mut cells, mut topics) = (vec![Vec::new(); systems.len()], Vec::new());
        for round in 1..=self.selection.rounds {
            // In turn, so that what the machine does meanwhile hits all of them.
            for (at, system) in systems.iter().enumerate() {
                let topic = format!("{name}-{round}-{at}");
                let cell =
                    Trial { java, system, row, records, topic: &topic, partitions: self.selection.partitions, rate }
                        .measure()?;
                eprintln!("round {round}, {nodes} nodes, {}, {}: {cell:?}", row.title, system.name);
                cells[at].push(cell);
                topics.push((system, topic));
            }
        }
        topics.iter().try_for_each(|(system, topic)| system.brokers.delete(topic))?;
        Ok(cells)
    }

    fn print(&self, row: &Row, system: &System<'_>, cells: &[Cell], reference: f64, rate: usize) {
        let value = median(cells, |cell| cell.result);
        let cpu = format!("{:.1}", median(cells, |cell| cell.cpu_seconds_per_gb));
        let written = format!("{:.1}", median(cells, |cell| cell.write_amplification));
        let (result, cpu, written) = match row.kind {
            Kind::Write(_) => (format!("{value:.0} MB/s"), cpu.as_str(), written.as_str()),
            Kind::Single => (format!("{value:.0} records/s"), "", ""),
            Kind::Latency => (format!("p99 {value:.1} ms at {rate} records/s"), "", ""),
            Kind::ReadNew | Kind::ReadCold => (format!("{value:.0} MB/s"), cpu.as_str(), ""),
        };
        let (nodes, title, name, ratio) = (self.nodes, row.title, system.name, value / reference);
        let memory = median(cells, |cell| cell.resident_mib as f64);
        let engine = Some(median(cells, |cell| cell.engine_seconds_per_gb)).filter(|it| *it > 0.0 && !cpu.is_empty());
        let engine = engine.map(|seconds| format!("{seconds:.2}")).unwrap_or_default();
        println!("| {nodes} | {title} | {name} | {result} | {ratio:.2} | {cpu} | {engine} | {written} | {memory:.0} |");
    }
}

fn median(cells: &[Cell], of: impl Fn(&Cell) -> f64) -> f64 {
    let mut all: Vec<f64> = cells.iter().map(of).collect();
    all.sort_by(f64::total_cmp);
    all[all.len() / 2]
}
