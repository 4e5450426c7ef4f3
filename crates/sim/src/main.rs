//! `muster-sim`: runs seeds, replays one, shrinks a failure, plants mistakes, explores.

mod args;
mod report;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::Context;
use clap::{Args, Parser, Subcommand};
use sim::plants::{Hunt, hunt_from, markdown, noted_seed, seeds_allowed};
use sim::{Explorer, Mistake, SimConfig, Sweep, commit, replay_command};

use self::args::WorldArgs;

/// Between two lines about how far a long run is.
const PROGRESS_EVERY: Duration = Duration::from_secs(30);

#[derive(Parser)]
#[command(
    name = "muster-sim",
    version,
    about = "Simulates whole muster clusters, deterministically",
    after_help = "Examples:\n  muster-sim swarm --seed 1 --seeds 100\n  \
                  muster-sim run --seeds 500 --seconds 8 --marks\n  muster-sim replay --seed 7 --timeline\n  \
                  muster-sim shrink --seed 7 --plant vote-twice\n  muster-sim plants --only vote-twice\n  \
                  muster-sim explore --minutes 30"
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Lets each seed draw a cluster, workloads, operators' actions and faults; exits with 1 at the first violation.
    Swarm {
        /// The first seed.
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// Plants a mistake (`muster-sim plants` names them).
        #[arg(long)]
        plant: Option<Mistake>,
        #[command(flatten)]
        sweep: SweepArgs,
    },
    /// Runs many seeds of one cluster and its workloads; exits with 1 at the first violation.
    Run {
        #[command(flatten)]
        sweep: SweepArgs,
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
struct SweepArgs {
    /// How many seeds, from `--seed` on.
    #[arg(long, default_value_t = 1)]
    seeds: u64,
    /// Threads; as many as there are cores by default.
    #[arg(long)]
    jobs: Option<usize>,
    /// Do not stop at the first violation.
    #[arg(long)]
    keep_going: bool,
    /// Do not shrink failed runs, which takes up to 300 runs each.
    #[arg(long)]
    no_shrink: bool,
    /// Where the event log of a failing seed goes.
    #[arg(long, default_value = ".")]
    logs: PathBuf,
    /// Say which rare states were reached, how often, and what they mean.
    #[arg(long)]
    marks: bool,
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
}

fn main() -> anyhow::Result<ExitCode> {
    // A panic of the code under test is reported as a violation, with its seed; the default hook would only add noise,
    // except for the place.
    std::panic::set_hook(Box::new(|info| eprintln!("{info}")));
    match Cli::parse().command {
        Command::Swarm { seed, plant, sweep: args } => {
            let config_of = |seed| SimConfig { plant, ..SimConfig::of_swarm(seed) };
            let sweep = run(&config_of, seed, &args);
            println!("\n{}", sweep.stats.pairs);
            conclude(&config_of, &sweep, &args)
        }
        Command::Run { sweep: args, world } => {
            let cfg = world.config(false);
            let config_of = |seed| SimConfig { seed, ..cfg.clone() };
            conclude(&config_of, &run(&config_of, cfg.seed, &args), &args)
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

fn run(config_of: &(dyn Fn(u64) -> SimConfig + Sync), first: u64, args: &SweepArgs) -> Sweep {
    let (seeds, jobs) = (args.seeds, args.jobs.unwrap_or_else(cores));
    let started = Instant::now();
    let told = Mutex::new((started, BTreeSet::new()));
    let sweep = sim::sweep_watched(config_of, first..first.saturating_add(seeds), jobs, args.keep_going, &|so_far| {
        let (at, failed) = &mut *told.lock().expect("nobody panics while telling");
        for (seed, violation) in so_far.failed.iter().filter(|(seed, _)| failed.insert(**seed)) {
            eprintln!("seed {seed}: {:.400}\n  replay: {}", violation.to_string(), replay_command(&config_of(*seed)));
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
    if args.marks {
        print!("{}", sim::marks_table(&sweep.stats));
    }
    sweep
}

fn conclude(config_of: &dyn Fn(u64) -> SimConfig, sweep: &Sweep, args: &SweepArgs) -> anyhow::Result<ExitCode> {
    if !args.no_shrink {
        report::shrunk(config_of, sweep, &args.logs)?;
    }
    report::totals(sweep);
    Ok(if sweep.failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Where a long run is.
fn progress(so_far: &Sweep, seeds: u64, passed: Duration) -> String {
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
        report::shrunk(&|seed| SimConfig { seed, ..cfg.clone() }, &sweep, logs)?;
        report::totals(&sweep);
        let reached = explorer.stats.marks.len();
        println!("{:6} runs, {reached} states reached, {failed} failed", explorer.runs);
    }
    println!("\n{}\n{}", explorer.stats, sim::marks_table(&explorer.stats));
    Ok(if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
