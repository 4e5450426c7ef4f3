//! Real clusters of many nodes on one machine: how long they take to form and to recover, and what an idle node costs.
//!
//! `scale [NODES...]` runs a cluster of each size; the default is 30 and 100. It fails if a figure misses its aim.
//! docs/performance.md has the results.

use std::sync::Barrier;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use testkit::{Cluster, Folder, Scrape, Signal, cpu_time, holds_for, wait_until};

const PATIENCE: Duration = Duration::from_secs(300);
const PARTITIONS_PER_NODE: usize = 10;
/// By then the replicas of the new topic are at rest, and the connections that wrote to it are closed.
const SETTLE: Duration = Duration::from_secs(95);
const IDLE: Duration = Duration::from_secs(30);
/// The term in which the first node leads `__meta` alone.
const FOUNDERS_TERM: f64 = 2.0;
const OVERLOAD: Duration = Duration::from_secs(60);
const BUSY_THREADS_PER_CORE: usize = 50;
const HANGING: usize = 3;
const ANSWER_SECONDS_MAX: f64 = 2.0;
const FOR_PEOPLE: [&str; 6] =
    ["/v1/status", "/v1/top", "/v1/doctor", "/v1/peers", "/v1/history?total=true", "/metrics/summary"];

/// Prints figures beside their aims, and keeps those that miss them.
#[derive(Default)]
struct Report {
    missed: Vec<String>,
}

impl Report {
    fn figure(&mut self, what: &str, value: f64, most: f64) {
        let line = format!("{what}: {value:.2} (aim: at most {most})");
        println!("{line}");
        if value.is_nan() || value > most {
            self.missed.push(line);
        }
    }

    fn seconds_since(&mut self, what: &str, began: Instant, most: f64) {
        self.figure(&format!("{what}, in seconds"), began.elapsed().as_secs_f64(), most);
    }
}

fn main() -> anyhow::Result<()> {
    let sizes = std::env::args().skip(1).map(|word| word.parse()).collect::<Result<Vec<usize>, _>>();
    let sizes = Some(sizes.context("give numbers of nodes")?).filter(|sizes| !sizes.is_empty());
    let mut report = Report::default();
    let mut frames = Vec::new();
    for size in sizes.unwrap_or(vec![30, 100]) {
        Folder::scenario("scale", |folder| {
            let mut cluster = Cluster::prepare(folder, size)?;
            let measured = measure(&mut cluster, &mut report);
            // On an overloaded host, nodes that are stopped one after the other take minutes.
            cluster.nodes.iter_mut().for_each(|node| drop(node.signal(Signal::Kill)));
            measured.map(|idle| frames.push(idle))
        });
    }
    if let [first, .., last] = frames[..] {
        report.figure("frames of an idle node, the last size to the first", last / first, 1.2);
    }
    ensure!(report.missed.is_empty(), "aims were missed:\n{}", report.missed.join("\n"));
    Ok(())
}

/// Returns the frames that an idle node sends in a second.
fn measure(cluster: &mut Cluster, report: &mut Report) -> anyhow::Result<f64> {
    let size = cluster.nodes.len();
    let seconds_max = if size <= 30 { 20.0 } else { 120.0 };
    // Tests turn the history off, but users have it.
    cluster.nodes.iter_mut().for_each(|node| node.arguments.push("--history-interval=1m".into()));
    let began = Instant::now();
    cluster.form()?;
    let status = cluster.wait_whole(PATIENCE)?;
    report.seconds_since(&format!("{size} nodes join at once"), began, seconds_max);
    let term = status["meta"]["term"].as_f64().context("__meta has no term")?;
    report.figure("terms of __meta after the founder's", term - FOUNDERS_TERM, 2.0);

    let partitions = PARTITIONS_PER_NODE * size;
    let began = Instant::now();
    let values = cluster.fill("wide", partitions, PATIENCE)?;
    report.seconds_since(&format!("{partitions} partitions are created and written"), began, seconds_max);
    let frames = idle_cost(cluster, report)?;
    answers(cluster, report)?;
    overload(cluster, report)?;

    let began = Instant::now();
    cluster.cut_power()?;
    cluster.wait_whole(PATIENCE)?;
    report.seconds_since("whole after a power cut", began, seconds_max);
    cluster.ensure_holds("wide", &values, PATIENCE)?;
    println!("all {} confirmed records are there", values.len());
    Ok(frames)
}

