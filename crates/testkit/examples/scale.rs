//! Real clusters of many nodes on one machine: how long they take to form and to recover, and what an idle node costs.
//!
//! `scale [NODES...]` runs a cluster of each size; the default is 30 and 100. docs/performance.md has the results.

use std::time::{Duration, Instant};

use anyhow::Context;
use testkit::{Cluster, Folder, Signal, cpu_time, holds_for, wait_until};

const PATIENCE: Duration = Duration::from_secs(300);
const PARTITIONS_PER_NODE: usize = 10;
/// By then the replicas of the new topic are at rest.
const SETTLE: Duration = Duration::from_secs(10);
const IDLE: Duration = Duration::from_secs(30);
const HANGING: usize = 3;

fn main() -> anyhow::Result<()> {
    let sizes = std::env::args().skip(1).map(|word| word.parse()).collect::<Result<Vec<usize>, _>>();
    let sizes = Some(sizes.context("give numbers of nodes")?).filter(|sizes| !sizes.is_empty());
    for size in sizes.unwrap_or(vec![30, 100]) {
        Folder::scenario("scale", |folder| measure(folder, size));
    }
    Ok(())
}

fn measure(folder: &Folder, size: usize) -> anyhow::Result<()> {
    let mut cluster = Cluster::prepare(folder, size)?;
    let began = Instant::now();
    cluster.form()?;
    let status = cluster.wait_whole(PATIENCE)?;
    println!("{size} nodes join at once: {:.1?}; __meta is in term {}", began.elapsed(), status["meta"]["term"]);

    let (began, partitions) = (Instant::now(), PARTITIONS_PER_NODE * size);
    let values = cluster.fill("wide", partitions, PATIENCE)?;
    println!("{partitions} partitions are created and written: {:.1?}", began.elapsed());
    idle_cost(&cluster)?;
    answers(&mut cluster)?;

    let began = Instant::now();
    cluster.cut_power()?;
    cluster.wait_whole(PATIENCE)?;
    println!("whole after a power cut: {:.1?}", began.elapsed());
    cluster.ensure_holds("wide", &values, PATIENCE)?;
    println!("all {} confirmed records are there", values.len());
    cluster.nodes.iter_mut().try_for_each(|node| node.signal(Signal::Kill))
}

/// Medians over all nodes, most of which are learners.
fn idle_cost(cluster: &Cluster) -> anyhow::Result<()> {
    let pids: Vec<u32> = cluster.running().filter_map(|node| node.pid()).collect();
    let cpu = || pids.iter().map(|pid| Ok(cpu_time([*pid])?.as_secs_f64())).collect::<anyhow::Result<Vec<_>>>();
    holds_for(SETTLE, || Ok(()))?;
    let (began, frames) = (Instant::now(), cluster.sums("muster_peer_frames_sent_total")?);
    let before = cpu()?;
    holds_for(IDLE, || Ok(()))?;
    let percent = 100.0 * median_growth(&before, &cpu()?) / IDLE.as_secs_f64();
    let elapsed = began.elapsed().as_secs_f64();
    let frames = median_growth(&frames, &cluster.sums("muster_peer_frames_sent_total")?) / elapsed;
    let (connections, memory) =
        (median(cluster.sums("muster_peer_connected")?), median(pids.iter().map(own_mib).collect()));
    println!(
        "an idle node: {percent:.2} % of a core, {memory:.0} MiB of its own, {frames:.1} frames/s, {connections} connections"
    );
    Ok(())
}

/// How long a learner takes to answer for the whole cluster: without connections, with them, and while some nodes hang.
fn answers(cluster: &mut Cluster) -> anyhow::Result<()> {
    let last = cluster.nodes.len() - 1;
    let time = |cluster: &Cluster, when: &str, paths: &[&str]| {
        for path in paths {
            let began = Instant::now();
            let answer = cluster.nodes[last].api().text(path)?;
            println!(
                "{path}, {when}: {:.2?}, status {}, {} KiB",
                began.elapsed(),
                answer.status,
                answer.body.len() >> 10
            );
        }
        anyhow::Ok(())
    };
    time(cluster, "first call", &["/v1/status"])?;
    let hanging = last - HANGING..last;
    cluster.nodes[hanging.clone()].iter_mut().try_for_each(|node| node.signal(Signal::Stop))?;
    time(cluster, "as nodes begin to hang", &["/v1/status"])?;
    wait_until(PATIENCE, "the voters have missed them", || {
        let scrape = testkit::Scrape::parse(&cluster.nodes[last].api().text("/metrics")?.body)?;
        let silent = scrape.series("muster_peer_silence_seconds", &[]).filter(|(_, seconds)| *seconds >= 1.5).count();
        anyhow::ensure!(silent >= HANGING, "{silent} are silent");
        Ok(())
    })?;
    time(cluster, "while nodes hang", &["/v1/status", "/v1/processes", "/v1/doctor", "/metrics/cluster"])?;
    cluster.nodes[hanging].iter_mut().try_for_each(|node| node.signal(Signal::Continue))
}

/// Anonymous memory. The pages of the program are shared by all nodes.
fn own_mib(pid: &u32) -> f64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let kib =
        status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.split_whitespace().next()?.parse::<f64>().ok());
    kib.unwrap_or(f64::NAN) / 1_024.0
}

fn median_growth(before: &[f64], after: &[f64]) -> f64 {
    median(before.iter().zip(after).map(|(before, after)| after - before).collect())
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}
