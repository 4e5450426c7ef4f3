//! `make bench WHAT=beam`: what it costs to watch Erlang nodes, measured through the built binary.
//!
//! Arguments select parts: `top`, `idle[=SECONDS]` and `polling[=SECONDS]`. Without any, all run, which takes 70 minutes.

mod setup;

use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use testkit::{Folder, cpu_time, holds_for, resident_mib};

use crate::setup::Setup;

const RUNS: usize = 11;
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const POLLING_ROWS: u32 = 12;

fn main() -> anyhow::Result<()> {
    let mut parts: Vec<String> = std::env::args().skip(1).collect();
    if parts.is_empty() {
        parts = ["top", "idle", "polling"].map(String::from).into();
    }
    for part in &parts {
        let (name, seconds) = match part.split_once('=') {
            Some((name, seconds)) => (name, Some(seconds.parse()?)),
            None => (part.as_str(), None),
        };
        let period = |default| Duration::from_secs(seconds.unwrap_or(default));
        match name {
            "top" => {
                Folder::scenario("beam-top", |folder| top(folder, 3, 10_000));
                Folder::scenario("beam-top", |folder| top(folder, 1, 200_000));
            }
            "idle" => {
                for processes in [0, 10_000] {
                    Folder::scenario("beam-idle", |folder| idle(folder, processes, period(120)));
                }
            }
            "polling" => Folder::scenario("beam-polling", |folder| polling(folder, period(3600))),
            _ => bail!("unknown part {part}: use top, idle[=SECONDS] or polling[=SECONDS]"),
        }
    }
    Ok(())
}

/// The whole command, from its start to its exit.
fn top(folder: &Folder, nodes: usize, processes: usize) -> anyhow::Result<()> {
    let setup = Setup::start(folder, nodes, processes)?;
    setup.attach()?;
    let traffic = || setup.number("bench:traffic()");
    for by in ["memory", "reductions", "queue"] {
        let (mut times, mut bytes) = (Vec::new(), Vec::new());
        for _ in 0..RUNS {
            let (first, before, start) = (traffic()?, traffic()?, Instant::now());
            let top = setup.muster.cli_json(&["beam", "top", "--by", by])?;
            times.push(start.elapsed());
            ensure!(top["total"].as_u64() > Some((nodes * processes) as u64), "{top}");
            // Reading the counters is traffic too. The median leaves out the runs that coincide with a sample.
            bytes.push((traffic()? - before).saturating_sub(before - first));
        }
        times.sort_unstable();
        bytes.sort_unstable();
        let (median, max, bytes) = (times[RUNS / 2], times[RUNS - 1], bytes[RUNS / 2]);
        println!(
            "top by {by}, {nodes} x {processes} processes: median {median:.1?}, max {max:.1?} (n = {RUNS}), \
             {bytes} bytes to and from a node"
        );
    }
    Ok(())
}

fn idle(folder: &Folder, processes: usize, period: Duration) -> anyhow::Result<()> {
    let mut setup = Setup::start(folder, 1, processes)?;
    let pids = [setup.erlang[0].pid(), setup.muster_pid()?];
    for state in ["not attached", "attached"] {
        if state == "attached" {
            setup.attach()?;
        }
        let before = [cpu_time([pids[0]])?, cpu_time([pids[1]])?];
        holds_for(period, || setup.erlang[0].ensure_running())?;
        let percent = |at: usize| cpu_time([pids[at]]).map(|now| 100.0 * (now - before[at]).div_duration_f64(period));
        let (erlang, muster) = (percent(0)?, percent(1)?);
        println!(
            "idle for {period:?} with {processes} more processes, {state}: \
             Erlang node {erlang:.3} %, muster {muster:.3} % of a core"
        );
    }
    Ok(())
}

/// Status, top, tree and inspect once a second, in addition to muster's own samples.
fn polling(folder: &Folder, period: Duration) -> anyhow::Result<()> {
    let mut setup = Setup::start(folder, 3, 10_000)?;
    setup.attach()?;
    footprint(&setup)?;
    let (start, mut rounds) = (Instant::now(), 0);
    for row in 1..=POLLING_ROWS {
        while start.elapsed() < period * row / POLLING_ROWS {
            let next = Instant::now() + POLL_INTERVAL;
            for path in ["status", "top", "tree", "process?node=n0&process=kernel_sup"] {
                setup.get(path)?;
            }
            rounds += 1;
            holds_for(next.saturating_duration_since(Instant::now()), || setup.erlang[0].ensure_running())?;
        }
        println!("polling, {:.0?}, {rounds} rounds: {}", start.elapsed(), footprint(&setup)?);
    }
    Ok(())
}

fn footprint(setup: &Setup) -> anyhow::Result<String> {
    let muster = setup.muster_pid()?;
    let count = |what| std::fs::read_dir(format!("/proc/{muster}/{what}")).map(Iterator::count);
    // The least of several readings, because a sample may be running.
    let least = |call| (0..5).try_fold(u64::MAX, |least, _| setup.number(call).map(|number| least.min(number)));
    Ok(format!(
        "Erlang node {} KiB ({} MiB resident), {} atoms, {} processes; muster {} MiB resident, {} threads, {} files",
        least("erlang:memory(total)")? >> 10,
        resident_mib(setup.erlang[0].pid()),
        least("erlang:system_info(atom_count)")?,
        least("erlang:system_info(process_count)")?,
        resident_mib(muster),
        count("task")?,
        count("fd")?,
    ))
}
