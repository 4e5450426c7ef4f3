//! `cargo xtask test-all`: runs every suite that CI leaves out, with the release build, in three [`Lane`]s.
//!
//! That takes long, so each result is written down at once. The next run repeats only the suites and tests that have not
//! passed, until all have. The table says at which commit each suite was last run.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, ExitStatus, Stdio};
use std::sync::{Mutex, mpsc};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};

use crate::test::passed;

/// A suite of `scripts/suite`.
struct Suite {
    name: &'static str,
    /// Whether `FULL=1` gives it more seeds or rounds.
    has_full_form: bool,
    lane: Lane,
}

/// The suites of a lane run one after the other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Lane {
    /// These have real processes, and often wait for them.
    Foreground,
    /// These only compute, and no delay changes their result. They run at the lowest priority, beside the foreground.
    Background,
    /// These measure at least one time, or are limited by time. They run when both other lanes have ended.
    Alone,
}

const SUITES: &[Suite] = &[
    Suite { name: "sql", has_full_form: true, lane: Lane::Foreground },
    Suite { name: "interop", has_full_form: false, lane: Lane::Foreground },
    Suite { name: "apache-kafka", has_full_form: true, lane: Lane::Foreground },
    Suite { name: "packages", has_full_form: false, lane: Lane::Foreground },
    Suite { name: "hosts", has_full_form: false, lane: Lane::Foreground },
    Suite { name: "vms", has_full_form: true, lane: Lane::Foreground },
    Suite { name: "plants", has_full_form: true, lane: Lane::Background },
    Suite { name: "sim", has_full_form: true, lane: Lane::Background },
    Suite { name: "long", has_full_form: true, lane: Lane::Alone },
    Suite { name: "fuzz", has_full_form: true, lane: Lane::Alone },
    Suite { name: "soak", has_full_form: true, lane: Lane::Alone },
    Suite { name: "scale", has_full_form: true, lane: Lane::Alone },
];

/// How many lines of a failed suite's log are shown.
const LINES_SHOWN: usize = 30;
/// How often the time of the running suite is saved. An interruption loses at most this much of it.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);

#[derive(clap::Args)]
pub struct Options {
    /// Run only these suites, also if they have passed
    only: Vec<String>,
    /// Forget the results of the last run
    #[arg(long)]
    fresh: bool,
    /// Give the suites all their seeds and rounds, which adds hours
    #[arg(long)]
    full: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Outcome {
    has_passed: bool,
    is_shortened: bool,
    seconds: u64,
    commit: String,
}

/// By the name of the suite.
#[derive(Default, PartialEq, Eq, Debug)]
struct Results(BTreeMap<String, Outcome>);

/// Runs the suites that are due, and prints the table. The exit code says whether all that were asked for have passed.
///
/// # Errors
/// If a suite is unknown, the results cannot be kept, or the run is interrupted.
pub fn run(root: &Path, options: &Options) -> anyhow::Result<ExitCode> {
    let names: Vec<_> = SUITES.iter().map(|suite| suite.name).collect();
    if let Some(unknown) = options.only.iter().find(|name| !names.contains(&name.as_str())) {
        bail!("there is no suite {unknown}: choose from {}", names.join(", "));
    }
    let folder = crate::test::target_directory()?.join("test-all");
    std::fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    let file = folder.join("results.tsv");
    let mut results = Results::read(&file);
    let due = results.begin_run(options);
    results.save(&file)?;
    let run = Run { root, folder: &folder, is_full: options.full, due: &due, file: Mutex::new(&file) };
    std::thread::scope(|scope| {
        let background = scope.spawn(|| run.lane(Lane::Background));
        run.lane(Lane::Foreground)?;
        background.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })?;
    run.lane(Lane::Alone)?;
    let results = Results::read(&file);
    print!("\n{}", results.table());
    let all_passed = due.iter().all(|suite| results.has_passed(suite, options.full));
    Ok(if all_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// What the lanes share.
struct Run<'a> {
    root: &'a Path,
    folder: &'a Path,
    is_full: bool,
    due: &'a [&'a Suite],
    /// The file of the results.
    file: Mutex<&'a Path>,
}

impl Run<'_> {
    fn lane(&self, lane: Lane) -> anyhow::Result<()> {
        let mut own = self.due.iter().enumerate().filter(|(_, suite)| suite.lane == lane);
        // The run returns the error only when the other lane has ended too, which can take hours.
        own.try_for_each(|(at, suite)| {
            self.suite(at + 1, suite)
                .inspect_err(|error| println!("no suite follows {} in its lane: {error:#}", suite.name))
        })
    }

