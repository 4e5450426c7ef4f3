//! Runs jobs as the schedule allows, and prints progress.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use anyhow::Context;

use super::job::{Job, SLOTS_MAX, Started};
use super::load::Load;
use super::passed::Passed;
use super::report::Report;
use super::schedule::{Lane, Schedule};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);
/// A job that takes longer is taken to hang, and is ended.
const JOB_TIME_MAX: Duration = Duration::from_secs(45 * 60);

/// Runs every job, with its output in the folder `logs`, and records the outcomes. The output of a failed job is
/// printed at once, and with `show_output` that of every job. With `load`, the schedule follows what other programs
/// leave of the machine.
///
/// # Errors
/// If a job cannot be started, or its outcome cannot be read.
pub fn run(
    mut schedule: Schedule<Job>,
    mut load: Option<Load>,
    logs: &Path,
    show_output: bool,
    passed: &Passed,
    report: &mut Report,
) -> anyhow::Result<()> {
    std::fs::create_dir_all(logs).with_context(|| format!("cannot create {}", logs.display()))?;
    println!("running {} tests", schedule.waiting());
    let (exit_sender, exits) = mpsc::sync_channel(SLOTS_MAX);
    let mut running: BTreeMap<usize, Started> = BTreeMap::new();
    let mut next_progress = Instant::now() + PROGRESS_INTERVAL;
    loop {
        if let Some(tests_max) = load.as_mut().and_then(Load::tests_max) {
            schedule.limit_processes(tests_max);
        }
        while let Some((slot, lane, job)) = schedule.start_next() {
            let log = logs.join(format!("{}-{slot}.log", std::process::id()));
            let started = job.start(slot, lane == Lane::Pure, log)?;
            let pid = started.pid();
            let exit_sender = exit_sender.clone();
            std::thread::spawn(move || {
                Started::wait_for_exit(pid);
                exit_sender.send(slot)
            });
            running.insert(slot, started);
        }
        if running.is_empty() {
            return Ok(());
        }
        if let Ok(slot) = exits.recv_timeout(next_progress.saturating_duration_since(Instant::now())) {
            let outcome = running.remove(&slot).expect("a job ends once").finish()?;
            schedule.release(slot);
            if outcome.has_failed {
                println!("FAILED {}\n{}\n", outcome.name, outcome.output);
            } else if show_output {
                println!("passed {}\n{}\n", outcome.name, outcome.output);
            }
            if !outcome.has_failed && outcome.passed > 0 {
                passed.add(&outcome.name)?;
            }
            report.record(outcome);
        }
        if Instant::now() >= next_progress {
            next_progress += PROGRESS_INTERVAL;
            // A run that is interrupted leaves the times of its finished tests.
            report.write_times(logs)?;
            if let Some(oldest) = running.values().max_by_key(|started| started.elapsed()) {
                let left = schedule.waiting() + running.len();
                println!("{left:5} left; running for {} s: {}", oldest.elapsed().as_secs(), oldest.name());
            }
            for started in running.values_mut().filter(|started| started.elapsed() > JOB_TIME_MAX) {
                println!("ending {}: it has run for more than {} s", started.name(), JOB_TIME_MAX.as_secs());
                started.kill()?;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_job_runs_although_one_fails() {
        let pass = "echo 'test result: ok. 1 passed'";
        let jobs = vec![
            (Lane::Alone, Job::script("bad", "exit 3")),
            (Lane::Io, Job::script("one", pass)),
            (Lane::Io, Job::script("two", pass)),
            (Lane::Pure, Job::script("three", pass)),
        ];
        let logs = tempfile::tempdir().unwrap();
        let mut report = Report::default();
        let passed = || Passed::read(Some(logs.path().join("passed")));
        run(Schedule::new(jobs, 1, 1), None, logs.path(), false, &passed(), &mut report).unwrap();
        assert_eq!(["bad", "one", "two", "three"].map(|name| passed().contains(name)), [false, true, true, true]);
        let summary = report.summary("", Duration::ZERO, logs.path());
        assert!(report.has_failures() && summary.contains("FAILED. 3 passed; 1 failed;"), "{summary}");
    }
}
