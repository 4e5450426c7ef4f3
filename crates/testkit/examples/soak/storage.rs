//! Much data on one node: what it costs in writes, memory, open files and time to start, and whether its space comes back.

use std::fs::{DirEntry, File};
use std::io::BufReader;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use serde_json::json;
use testkit::raw_kafka::idle_connections;
use testkit::{Cluster, Node, Start, anonymous_mib, cpu_time, peak_mib, resident_mib, run, written_bytes};

use crate::figures::{Figures, Limit};
use crate::groups;
use crate::look::{PATIENCE, in_folder, wait_home, wait_sparing};
use crate::options::Options;

const MIB: f64 = (1 << 20) as f64;
const RECORD_BYTES: usize = 32 << 10;
const LARGE_MIB: usize = 10 << 10;
const WIDE_MIB: usize = 2 << 10;
const TOPIC_PARTITIONS: usize = 1_000;
const CONNECTIONS: usize = 10_000;
const REST: Duration = Duration::from_secs(10);
/// With the log in the page cache.
const WARM_START_MAX: Duration = Duration::from_secs(2);
/// The log may have over a GiB, and machines differ tenfold in how fast they read that.
const COLD_START_MAX: Duration = Duration::from_secs(10);
const ARCHIVED_MAX: Duration = Duration::from_secs(30);
const RESIDENT_MIB_MAX: f64 = 200.0;
const WIDE_RESIDENT_MIB_MAX: f64 = 256.0;
/// The log's and the archive's threads keep 256 each.
const OPEN_FILES_MAX: f64 = 600.0;
/// Of writing everything, and of deleting it.
const LONG: Duration = Duration::from_secs(600);
const LOOK: Duration = Duration::from_millis(250);

/// The most that was seen of a node.
#[derive(Default)]
struct Peaks {
    log_mib: f64,
    resident_mib: f64,
    anonymous_mib: f64,
    open_files: f64,
}

pub fn large(_: &Options, figures: &mut Figures) {
    in_folder("soak-large", figures, |folder, figures| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        let topics = create(node, 1)?;
        let peaks = fill(node, &topics, LARGE_MIB, ("large", figures))?;
        figures.number("large: most resident memory", &[peaks.resident_mib], " MiB", Some(RESIDENT_MIB_MAX));
        let (mut cold, mut reads, mut warm) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..3 {
            // The log is at its longest right after the load.
            produce(node, &topics[0], 1 << 10)?;
            node.kill()?;
            cold.push(start(node, &topics[0])?);
            produce(node, &topics[0], 1 << 10)?;
            node.kill()?;
            reads.push(read_log(node)?);
            warm.push(start(node, &topics[0])?);
        }
        figures.times("large: from a start after kill -9 to the first record read", cold, Limit::max(COLD_START_MAX));
        figures.times("large: after kill -9, a plain read of the log", reads, Limit::default());
        figures.times("large: from a start after that to the first record read", warm, Limit::max(WARM_START_MAX));
        Ok(())
    });
}

pub fn wide(options: &Options, figures: &mut Figures) {
    in_folder("soak-wide", figures, |folder, figures| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        let topics = create(node, options.partitions.unwrap_or(groups::PARTITIONS))?;
        let peaks = fill(node, &topics, WIDE_MIB, ("wide", figures))?;
        figures.number("wide: most memory without the program's pages", &[peaks.anonymous_mib], " MiB", None);
        let archived = wait_shrunk(node, "wal-", 256.0)?;
        figures.times("wide: after the load, until the log is archived", vec![archived], Limit::max(ARCHIVED_MAX));
        let peak = peak_mib(node.pid().context("the node does not run")?)? as f64;
        figures.number("wide: most resident memory until then", &[peak], " MiB", Some(WIDE_RESIDENT_MIB_MAX));
        node.kill()?;
        let started = start(node, &topics[0])?;
        figures.times("wide: from a start after kill -9 to the first record read", vec![started], Limit::default());
        rest_with_connections(node, figures)?;

        let peaks = watch(node, || {
            for topic in &topics {
                let read = node.kcat().with_limit(LONG).consume(topic)?.len();
                ensure!(read == records(WIDE_MIB / topics.len()), "{topic} has {read} records");
            }
            Ok(())
        })?;
        figures.number("wide: most open files while all is read", &[peaks.open_files], "", Some(OPEN_FILES_MAX));
        figures.number("wide: most resident memory meanwhile", &[peaks.resident_mib], " MiB", None);
        for topic in &topics {
            node.cli_json(&["topic", "configure", topic, "--config", "retention.ms=1000"])?;
        }
        let deleted = wait_shrunk(node, "archive-", 16.0)? + wait_shrunk(node, "kept-", 0.0)?;
        figures.times("wide: expired records have left the archive", vec![deleted], Limit::default());
        figures.number("wide: on disk then", &[mib_of(node, "")?], " MiB", Some(400.0));
        Ok(())
    });
}

fn rest_with_connections(node: &Node, figures: &mut Figures) -> anyhow::Result<()> {
    let pid = node.pid().context("the node does not run")?;
    let (connections, before) = (idle_connections(node.kafka, CONNECTIONS)?, cpu_time([pid])?);
    let began = Instant::now();
    wait_sparing(LONG, LOOK, "it has rested", || (began.elapsed() >= REST).then_some(()).context("not yet"))?;
    let percent = 100.0 * (cpu_time([pid])? - before).as_secs_f64() / began.elapsed().as_secs_f64();
    let what = format!("wide: with {CONNECTIONS} idle connections");
    figures.number(&format!("{what}, resident"), &[resident_mib(pid) as f64], " MiB", Some(1_024.0));
    figures.number(&format!("{what}, of one core"), &[percent], " %", Some(20.0));
    drop(connections);
    wait_sparing(PATIENCE, LOOK, "the connections are closed", || {
        let files = std::fs::read_dir(format!("/proc/{pid}/fd"))?.count();
        ensure!(files as f64 <= OPEN_FILES_MAX, "{files} files are open");
        Ok(())
    })
}

