//! `muster-sim`: runs seeds, replays one, shrinks a failure, plants mistakes, explores.

mod report;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::Context;
use clap::{Args, Parser, Subcommand};
use sim::plants::{Hunt, hunt_from, markdown, noted_seed, seeds_allowed};
use sim::{Explorer, FaultSet, Mistake, Only, SimConfig, commit};

/// Between two lines about how far a long run is.
const PROGRESS_EVERY: Duration = Duration::from_secs(30);

#[derive(Parser)]
#[command(
    name = "muster-sim",
    version,
    about = "Simulates whole muster clusters, deterministically",
    after_help = "Examples:\n  muster-sim run --seeds 500 --seconds 8 --marks\n  muster-sim replay --seed 7 --timeline\n  \
                  muster-sim shrink --seed 7 --plant vote-twice\n  muster-sim plants --only vote-twice\n  \
                  muster-sim explore --minutes 30"
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Runs many seeds; exits with 1 at the first violation.
    Run {
        /// How many seeds, from `--seed` on.
        #[arg(long, default_value_t = 1)]
        seeds: u64,
        /// Threads; as many as there are cores by default.
        #[arg(long)]
        jobs: Option<usize>,
        /// Do not stop at the first violation.
        #[arg(long)]
        keep_going: bool,
        /// Where the event log of a failing seed goes.
        #[arg(long, default_value = ".")]
        logs: PathBuf,
        /// Say which rare states were reached, how often, and what they mean.
        #[arg(long)]
        marks: bool,
        #[command(flatten)]
        world: WorldArgs,
    },
    /// Runs one seed again and keeps its trace.
    Replay {
        /// Where the trace goes; to the standard output by default.
        #[arg(long)]
        trace: Option<PathBuf>,
        /// Print the incidents, with a column for each node, in the place of the trace.
        #[arg(long)]
        timeline: bool,
        #[command(flatten)]
        world: WorldArgs,
    },
    /// Runs the life of a large cluster on machines with a bounded CPU, and prints what each step takes.
    Scale {
        #[arg(long, default_value_t = 1)]
        seed: u64,
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(10..=base::limits::NODES_MAX as i64))]
        nodes: u16,
    },
    /// Makes a failing run small, and reports what is left of it.
    Shrink {
        /// Where the event log and the timeline go.
        #[arg(long, default_value = ".")]
        logs: PathBuf,
        #[command(flatten)]
        world: WorldArgs,
    },
    /// Runs other clusters, lengths and faults for a while, and says which rare states were never reached.
    Explore {
        #[arg(long, default_value_t = 10)]
        minutes: u64,
        /// Where the search begins.
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// Threads; as many as there are cores by default.
        #[arg(long)]
        jobs: Option<usize>,
        /// Where the event logs of failing seeds go.
        #[arg(long, default_value = ".")]
        logs: PathBuf,
    },
    /// Plants each mistake in turn and looks for the first seed that shows it; exits with 1 if one stays hidden.
    Plants {
        /// Seeds tried for each; by default 100, or 2,000 for a rare mistake.
        #[arg(long)]
        seeds_max: Option<u64>,
        /// Virtual seconds per seed; what suits the mistake by default.
        #[arg(long)]
        seconds: Option<u64>,
        /// Only these.
        #[arg(long, value_delimiter = ',')]
        only: Vec<Mistake>,
        /// Threads; as many as there are cores by default.
        #[arg(long)]
        jobs: Option<usize>,
        /// Write the results into this file, as Markdown.
        #[arg(long, value_name = "FILE", conflicts_with = "only")]
        page: Option<PathBuf>,
        /// Try the seeds that an earlier `--page` wrote into this file before all others.
        #[arg(long, value_name = "FILE")]
        known_seeds: Option<PathBuf>,
    },
}