/// Takes medians over all nodes, most of which are learners. Returns the frames per second.
fn idle_cost(cluster: &Cluster, report: &mut Report) -> anyhow::Result<f64> {
    let pids: Vec<u32> = cluster.running().filter_map(|node| node.pid()).collect();
    let cpu = || pids.iter().map(|pid| Ok(cpu_time([*pid])?.as_secs_f64())).collect::<anyhow::Result<Vec<_>>>();
    holds_for(SETTLE, || Ok(()))?;
    let began = Instant::now();
    let frames_before = cluster.sums("muster_peer_frames_sent_total")?;
    let cpu_before = cpu()?;
    holds_for(IDLE, || Ok(()))?;
    let percents = growth(&cpu_before, &cpu()?, IDLE.as_secs_f64() / 100.0);
    let elapsed = began.elapsed().as_secs_f64();
    let frames = growth(&frames_before, &cluster.sums("muster_peer_frames_sent_total")?, elapsed);
    report.figure("an idle node, % of a core", median(&percents), 1.5);
    report.figure("its own memory in MiB", median(&pids.iter().map(own_mib).collect::<Vec<_>>()), 40.0);
    let connections = cluster.sums("muster_peer_connected")?;
    println!("it sends {:.1} frames a second on {} connections", median(&frames), median(&connections));
    let most = |values: &[f64]| values.iter().copied().fold(0.0, f64::max);
    println!("the busiest node takes {:.1} % and sends {:.0} frames a second", most(&percents), most(&frames));
    Ok(median(&frames))
}

/// How long a learner takes to answer for the whole cluster: for the first time, and while some nodes hang.
fn answers(cluster: &mut Cluster, report: &mut Report) -> anyhow::Result<()> {
    let last = cluster.nodes.len() - 1;
    let mut time = |cluster: &Cluster, when: &str, paths: &[&str]| {
        for path in paths {
            let began = Instant::now();
            let answer = cluster.nodes[last].api().text(path)?;
            ensure!(answer.status == 200, "{path}: {}", answer.body);
            report.seconds_since(&format!("{path} {when}, {} KiB", answer.body.len() >> 10), began, ANSWER_SECONDS_MAX);
            if let Some(missing) = missing_nodes(path, &answer.body)? {
                report.figure("nodes that are missing from it", missing as f64, HANGING as f64);
            }
        }
        Ok(())
    };
    time(cluster, "for the first time", &["/v1/status"])?;
    let hanging = last - HANGING..last;
    cluster.nodes[hanging.clone()].iter_mut().try_for_each(|node| node.signal(Signal::Stop))?;
    time(cluster, "as nodes begin to hang", &["/v1/status"])?;
    wait_until(PATIENCE, "the voters have missed them", || {
        let scrape = Scrape::parse(&cluster.nodes[last].api().text("/metrics")?.body)?;
        let silent = scrape.series("muster_peer_silence_seconds", &[]).filter(|(_, seconds)| *seconds >= 1.5).count();
        ensure!(silent >= HANGING, "{silent} are silent");
        Ok(())
    })?;
    time(cluster, "while nodes hang", &FOR_PEOPLE)?;
    cluster.nodes[hanging].iter_mut().try_for_each(|node| node.signal(Signal::Continue))
}

/// An answer can be quick because it leaves out the nodes that are late.
fn missing_nodes(path: &str, answer: &str) -> anyhow::Result<Option<usize>> {
    Ok(match path {
        "/v1/status" => {
            let status: serde_json::Value = serde_json::from_str(answer)?;
            let is_missing = |node: &&serde_json::Value| node["state"] != "ready" || node["usage"].is_null();
            status["nodes"].as_array().map(|nodes| nodes.iter().filter(is_missing).count())
        }
        "/metrics/summary" => {
            Some(Scrape::parse(answer)?.series("muster_node_up", &[]).filter(|(_, up)| *up == 0.0).count())
        }
        _ => None,
    })
}

/// Takes the cores away from the nodes for a minute, with threads of the highest priority that this process may have.
fn overload(cluster: &mut Cluster, report: &mut Report) -> anyhow::Result<()> {
    cluster.wait_whole(PATIENCE)?;
    let total = |cluster: &Cluster, metric| cluster.sums(metric).map(|sums| sums.iter().sum::<f64>());
    let elections = total(cluster, "muster_raft_elections_total")?;
    let end = Instant::now() + OVERLOAD;
    let threads = BUSY_THREADS_PER_CORE * std::thread::available_parallelism()?.get();
    let start = Barrier::new(threads);
    let spin = || {
        start.wait();
        let _ = rustix::process::setpriority_process(None, -20);
        while Instant::now() < end {}
    };
    std::thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(spin))));
    cluster.wait_whole(PATIENCE)?;
    report.seconds_since("whole after a minute of overload", end, 30.0);
    println!("it has caused {} elections", total(cluster, "muster_raft_elections_total")? - elections);
    Ok(())
}

/// Anonymous memory. The pages of the program are shared by all nodes.
fn own_mib(pid: &u32) -> f64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let kib =
        status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.split_whitespace().next()?.parse::<f64>().ok());
    kib.unwrap_or(f64::NAN) / 1_024.0
}

fn growth(before: &[f64], after: &[f64], per: f64) -> Vec<f64> {
    before.iter().zip(after).map(|(before, after)| (after - before) / per).collect()
}

fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len() / 2).copied().unwrap_or(f64::NAN)
}