/// Topics with so many partitions together.
fn create(node: &Node, partitions: usize) -> anyhow::Result<Vec<String>> {
    let one = |first: usize| {
        let name = format!("from-{first}");
        let topic = json!({ "name": name, "partitions": (partitions - first).min(TOPIC_PARTITIONS) });
        node.api().post("/v1/topics", &topic)?.ok()?;
        wait_home(&node.kcat(), &name, PATIENCE).map(|_| name)
    };
    (0..partitions).step_by(TOPIC_PARTITIONS).map(one).collect()
}

/// Writes `mib` in all.
fn fill(node: &Node, topics: &[String], mib: usize, (name, figures): (&str, &mut Figures)) -> anyhow::Result<Peaks> {
    let (before, began) = (written_bytes()?, Instant::now());
    let peaks = watch(node, || topics.iter().try_for_each(|topic| produce(node, topic, mib / topics.len())))?;
    let written = (written_bytes()? - before) as f64 / MIB / mib as f64;
    figures.number(&format!("{name}: written"), &[mib as f64 / began.elapsed().as_secs_f64()], " MiB/s", None);
    figures.number(&format!("{name}: bytes written to disk per byte stored"), &[written], "", None);
    figures.number(&format!("{name}: longest log"), &[peaks.log_mib], " MiB", None);
    figures.number(&format!("{name}: most open files"), &[peaks.open_files], "", Some(OPEN_FILES_MAX));
    Ok(peaks)
}

fn records(mib: usize) -> usize {
    (mib << 20) / RECORD_BYTES
}

/// As fast as librdkafka can, each record to a random partition.
fn produce(node: &Node, topic: &str, mib: usize) -> anyhow::Result<()> {
    let (broker, count, bytes) = (node.kafka.to_string(), records(mib).to_string(), RECORD_BYTES.to_string());
    let arguments = ["-c", include_str!("produce.py"), &broker, topic, &count, &bytes];
    let finished = run("/usr/bin/python3", &arguments, Stdio::null(), LONG)?;
    ensure!(finished.status.success(), "{}", finished.text());
    Ok(())
}

fn watch(node: &Node, work: impl FnOnce() -> anyhow::Result<()> + Send) -> anyhow::Result<Peaks> {
    let (pid, mut peaks) = (node.pid().context("the node does not run")?, Peaks::default());
    std::thread::scope(|scope| {
        let worker = scope.spawn(work);
        wait_sparing(LONG, LOOK, "the clients are done", || {
            peaks.log_mib = peaks.log_mib.max(mib_of(node, "wal-")?);
            peaks.resident_mib = peaks.resident_mib.max(resident_mib(pid) as f64);
            peaks.anonymous_mib = peaks.anonymous_mib.max(anonymous_mib(pid) as f64);
            peaks.open_files = peaks.open_files.max(std::fs::read_dir(format!("/proc/{pid}/fd"))?.count() as f64);
            worker.is_finished().then_some(()).context("they are not")
        })?;
        worker.join().ok().context("a client panicked")?
    })?;
    Ok(peaks)
}

/// The journal's files whose names begin so.
fn files_of(node: &Node, prefix: &str) -> anyhow::Result<Vec<DirEntry>> {
    let files = std::fs::read_dir(node.data_dir.join("journal"))?.flatten();
    Ok(files.filter(|file| file.file_name().to_string_lossy().starts_with(prefix)).collect())
}

fn mib_of(node: &Node, prefix: &str) -> anyhow::Result<f64> {
    Ok(files_of(node, prefix)?.iter().filter_map(|file| file.metadata().ok()).map(|file| file.len() as f64 / MIB).sum())
}

/// Reads the log of a node that does not run. A machine that has returned its free memory to a hypervisor takes
/// seconds to fill the page cache with a GiB, whichever program reads it.
fn read_log(node: &Node) -> anyhow::Result<Duration> {
    let began = Instant::now();
    for file in files_of(node, "wal-")? {
        std::io::copy(&mut BufReader::with_capacity(1 << 20, File::open(file.path())?), &mut std::io::sink())?;
    }
    Ok(began.elapsed())
}

fn wait_shrunk(node: &Node, prefix: &str, mib_max: f64) -> anyhow::Result<Duration> {
    let began = Instant::now();
    wait_sparing(LONG, 4 * LOOK, &format!("the files {prefix}* shrink"), || {
        let mib = mib_of(node, prefix)?;
        ensure!(mib <= mib_max, "they have {mib:.0} MiB");
        Ok(began.elapsed())
    })
}

fn start(node: &mut Node, topic: &str) -> anyhow::Result<Duration> {
    let began = Instant::now();
    node.start(&Start::Up)?;
    node.wait_ready(PATIENCE)?;
    wait_home(&node.kcat(), topic, PATIENCE)?;
    node.kcat().consume_with(topic, &["-p", "0", "-o", "0", "-c", "1", "-e"])?;
    Ok(began.elapsed())
}