#[derive(Args)]
struct WorldArgs {
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Nodes in the cluster.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=sim::NODES_MAX as i64))]
    nodes: u16,
    /// Engines of the first node; each further node has one fewer, in turns.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=16))]
    engines: u8,
    /// Virtual seconds of load and faults, before the finale.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    seconds: u64,
    /// `all`, `none`, or names joined by commas.
    #[arg(long, default_value = "all")]
    faults: FaultSet,
    /// Of the seed's faults, only those at these places: `none`, or numbers joined by commas.
    #[arg(long)]
    only: Option<Only>,
    /// Clients; two per node by default.
    #[arg(long)]
    clients: Option<usize>,
    /// There is a compacted topic with clients of its own.
    #[arg(long)]
    compaction: bool,
    /// Clients contend for locks, too.
    #[arg(long)]
    locks: bool,
    /// There are transactional producers and consumer groups, too.
    #[arg(long)]
    transactions: bool,
    /// An operator moves and adds partitions, and throttles them.
    #[arg(long)]
    reassignments: bool,
    /// There are VMs with leases, and outages that outlast them.
    #[arg(long)]
    failover: bool,
    /// A user moves VMs live, and something fails at each step of a move.
    #[arg(long, conflicts_with_all = ["failover", "background"])]
    moves: bool,
    /// With --background: its only users deploy an app and connect to it.
    #[arg(long, requires = "background")]
    apps: bool,
    /// With --background: its only users visit an app that sleeps and scales, and write to its topic.
    #[arg(long, requires = "background", conflicts_with_all = ["apps", "batch", "history", "queries"])]
    sleep: bool,
    /// With --background: its only users are the guests and the owner of a replicated volume.
    #[arg(long, requires = "background", conflicts_with_all = ["apps", "batch", "history", "queries", "sleep"])]
    volumes: bool,
    /// The background work is that of a link, which follows a model of Kafka and is promoted.
    #[arg(long, requires = "background")]
    links: bool,
    /// The background work is that of the balancer.
    #[arg(long, requires = "background")]
    balance: bool,
    /// The background work is that of a tiered topic.
    #[arg(long, requires = "background")]
    tiers: bool,
    /// With --background: its only users run jobs and read a share group.
    #[arg(long, requires = "background", conflicts_with = "apps")]
    batch: bool,
    /// With --background: nodes write their history, and the only client deletes it and restarts a VM
    #[arg(long, requires = "background", conflicts_with_all = ["apps", "batch"])]
    history: bool,
    /// With --background: nodes keep columns of all topics, and the only client compares them with the log
    #[arg(long, requires = "background", conflicts_with_all = ["apps", "batch", "history"])]
    queries: bool,
    /// Nodes run their background work: backups, webhooks, alerts, images, volumes and Erlang attachments.
    #[arg(long)]
    background: bool,
    /// Runs the life of a large cluster instead, as the command `scale` does.
    #[arg(long)]
    scale: bool,
    /// Bits flip in the records of all nodes at once, at different places.
    #[arg(long)]
    rot: bool,
    /// Plants a mistake (`muster-sim plants` names them).
    #[arg(long)]
    plant: Option<Mistake>,
}

impl WorldArgs {
    fn config(self, trace: bool) -> SimConfig {
        let WorldArgs {
            seed,
            nodes,
            engines,
            seconds,
            faults,
            only,
            clients,
            compaction,
            locks,
            transactions,
            reassignments,
            failover,
            moves,
            apps,
            sleep,
            volumes,
            links,
            balance,
            tiers,
            batch,
            history,
            queries,
            background,
            scale,
            rot,
            plant,
        } = self;
        let only = only.map(|only| only.0);
        SimConfig {
            seed,
            nodes: usize::from(nodes),
            engines: usize::from(engines),
            seconds,
            faults,
            only,
            clients,
            compaction,
            locks,
            transactions,
            reassignments,
            failover,
            moves,
            apps,
            sleep,
            volumes,
            links,
            balance,
            tiers,
            batch,
            history,
            queries,
            background,
            scale,
            rot,
            plant,
            trace,
        }
    }
}

fn main() -> anyhow::Result<ExitCode> {
    // A panic of the code under test is reported as a violation, with its seed; the default hook would only add noise,
    // except for the place.
    std::panic::set_hook(Box::new(|info| eprintln!("{info}")));
    let cores = || std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    match Cli::parse().command {
        Command::Run { seeds, jobs, keep_going, logs, marks, world } => {
            run(&world.config(false), seeds, jobs.unwrap_or_else(cores), keep_going, marks, &logs)
        }
        Command::Replay { trace, timeline, world } => replay(&world.config(true), trace, timeline),
        Command::Scale { seed, nodes } => Ok(scale(seed, usize::from(nodes))),
        Command::Shrink { logs, world } => shrink(&world.config(false), &logs),
        Command::Explore { minutes, seed, jobs, logs } => explore(minutes, seed, jobs.unwrap_or_else(cores), &logs),
        Command::Plants { seeds_max, seconds, only, jobs, page, known_seeds } => {
            let read =
                |file: PathBuf| std::fs::read_to_string(&file).context(format!("cannot read {}", file.display()));
            let known = known_seeds.map(read).transpose()?.unwrap_or_default();
            // Panics are expected here.
            std::panic::set_hook(Box::new(|_| {}));
            let mut hunts = Vec::new();
            for mistake in Mistake::all().filter(|mistake| only.is_empty() || only.contains(mistake)) {
                let cfg = SimConfig::with_mistake(mistake, 1);
                let cfg = SimConfig { seconds: seconds.unwrap_or(cfg.seconds), ..cfg };
                let seeds_max = seeds_max.unwrap_or_else(|| seeds_allowed(mistake));
                let hunt = hunt_from(noted_seed(&known, mistake), &cfg, seeds_max, jobs.unwrap_or_else(cores));
                println!("{hunt}");
                hunts.push(hunt);
            }
            conclude_hunts(&hunts, page.as_deref())
        }
    }
}

