//! `make bench WHAT=links`: three nodes copy from a fourth. Each round prints one row.

use std::io::Write;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use testkit::{Cluster, Folder, Node, Shell, Start, wait_until};

const RECORD_BYTES: u64 = 1_024;
const RECORDS: u64 = 500_000;
const RECORDS_PER_WRITE: u64 = 100;
const PARTITIONS: usize = 6;
const LIMIT: Duration = Duration::from_secs(120);

fn main() {
    println!(
        "| producer MB/s | link MB/s | ratio | median lag | worst lag | promotion of 100 partitions | peak memory |"
    );
    for _ in 0..3 {
        Folder::scenario("bench-links", round);
    }
}

fn round(folder: &Folder) -> anyhow::Result<()> {
    let mut old = Node::new("source", folder.path())?;
    old.start(&Start::Up)?;
    old.wait_ready(LIMIT)?;
    let cluster = Cluster::start(folder, 3)?;
    let new = &cluster.nodes[0];
    let shell = Shell::new(folder, new);
    Shell::new(folder, &old).run(&format!(
        "muster topic create linked --partitions {PARTITIONS}; muster topic create wide --partitions {}",
        100 - PARTITIONS
    ))?;
    shell.run(&format!("muster topic create direct --partitions {PARTITIONS}"))?;
    produce(&old, "linked", Duration::ZERO)?;
    let direct = timed(|| produce(new, "direct", Duration::ZERO))?;
    let linked = timed(|| {
        shell.run(&format!("muster link create old --from {}", old.kafka)).and_then(|_| await_records(new, RECORDS))
    })?;

    let mut lags = Vec::new();
    thread::scope(|scope| {
        let load = scope.spawn(|| produce(&old, "linked", 2 * linked.max(direct)));
        while !load.is_finished() {
            let written = records(&old)?;
            lags.push(timed(|| await_records(new, written))?);
        }
        load.join().expect("the producer does not panic")
    })?;
    lags.sort();
    let promotion = timed(|| shell.run("muster link promote old").map(drop))?;
    ensure!(records(new)? == 2 * RECORDS, "the copy is incomplete");
    let peak = shell
        .run(&format!("awk '/VmHWM/ {{ printf \"%d\", $2 / 1024 }}' /proc/{}/status", new.pid().context("it runs")?))?;
    let [direct, linked] = [direct, linked].map(|time| (RECORDS * RECORD_BYTES) as f64 / 1e6 / time.as_secs_f64());
    println!(
        "| {direct:.0} | {linked:.0} | {:.2} | {:.0?} | {:.2?} | {promotion:.1?} | {peak} MiB |",
        linked / direct,
        lags[lags.len() / 2],
        lags[lags.len() - 1]
    );
    Ok(())
}

fn timed(work: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<Duration> {
    let began = Instant::now();
    work().map(|()| began.elapsed())
}

/// Writes [`RECORDS`] records, spread over at least `time`.
fn produce(node: &Node, topic: &str, time: Duration) -> anyhow::Result<()> {
    let arguments = ["-P", "-b", &node.kafka.to_string(), "-t", topic, "-X", "enable.idempotence=true"];
    let mut kcat = Command::new("kcat").args(arguments).stdin(Stdio::piped()).spawn()?;
    let lines = ("x".repeat(RECORD_BYTES as usize) + "\n").repeat(RECORDS_PER_WRITE as usize);
    let began = Instant::now();
    for sent in (0..RECORDS).step_by(RECORDS_PER_WRITE as usize) {
        thread::sleep(time.mul_f64(sent as f64 / RECORDS as f64).saturating_sub(began.elapsed()));
        kcat.stdin.as_ref().context("it is piped")?.write_all(lines.as_bytes())?;
    }
    ensure!(kcat.wait()?.success(), "kcat has failed");
    Ok(())
}

/// The sum of the ends of the topic `linked`.
fn records(node: &Node) -> anyhow::Result<u64> {
    let partitions = (0..PARTITIONS).map(|number| format!("-tlinked:{number}:-1"));
    let output = Command::new("kcat")
        .args(["-Q", "-b", &node.kafka.to_string(), "-X", "allow.auto.create.topics=false"])
        .args(partitions)
        .output()?;
    Ok(String::from_utf8(output.stdout)?.lines().filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum())
}

fn await_records(node: &Node, count: u64) -> anyhow::Result<()> {
    wait_until(LIMIT, "the link has caught up", || {
        let copied = records(node)?;
        ensure!(copied >= count, "{copied} of {count} records");
        Ok(())
    })
}
