//! `cargo xtask test`: runs the tests of all crates in one pool, each in a process of its own.
//!
//! `cargo test` runs one program after the other. The cores idle while clusters wait for timers, and no times are shown.
//! Here the simulator computes while the clusters wait ([`schedule`]). Every test ends as passed, failed, or skipped with
//! a reason ([`conditions`]).

pub mod conditions;
mod job;
mod load;
pub mod passed;
mod pool;
mod programs;
mod pytest;
mod report;
mod schedule;

use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Context, bail, ensure};
use conditions::{Condition, Machine, Suite};
use job::Job;
use load::Load;
use passed::Passed;
use programs::Program;
pub use programs::set_by_cargo_run;
use report::Report;
use schedule::{Lane, Schedule};

/// Which tests to run, and how.
#[derive(clap::Args)]
pub struct Options {
    /// Run only tests whose name contains one of these texts
    filters: Vec<String>,
    /// Run only the tests of this crate, or those of `console` or `query`; may be repeated
    #[arg(short, long = "package", value_name = "CRATE")]
    packages: Vec<String>,
    /// Run the tests that belong to this longer suite, and no others
    #[arg(long)]
    suite: Option<Suite>,
    /// With --suite: also run the tests that belong to no suite
    #[arg(long, requires = "suite")]
    and_short: bool,
    /// How many tests with real processes run at once [default: 2 for each core that other programs leave free]
    #[arg(short, long)]
    jobs: Option<NonZero<usize>>,
    /// Print the output of tests that pass, too
    #[arg(long)]
    show_output: bool,
    /// Begin the summary with this file, in which `scripts/step` has noted the times of earlier steps
    #[arg(long, value_name = "FILE", hide = true)]
    steps: Option<PathBuf>,
}

impl Options {
    fn selects(&self, name: &str) -> bool {
        self.filters.is_empty() || self.filters.iter().any(|filter| name.contains(filter))
    }

    fn includes(&self, set: &pytest::Set) -> bool {
        let is_named = self.packages.is_empty() || self.packages.iter().any(|package| package == set.name);
        let has_named_file =
            self.filters.iter().any(|filter| filter.split_once("::").is_some_and(|it| it.0 == set.name));
        is_named && (self.selects(set.name) || has_named_file) && self.suite.is_none_or(|suite| suite == set.suite)
    }
}

/// Builds and runs the selected tests, and prints the summary. The exit code says whether all passed.
///
/// # Errors
/// If the tests cannot be built or listed, or none of them can run.
pub fn run(root: &Path, options: &Options) -> anyhow::Result<ExitCode> {
    let target = target_directory()?;
    let machine = Machine::detect(root, &target);
    let mut report = Report::default();
    let mut jobs = Vec::new();
    for set in pytest::SETS.iter().filter(|set| options.includes(set)) {
        match set.needs.filter(|condition| !condition.holds(options.suite, &machine)) {
            Some(unmet) => report.skip(set.name.to_owned(), unmet.reason()),
            None => jobs.extend(
                set.jobs(root, &target, options.suite)?.into_iter().filter(|(_, job)| options.selects(&job.name)),
            ),
        }
    }
    for program in programs::build(root, &options.packages)? {
        select(&program, options, &machine, &mut jobs, &mut report)?;
    }
    if jobs.is_empty() {
        let skipped = report.skipped_lines().join("\n");
        ensure!(!skipped.is_empty(), "no test matches {:?}: check the filters, --package and --suite", options.filters);
        bail!(
            "{skipped}\nno test ran: all that match are skipped. To run those of a suite, add --suite long, vms, interop or sql"
        );
    }
    let passed = Passed::read(std::env::var_os(passed::VARIABLE).map(PathBuf::from));
    for (_, job) in jobs.extract_if(.., |(_, job)| passed.contains(&job.name)) {
        report.skip(job.name, "passed in an earlier part of this run");
    }
    if matches!(options.suite, Some(Suite::Long | Suite::Sql)) {
        for (_, job) in &mut jobs {
            job.environment.push(("TEST_LONG", "1".into()));
        }
    }

    let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
    let schedule = Schedule::new(jobs, options.jobs.map_or(load::tests_beside(cores, 0.0), NonZero::get), cores);
    let load = options.jobs.is_none().then(|| Load::watch(cores));
    let logs = target.join("test-logs");
    let began = Instant::now();
    pool::run(schedule, load, &logs, options.show_output, &passed, &mut report)?;

    let times = report.write_times(&logs)?;
    let steps = options.steps.as_ref().and_then(|path| std::fs::read_to_string(path).ok());
    print!("{}", report.summary(&steps.unwrap_or_default(), began.elapsed(), &times));
    Ok(if report.has_failures() { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// Adds each selected test of `program` to `jobs`, or to `report` if it is skipped.
fn select(
    program: &Program,
    options: &Options,
    machine: &Machine,
    jobs: &mut Vec<(Lane, Job)>,
    report: &mut Report,
) -> anyhow::Result<()> {
    for test in program.tests()? {
        let name = format!("{}::{}", program.name, test.name);
        let conditions = match &test.ignored {
            Some(reason) => conditions::parse(reason).with_context(|| name.clone())?,
            None => Vec::new(),
        };
        let is_of_suite = options.suite.is_none_or(|suite| conditions.contains(&Condition::Suite(suite)));
        if !(is_of_suite || options.and_short) || !options.selects(&name) {
            continue;
        }
        match conditions.iter().find(|condition| !condition.holds(options.suite, machine)) {
            Some(unmet) => report.skip(name, unmet.reason()),
            None => jobs.push((Lane::of(&program.package, &conditions), program.job(name, &test.name))),
        }
    }
    Ok(())
}

/// Cargo's target directory: this program is `TARGET/PROFILE/xtask`.
pub fn target_directory() -> anyhow::Result<PathBuf> {
    let own = std::env::current_exe().context("cannot find xtask itself")?;
    Ok(own.ancestors().nth(2).context("xtask is in no target directory")?.to_owned())
}
