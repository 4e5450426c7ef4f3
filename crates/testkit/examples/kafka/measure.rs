//! One cell of the table.

use std::path::Path;

use anyhow::Context;
use rustix::fs::{Advice, fadvise};
use testkit::{Java, cpu_time, resident_mib, written_bytes};

use crate::brokers::Brokers;
use crate::rows::{Kind, LARGE_BATCHES, Row};

const PROBE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/kafka/Probe.java");

/// Who is measured, and how.
#[derive(Clone, Copy)]
pub struct System<'a> {
    pub name: &'a str,
    pub brokers: &'a dyn Brokers,
    /// Holds the data of all its nodes.
    pub folder: &'a Path,
    /// Each write is to be synced.
    pub synced: bool,
    pub idempotent: bool,
}

/// One measurement.
#[derive(Clone, Copy, Debug)]
pub struct Cell {
    /// MB/s, records/s or ms, by the kind of its row.
    pub result: f64,
    /// Of all nodes together.
    pub cpu_seconds_per_gb: f64,
    /// Of the busiest thread of an engine; 0 for Kafka.
    pub engine_seconds_per_gb: f64,
    /// Bytes that a node wrote to its disk for each byte of the records' values.
    pub write_amplification: f64,
    pub resident_mib: u64,
}

/// One row on one system, in a topic of its own.
pub struct Trial<'a> {
    pub java: &'a Java,
    pub system: &'a System<'a>,
    pub row: &'a Row,
    pub records: usize,
    pub topic: &'a str,
    pub partitions: usize,
    /// Records per second, for [`Kind::Latency`].
    pub rate: usize,
}

impl Trial<'_> {
    pub fn measure(&self) -> anyhow::Result<Cell> {
        let Trial { system: System { brokers, synced, folder, .. }, row, records, .. } = *self;
        brokers.create(self.topic, self.partitions, *synced)?;
        if matches!(row.kind, Kind::ReadNew | Kind::ReadCold) {
            self.write(LARGE_BATCHES)?;
        }
        // This syncs: what another system has left in memory is not to be written to the disk meanwhile.
        let written_before = written_bytes()?;
        if row.kind == Kind::ReadCold {
            evict(folder)?;
        }
        let (before, engines_before) = (cpu_time(brokers.processes())?, engine_seconds(&brokers.processes())?);
        let result = match row.kind {
            Kind::Write(settings) => self.write(settings),
            Kind::Single => self.probe("single", &[records, row.record_bytes]),
            Kind::Latency => self.probe("latency", &[records, row.record_bytes, self.rate]),
            Kind::ReadNew | Kind::ReadCold => self.probe("read", &[records]),
        }?;
        let used = cpu_time(brokers.processes())? - before;
        let engines = engine_seconds(&brokers.processes())?;
        let busiest = engines.iter().zip(engines_before).map(|(after, before)| after - before).fold(0.0, f64::max);
        let (written, bytes) = (written_bytes()? - written_before, (records * row.record_bytes) as f64);
        Ok(Cell {
            result,
            cpu_seconds_per_gb: used.as_secs_f64() / (bytes / 1e9),
            engine_seconds_per_gb: busiest / (bytes / 1e9),
            write_amplification: written as f64 / bytes / brokers.processes().len() as f64,
            resident_mib: brokers.processes().into_iter().map(resident_mib).max().unwrap_or_default(),
        })
    }

    /// MB/s of Kafka's `ProducerPerformance`.
    fn write(&self, settings: &[&str]) -> anyhow::Result<f64> {
        let address = self.system.brokers.address().to_string();
        let (records, bytes) = (self.records.to_string(), self.row.record_bytes.to_string());
        let mut arguments = vec!["--bootstrap-server", &address, "--topic", self.topic, "--throughput", "-1"];
        arguments.extend(["--num-records", &records, "--record-size", &bytes, "--command-property", "acks=all"]);
        arguments.extend(settings);
        arguments.extend((!self.system.idempotent).then_some("enable.idempotence=false"));
        let said = self.java.run("org.apache.kafka.tools.ProducerPerformance", &arguments)?.text();
        let rate = said.lines().rev().find_map(|line| line.split_once(" records/sec (")?.1.split_once(" MB/sec"));
        let rate = rate.with_context(|| format!("no rate in what it said:\n{said}"))?.0;
        // It calls 2^20 bytes a megabyte.
        Ok(rate.trim().parse::<f64>().context("a rate is a number")? * 1.048_576)
    }

    fn probe(&self, what: &str, numbers: &[usize]) -> anyhow::Result<f64> {
        let (address, idempotent) = (self.system.brokers.address().to_string(), self.system.idempotent.to_string());
        let numbers: Vec<String> = numbers.iter().map(usize::to_string).collect();
        let mut arguments = vec![address.as_str(), self.topic, &idempotent, what];
        arguments.extend(numbers.iter().map(String::as_str));
        let said = String::from_utf8(self.java.run(PROBE, &arguments)?.stdout)?;
        said.lines().last().and_then(|line| line.parse().ok()).with_context(|| format!("no number in {said:?}"))
    }
}

/// The CPU time of each engine's thread so far, always in the same order.
fn engine_seconds(processes: &[u32]) -> anyhow::Result<Vec<f64>> {
    let mut seconds = Vec::new();
    for pid in processes {
        for thread in std::fs::read_dir(format!("/proc/{pid}/task"))?.flatten() {
            // Other threads may end meanwhile.
            let read = |file| std::fs::read_to_string(thread.path().join(file)).unwrap_or_default();
            if read("comm").trim_end_matches(|it: char| !it.is_alphabetic()) == "core" {
                seconds.push(read("schedstat").split(' ').next().unwrap_or_default().parse::<f64>()? / 1e9);
            }
        }
    }
    Ok(seconds)
}

/// Drops the files below `folder` from the page cache. They must be synced.
fn evict(folder: &Path) -> anyhow::Result<()> {
    // The brokers may delete files meanwhile.
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        let kind = entry.file_type()?;
        if kind.is_dir() {
            evict(&entry.path())?;
        } else if kind.is_file()
            && let Ok(file) = std::fs::File::open(entry.path())
        {
            fadvise(file, 0, None, Advice::DontNeed)?;
        }
    }
    Ok(())
}