    fn suite(&self, number: usize, suite: &Suite) -> anyhow::Result<()> {
        let log = self.folder.join(format!("{}.log", suite.name));
        println!("[{number}/{}] make test WHAT={}, with its output in {}", self.due.len(), suite.name, log.display());
        let earlier = self.change_results(|results| {
            if !results.is_unfinished(suite) {
                suite.forget_tests(self.folder)?;
            }
            Ok(results.begin_suite(suite, self.is_full, commit(self.root)))
        })?;
        let began = Instant::now();
        let note = |has_passed| {
            let seconds = earlier.seconds + began.elapsed().as_secs();
            self.change_results(|results| {
                results.0.insert(suite.name.to_owned(), Outcome { has_passed, seconds, ..earlier.clone() });
                Ok(())
            })
        };
        let script = suite.command(self.root, self.folder, &log, self.is_full)?;
        let status = run_with_ticks(script, SAVE_INTERVAL, || note(false))?;
        note(status.success())?;
        ensure!(status.signal().is_none(), "the suite {} was interrupted; `make test-all` continues there", suite.name);
        if !status.success() {
            println!("{}\nthe suite {} has failed; the others still run", end_of(&log), suite.name);
        }
        Ok(())
    }

    /// Reads the file anew, because another lane or a run of other suites may have noted its results meanwhile.
    fn change_results<T>(&self, change: impl FnOnce(&mut Results) -> anyhow::Result<T>) -> anyhow::Result<T> {
        let file = self.file.lock().expect("no lane has panicked");
        let mut results = Results::read(&file);
        let value = change(&mut results)?;
        results.save(&file)?;
        Ok(value)
    }
}

impl Suite {
    fn passed_tests(&self, folder: &Path) -> PathBuf {
        folder.join(format!("{}.passed", self.name))
    }

    fn forget_tests(&self, folder: &Path) -> anyhow::Result<()> {
        let file = self.passed_tests(folder);
        match std::fs::remove_file(&file) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.with_context(|| format!("cannot remove {}", file.display())),
        }
    }

    fn command(&self, root: &Path, folder: &Path, log: &Path, is_full: bool) -> anyhow::Result<Command> {
        let output = File::create(log).with_context(|| format!("cannot create {}", log.display()))?;
        let mut script = Command::new("nice");
        script.args(["-n", if self.lane == Lane::Background { "19" } else { "0" }]).arg(root.join("scripts/suite"));
        script.arg(self.name).env("OPTIMIZED", "1").env("FULL", if is_full { "1" } else { "" });
        script.env(passed::VARIABLE, self.passed_tests(folder));
        for name in crate::test::set_by_cargo_run(std::env::vars_os().map(|(name, _)| name)) {
            script.env_remove(name);
        }
        script.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        Ok(script)
    }
}

/// Runs `command` to its end, and calls `tick` after each `interval` until then.
fn run_with_ticks(
    mut command: Command,
    interval: Duration,
    mut tick: impl FnMut() -> anyhow::Result<()>,
) -> anyhow::Result<ExitStatus> {
    let mut child = command.spawn().with_context(|| format!("cannot run {}", command.get_program().display()))?;
    let (sender, exit) = mpsc::sync_channel(1);
    std::thread::spawn(move || sender.send(child.wait()));
    loop {
        match exit.recv_timeout(interval) {
            Err(mpsc::RecvTimeoutError::Timeout) => tick()?,
            ended => return Ok(ended??),
        }
    }
}

fn commit(root: &Path) -> String {
    let described = Command::new("git").args(["describe", "--always", "--dirty"]).current_dir(root).output();
    let text = described.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned());
    text.ok().filter(|text| !text.is_empty()).unwrap_or_else(|| "unknown".to_owned())
}

fn end_of(log: &Path) -> String {
    let text = String::from_utf8_lossy(&std::fs::read(log).unwrap_or_default()).into_owned();
    let lines: Vec<_> = text.lines().collect();
    lines[lines.len().saturating_sub(LINES_SHOWN)..].join("\n")
}

