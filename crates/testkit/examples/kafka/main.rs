//! `make bench-kafka`: muster beside Apache Kafka on this machine, in one run, with Kafka's Java client and acks=all. Kafka
//! is measured as it is by default, where an acknowledged record may be in memory only, and with each write synced, as muster
//! does it. Prints a table for `docs/performance.md`.
//!
//! With `MUSTER_BASELINE=PATH`, muster is compared with that binary instead, without idempotence, which 0.1.0 lacks. With
//! `versus=FLAG`, it is compared with itself under that flag.

mod client;
mod measure;
mod rows;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, bail};
use testkit::{Cluster, Folder, Java, Kafka, Process};

use client::Client;
use measure::{Cell, System, Trial};
use rows::{Kind, MAXIMUM_LOAD, Row, Selection};

/// Of each step.
const WARM_UP_SECONDS: usize = 15;
const WARM_UP_STEPS_MAX: usize = 40;
/// Brokers are warm when their compilers take at most this share of their CPU time.
const COMPILING_MAX: f64 = 0.1;

fn main() -> anyhow::Result<()> {
    let mut arguments = std::env::args().skip(1);
    let jars =
        arguments.next().context("kafka JARS [WORD...]: the folder with the jars that `make bench-kafka` fetches")?;
    let (java, selection) = (Java { jars: jars.into() }, Selection::parse(arguments)?);
    let client = Client::start(&java)?;
    println!(
        "| nodes | records | system | result | ratio | CPU s per GB | busiest engine | written per byte | largest node MiB |"
    );
    println!("|---|---|---|---|---|---|---|---|---|");
    for &nodes in &selection.sizes {
        let bench = Bench { java: &java, client: &client, selection: &selection, nodes };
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
    client: &'a Client,
    selection: &'a Selection,
    nodes: usize,
}

impl Bench<'_> {
    /// Starts the other system in `theirs`.
    fn compare(&self, muster: &Cluster, ours: &Folder, theirs: &Folder) -> anyhow::Result<()> {
        let baseline = std::env::var_os("MUSTER_BASELINE").map(PathBuf::from);
        let idempotent = baseline.is_none();
        let ours = System::muster("muster", muster, ours.path(), idempotent);
        if !self.selection.versus.is_empty() {
            return self.compare_flags(ours, theirs);
        }
        if baseline.is_some() {
            let mut other = Cluster::prepare(theirs, self.nodes)?;
            other.nodes.iter_mut().for_each(|node| node.program.clone_from(&baseline));
            other.form()?;
            other.wait_ready(Duration::from_secs(60))?;
            return self.measure_all(&[ours, System::muster("baseline", &other, theirs.path(), idempotent)], 1);
        }
        let kafka = Kafka::start(self.java, theirs, self.nodes)?;
        let (address, processes) = (kafka.addresses[0], kafka.processes.iter().map(Process::pid).collect());
        let unsynced = System { name: "Kafka", address, processes, folder: theirs.path(), ..ours };
        let synced = System { name: "Kafka, synced", topic_settings: &["flush.messages=1"], ..unsynced.clone() };
        self.measure_all(&[ours, unsynced, synced], 1)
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
        let others = others.map(|(cluster, name)| System::muster(name, cluster, theirs.path(), true));
        self.measure_all(&[ours].into_iter().chain(others).collect::<Vec<_>>(), 0)
    }

    /// Ratios refer to the system at `reference`.
    fn measure_all(&self, systems: &[System<'_>], reference: usize) -> anyhow::Result<()> {
        systems.iter().filter(|it| it.topic_settings.is_empty()).try_for_each(|system| self.warm_up(system))?;
        for (at, row) in self.selection.rows.iter().enumerate() {
            // Syncing makes no difference to reading.
            let reads = matches!(row.kind, Kind::ReadNew | Kind::ReadCold);
            let systems: Vec<_> = systems.iter().filter(|it| !reads || it.topic_settings.is_empty()).cloned().collect();
            // All systems get the same load.
            let rate = if row.kind == Kind::Latency {
                let cells =
                    self.measure_row(&format!("load{at}"), &MAXIMUM_LOAD, &systems[reference..=reference], 0)?;
                (median(&cells[0], |cell| cell.result) * 1e6 / MAXIMUM_LOAD.record_bytes as f64 / 10.0).ceil() as usize
            } else {
                0
            };
            let cells = self.measure_row(&format!("row{at}"), row, &systems, rate)?;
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
        let (mut cells, mut topics) = (vec![Vec::new(); systems.len()], Vec::new());
        // Round 0 does not count: in it, Java compiles what is particular to the row.
        for round in 0..=self.selection.rounds {
            // In turn, so that what the machine does meanwhile hits all of them.
            for (at, system) in systems.iter().enumerate() {
                let topic = format!("{name}-{round}-{at}");
                let cell = self.measure(system, row, &topic, self.selection.seconds, rate)?;
                cells[at].extend((round > 0).then_some(cell));
                topics.push((system, topic));
            }
        }
        topics.iter().try_for_each(|(system, topic)| self.delete(system, topic))?;
        Ok(cells)
    }

    /// Loads a system until Java has compiled most of what it runs. Three brokers on two cores take minutes for that.
    fn warm_up(&self, system: &System<'_>) -> anyhow::Result<()> {
        for step in 0..WARM_UP_STEPS_MAX {
            let topic = format!("warm-up-{step}");
            let cell = self.measure(system, &MAXIMUM_LOAD, &topic, WARM_UP_SECONDS, 0)?;
            self.delete(system, &topic)?;
            if cell.compiling <= COMPILING_MAX {
                return Ok(());
            }
        }
        bail!("{} is still compiling itself after {WARM_UP_STEPS_MAX} steps of {WARM_UP_SECONDS} s", system.name)
    }

    fn measure(
        &self,
        system: &System<'_>,
        row: &Row,
        topic: &str,
        seconds: usize,
        rate: usize,
    ) -> anyhow::Result<Cell> {
        let partitions = self.selection.partitions;
        let cell = Trial { client: self.client, system, row, seconds, topic, partitions, rate }.measure()?;
        eprintln!("{topic}, {} nodes, {}, {}: {cell:.2?}", self.nodes, row.title, system.name);
        Ok(cell)
    }

    fn delete(&self, system: &System<'_>, topic: &str) -> anyhow::Result<()> {
        self.client.ask(system.address, topic, "delete", &[], &[]).map(drop)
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