fn scale(seed: u64, nodes: usize) -> ExitCode {
    let started = Instant::now();
    // The time of this thread does not grow when others need the core.
    let stopwatch = || {
        let spent = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
        spent.tv_sec as u64 * 1_000_000_000 + spent.tv_nsec as u64
    };
    let mut report = |line| println!("[{:4} s] {line}", started.elapsed().as_secs());
    let Some(violation) = sim::scale::run(seed, nodes, &stopwatch, &mut report) else { return ExitCode::SUCCESS };
    eprintln!("VIOLATION with seed {seed} at commit {}\n  {violation}", commit());
    ExitCode::FAILURE
}

fn conclude_hunts(hunts: &[Hunt], page: Option<&Path>) -> anyhow::Result<ExitCode> {
    if let Some(page) = page {
        std::fs::write(page, markdown(hunts)).with_context(|| format!("cannot write {}", page.display()))?;
    }
    let missed: Vec<_> = hunts.iter().filter(|hunt| !hunt.has_succeeded()).collect();
    println!("\n{} of {} mistakes were caught", hunts.len() - missed.len(), hunts.len());
    for hunt in &missed {
        println!("{hunt}");
    }
    Ok(if missed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn run(
    cfg: &SimConfig,
    seeds: u64,
    jobs: usize,
    keep_going: bool,
    marks: bool,
    logs: &Path,
) -> anyhow::Result<ExitCode> {
    let started = Instant::now();
    let told = Mutex::new((started, BTreeSet::new()));
    let sweep = sim::sweep_watched(cfg, seeds, jobs, keep_going, &|so_far| {
        let (at, failed) = &mut *told.lock().expect("nobody panics while telling");
        for (seed, violation) in so_far.failed.iter().filter(|(seed, _)| failed.insert(**seed)) {
            eprintln!("seed {seed}: {}", violation.invariant);
        }
        if at.elapsed() >= PROGRESS_EVERY {
            *at = Instant::now();
            eprintln!("{}", progress(so_far, seeds, started.elapsed()));
        }
    });
    let real = started.elapsed().as_secs_f64();
    println!("{}", sweep.stats);
    let virtual_s = sweep.stats.virtual_time as f64 / 1e9;
    println!("speed               {:.0} virtual s per real s, on {jobs} threads ({real:.1} s)", virtual_s / real);
    if marks {
        print!("{}", sim::marks_table(&sweep.stats));
    }
    report::sweep(cfg, &sweep, logs)?;
    Ok(if sweep.failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Where a long run is.
fn progress(so_far: &sim::Sweep, seeds: u64, passed: Duration) -> String {
    let (runs, failed) = (so_far.stats.runs, so_far.failed.len());
    let left = passed.as_secs_f64() / runs.max(1) as f64 * seeds.saturating_sub(runs) as f64;
    format!("{runs} of {seeds} seeds, {failed} failed, about {:.0} min left", (left / 60.0).ceil())
}

fn replay(cfg: &SimConfig, trace: Option<PathBuf>, timeline: bool) -> anyhow::Result<ExitCode> {
    let outcome = sim::run(cfg);
    if let Some(path) = &trace {
        std::fs::write(path, &outcome.trace).with_context(|| format!("writing the trace to {}", path.display()))?;
    }
    match (timeline, trace) {
        (true, _) => print!("{}", outcome.timeline),
        (false, None) => print!("{}", outcome.trace),
        (false, Some(_)) => println!("{}", outcome.stats),
    }
    match outcome.violation {
        None => Ok(ExitCode::SUCCESS),
        Some(violation) => {
            eprintln!("VIOLATION with seed {} at commit {}\n  {violation}", cfg.seed, commit());
            Ok(ExitCode::FAILURE)
        }
    }
}

fn shrink(cfg: &SimConfig, logs: &Path) -> anyhow::Result<ExitCode> {
    match sim::run(cfg).violation {
        Some(violation) => {
            report::violation(cfg, &violation, logs)?;
            Ok(ExitCode::FAILURE)
        }
        None => {
            println!("seed {} breaks no invariant: there is nothing to shrink", cfg.seed);
            Ok(ExitCode::SUCCESS)
        }
    }
}

fn explore(minutes: u64, seed: u64, jobs: usize, logs: &Path) -> anyhow::Result<ExitCode> {
    let until = Instant::now() + Duration::from_secs(minutes * 60);
    let mut explorer = Explorer::new(seed);
    let mut failed = 0;
    while Instant::now() < until {
        let (cfg, sweep) = explorer.batch(jobs);
        failed += sweep.failed.len();
        report::sweep(&cfg, &sweep, logs)?;
        let reached = explorer.stats.marks.len();
        println!("{:6} runs, {reached} states reached, {failed} failed", explorer.runs);
    }
    println!("\n{}\n{}", explorer.stats, sim::marks_table(&explorer.stats));
    Ok(if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