impl Results {
    fn read(file: &Path) -> Results {
        Results::parse(&std::fs::read_to_string(file).unwrap_or_default())
    }

    /// A line that cannot be read counts as no result.
    fn parse(text: &str) -> Results {
        let row = |line: &str| {
            let [name, has_passed, is_shortened, seconds, commit] = line.split('\t').collect::<Vec<_>>()[..] else {
                return None;
            };
            let outcome = Outcome {
                has_passed: has_passed.parse().ok()?,
                is_shortened: is_shortened.parse().ok()?,
                seconds: seconds.parse().ok()?,
                commit: commit.to_owned(),
            };
            Some((name.to_owned(), outcome))
        };
        Results(text.lines().filter_map(row).collect())
    }

    fn save(&self, file: &Path) -> anyhow::Result<()> {
        let row = |(name, Outcome { has_passed, is_shortened, seconds, commit }): (&String, &Outcome)| {
            format!("{name}\t{has_passed}\t{is_shortened}\t{seconds}\t{commit}\n")
        };
        let new = file.with_extension(format!("new-{}", std::process::id()));
        std::fs::write(&new, self.0.iter().map(row).collect::<String>())
            .and_then(|()| std::fs::rename(&new, file))
            .with_context(|| format!("cannot write {}", file.display()))
    }

    fn has_passed(&self, suite: &Suite, is_full: bool) -> bool {
        self.0.get(suite.name).is_some_and(|outcome| outcome.has_passed && !(is_full && outcome.is_shortened))
    }

    fn is_unfinished(&self, suite: &Suite) -> bool {
        self.0.get(suite.name).is_some_and(|outcome| !outcome.has_passed)
    }

    /// From now on the suite counts as not passed, also if it is interrupted. The time of its earlier parts is kept.
    fn begin_suite(&mut self, suite: &Suite, is_full: bool, commit: String) -> Outcome {
        let seconds = self.0.get(suite.name).filter(|earlier| !earlier.has_passed).map_or(0, |it| it.seconds);
        let is_shortened = !is_full && suite.has_full_form;
        let outcome = Outcome { has_passed: false, is_shortened, seconds, commit };
        self.0.insert(suite.name.to_owned(), outcome.clone());
        outcome
    }

