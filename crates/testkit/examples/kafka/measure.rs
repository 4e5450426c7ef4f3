//! One cell of the table.

use std::net::SocketAddr;
use std::path::Path;

use rustix::fs::{Advice, fadvise};
use testkit::{Cluster, Node, cpu_time, resident_mib, written_bytes};

use crate::client::{Answer, Client};
use crate::rows::{Kind, LARGE_BATCHES, Row};

const AT_ONCE: &[&str] = &["linger.ms=0"];
/// What is written before it is read: twice what the log of a muster node keeps.
const READ_BYTES: usize = 512 << 20;
/// A limit of seconds or records that is not reached.
const UNLIMITED: usize = i32::MAX as usize;

/// Who is measured, and how.
#[derive(Clone)]
pub struct System<'a> {
    pub name: &'a str,
    /// Where clients connect first.
    pub address: SocketAddr,
    pub processes: Vec<u32>,
    /// Holds the data of all its nodes.
    pub folder: &'a Path,
    pub topic_settings: &'a [&'a str],
    pub idempotent: bool,
}

impl<'a> System<'a> {
    pub fn muster(name: &'a str, cluster: &Cluster, folder: &'a Path, idempotent: bool) -> System<'a> {
        let processes = cluster.nodes.iter().filter_map(Node::pid).collect();
        System { name, address: cluster.nodes[0].kafka, processes, folder, topic_settings: &[], idempotent }
    }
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
    /// The share of Java's compilers in the CPU time; 0 for muster.
    pub compiling: f64,
    /// Bytes that a node wrote to its disk for each byte of the records' values.
    pub write_amplification: f64,
    pub resident_mib: u64,
}

/// One row on one system, in a topic of its own.
pub struct Trial<'a> {
    pub client: &'a Client,
    pub system: &'a System<'a>,
    pub row: &'a Row,
    pub seconds: usize,
    pub topic: &'a str,
    pub partitions: usize,
    /// Records per second, for [`Kind::Latency`].
    pub rate: usize,
}

impl Trial<'_> {
    pub fn measure(&self) -> anyhow::Result<Cell> {
        let Trial { system: System { processes, topic_settings, folder, .. }, row, seconds, .. } = *self;
        let to_read = READ_BYTES / row.record_bytes;
        self.ask("create", &[self.partitions, processes.len()], topic_settings)?;
        if matches!(row.kind, Kind::ReadNew | Kind::ReadCold) {
            self.produce("write", UNLIMITED, &[to_read], LARGE_BATCHES)?;
        }
        // This syncs: what another system has left in memory is not to be written to the disk meanwhile.
        let written_before = written_bytes()?;
        if row.kind == Kind::ReadCold {
            evict(folder)?;
        }
        let compiled = || thread_seconds(processes, is_compiler).map(|each| each.iter().sum::<f64>());
        let (before, compiled_before) = (cpu_time(processes.iter().copied())?, compiled()?);
        let engines_before = thread_seconds(processes, is_engine)?;
        let Answer { result, records } = match row.kind {
            Kind::Write(settings) => self.produce("write", seconds, &[UNLIMITED], settings),
            Kind::Single => self.produce("single", seconds, &[], AT_ONCE),
            Kind::Latency => self.produce("latency", seconds, &[self.rate], AT_ONCE),
            Kind::ReadNew | Kind::ReadCold => self.ask("read", &[to_read], &[]),
        }?;
        let used = cpu_time(processes.iter().copied())? - before;
        let compiling = (compiled()? - compiled_before) / used.as_secs_f64();
        let engines = thread_seconds(processes, is_engine)?;
        let busiest = engines.iter().zip(engines_before).map(|(after, before)| after - before).fold(0.0, f64::max);
        let (written, bytes) = (written_bytes()? - written_before, (records * row.record_bytes) as f64);
        Ok(Cell {
            result,
            cpu_seconds_per_gb: used.as_secs_f64() / (bytes / 1e9),
            engine_seconds_per_gb: busiest / (bytes / 1e9),
            compiling,
            write_amplification: written as f64 / bytes / processes.len() as f64,
            resident_mib: processes.iter().copied().map(resident_mib).max().unwrap_or_default(),
        })
    }

    /// Has the client produce: `how` is a verb of `Client.java`.
    fn produce(&self, how: &str, seconds: usize, more: &[usize], settings: &[&str]) -> anyhow::Result<Answer> {
        let idempotence = format!("enable.idempotence={}", self.system.idempotent);
        let numbers = [&[seconds, self.row.record_bytes], more].concat();
        self.ask(how, &numbers, &[settings, &[&idempotence]].concat())
    }

    fn ask(&self, verb: &str, numbers: &[usize], settings: &[&str]) -> anyhow::Result<Answer> {
        self.client.ask(self.system.address, self.topic, verb, numbers, settings)
    }
}

fn is_engine(thread: &str) -> bool {
    thread.trim_end_matches(|it: char| !it.is_alphabetic()) == "core"
}

fn is_compiler(thread: &str) -> bool {
    thread.contains(" CompilerThre")
}

/// The CPU time so far of each thread with such a name, always in the same order.
fn thread_seconds(processes: &[u32], wanted: fn(&str) -> bool) -> anyhow::Result<Vec<f64>> {
    let mut seconds = Vec::new();
    for pid in processes {
        for thread in std::fs::read_dir(format!("/proc/{pid}/task"))?.flatten() {
            // Other threads may end meanwhile.
            let read = |file| std::fs::read_to_string(thread.path().join(file)).unwrap_or_default();
            if wanted(&read("comm")) {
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