    /// Returns the suites to run. After a run in which all have passed, the next one starts over.
    fn begin_run(&mut self, options: &Options) -> Vec<&'static Suite> {
        let is_complete = SUITES.iter().all(|suite| self.has_passed(suite, options.full));
        if options.fresh || (is_complete && options.only.is_empty()) {
            self.0.clear();
        }
        let is_due = |suite: &&Suite| match options.only.as_slice() {
            [] => !self.has_passed(suite, options.full),
            only => only.iter().any(|name| name == suite.name),
        };
        SUITES.iter().filter(is_due).collect()
    }

    /// How long all took together.
    fn elapsed_seconds(&self) -> u64 {
        let of = |lane| {
            let outcomes = SUITES.iter().filter(|suite| suite.lane == lane).filter_map(|suite| self.0.get(suite.name));
            outcomes.map(|outcome| outcome.seconds).sum::<u64>()
        };
        of(Lane::Foreground).max(of(Lane::Background)) + of(Lane::Alone)
    }

    fn table(&self) -> String {
        let row = |suite: &str, result: &str, time: &str, commit: &str| {
            format!("{suite:<20}{result:<20}{time:>9}  {commit}").trim_end().to_owned() + "\n"
        };
        let minutes = |seconds: u64| format!("{:.1} min", seconds as f64 / 60.0);
        let mut table = row("suite", "result", "time", "commit");
        for suite in SUITES {
            table += &match self.0.get(suite.name) {
                None => row(suite.name, "not run", "", ""),
                Some(outcome) => {
                    let verdict = if outcome.has_passed { "passed" } else { "FAILED" };
                    let form = if outcome.is_shortened { ", shortened" } else { "" };
                    let remark = if suite.lane == Lane::Background { "  (beside the suites above)" } else { "" };
                    let commit = format!("{}{remark}", outcome.commit);
                    row(suite.name, &format!("{verdict}{form}"), &minutes(outcome.seconds), &commit)
                }
            };
        }
        let passed = SUITES.iter().filter(|suite| self.has_passed(suite, false)).count();
        table + &row("all", &format!("{passed} of {} passed", SUITES.len()), &minutes(self.elapsed_seconds()), "")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const PLAIN: Options = Options { only: Vec::new(), fresh: false, full: false };

    fn results(outcomes: &[bool]) -> Results {
        let row = |(suite, has_passed): (&Suite, &bool)| {
            let is_shortened = suite.has_full_form;
            (
                suite.name.to_owned(),
                Outcome { has_passed: *has_passed, is_shortened, seconds: 90, commit: "abc".into() },
            )
        };
        Results(SUITES.iter().zip(outcomes).map(row).collect())
    }

    fn due(mut results: Results, options: &Options) -> Vec<&'static str> {
        results.begin_run(options).iter().map(|suite| suite.name).collect()
    }

    #[test]
    fn progress_is_saved_while_a_suite_runs() {
        let folder = tempfile::tempdir().unwrap();
        let saved = folder.path().join("saved");
        let mut suite = Command::new("timeout");
        suite.args(["60", "sh", "-c", "until [ -e saved ]; do :; done; exit 3"]).current_dir(folder.path());
        let status = run_with_ticks(suite, Duration::from_millis(1), || Ok(std::fs::write(&saved, "")?));
        assert_eq!(status.unwrap().code(), Some(3));
    }

    #[test]
    fn a_run_continues_with_what_has_not_passed() {
        let all = due(Results::default(), &PLAIN);
        assert_eq!(all.len(), SUITES.len());
        assert_eq!(due(results(&[true, false, true]), &PLAIN), [&all[1..2], &all[3..]].concat());
        assert_eq!(due(results(&[true, false]), &Options { fresh: true, ..PLAIN }), all);
        assert_eq!(due(results(&[true]), &Options { only: vec![all[0].into()], ..PLAIN }), all[..1]);
        let complete = || results(&[true; SUITES.len()]);
        assert_eq!(due(complete(), &PLAIN), all);
        let shortened = ["sql", "apache-kafka", "vms", "plants", "sim", "long", "fuzz", "soak", "scale"];
        assert_eq!(due(complete(), &Options { full: true, ..PLAIN }), shortened);
    }

    #[test]
    fn an_interrupted_suite_has_not_passed() {
        let mut results = results(&[true, false]);
        assert_eq!([0, 1, 2].map(|at| results.is_unfinished(&SUITES[at])), [false, true, false]);
        assert_eq!([0, 1].map(|at| results.begin_suite(&SUITES[at], false, "def".into()).seconds), [0, 90]);
        assert_eq!(due(results, &PLAIN).len(), SUITES.len());
    }

    #[test]
    fn results_are_kept_and_shown() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("results.tsv");
        results(&[true, false]).save(&file).unwrap();
        let read = Results::parse(&(std::fs::read_to_string(&file).unwrap() + "plants\ttr"));
        assert_eq!(read, results(&[true, false]));
        let table = read.table().split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(
            table.contains("sql passed, shortened 1.5 min abc interop FAILED 1.5 min abc apache-kafka not run"),
            "{table}"
        );
        assert!(table.ends_with("all 1 of 12 passed 3.0 min"), "{table}");
    }

    #[test]
    fn the_background_adds_time_only_where_it_outlasts_the_foreground() {
        let mut results = results(&[true; SUITES.len()]);
        assert_eq!(results.elapsed_seconds(), (6 + 4) * 90);
        results.0.get_mut("sim").unwrap().seconds = 1_000;
        assert_eq!(results.elapsed_seconds(), 90 + 1_000 + 4 * 90);
    }

    #[test]
    fn no_suite_of_the_script_is_left_out() {
        let script = std::fs::read_to_string(crate::root().join("scripts/suite")).unwrap();
        let defined = script.lines().filter_map(|line| line.strip_prefix("suite_")?.strip_suffix("() {"));
        // The suite `long` includes that of the console.
        let defined: BTreeSet<_> = defined.filter(|name| *name != "console").collect();
        assert_eq!(defined, SUITES.iter().map(|suite| suite.name).collect());
    }
}
