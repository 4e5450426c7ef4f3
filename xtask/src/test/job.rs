//! One process that runs tests, and what it reports.

use std::ffi::OsString;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::Context;
use rustix::process::{Pid, WaitId, WaitIdOptions};

/// The ports of all tests begin here, and end below those of the checks in `../shared/released` (24,092 and up).
const PORTS_FIRST: usize = 12_000;
const PORTS_PER_SLOT: usize = 250;
/// How many jobs can have ports of their own at once.
pub const SLOTS_MAX: usize = 48;

/// The program that a job runs, which decides how its output is read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Harness {
    /// One test of a Rust test program.
    Libtest,
    /// Any number of tests, with a line for each.
    Pytest,
}

/// A process to run.
#[derive(Clone, Debug)]
pub struct Job {
    pub name: String,
    pub harness: Harness,
    pub program: PathBuf,
    pub arguments: Vec<OsString>,
    pub directory: PathBuf,
    pub environment: Vec<(&'static str, OsString)>,
}

/// How a job ended.
#[derive(Debug)]
pub struct Outcome {
    pub name: String,
    pub elapsed: Duration,
    /// Processor time of the process, and of the children that it waited for.
    pub cpu: Duration,
    pub passed: usize,
    /// Names and reasons.
    pub skipped: Vec<(String, String)>,
    pub has_failed: bool,
    /// All that the job printed, and its exit status.
    pub output: String,
}

/// A job whose process was started.
pub struct Started {
    job: Job,
    child: Child,
    log: PathBuf,
    began: Instant,
}

impl Job {
    /// Starts the process, with the ports of `slot`. A job in the `background` gets only processor time that is left over.
    ///
    /// The output goes to the file `log`. A pipe would stay open as long as any process that the test left behind.
    ///
    /// # Errors
    /// If the log cannot be created or the program cannot be started.
    pub fn start(self, slot: usize, background: bool, log: PathBuf) -> anyhow::Result<Started> {
        let output = File::create(&log).with_context(|| format!("cannot create {}", log.display()))?;
        let first_port = PORTS_FIRST + slot * PORTS_PER_SLOT;
        let mut command = Command::new("nice");
        command.args(["-n", if background { "19" } else { "0" }]).arg(&self.program).args(&self.arguments);
        command.current_dir(&self.directory).envs(self.environment.iter().cloned());
        command.env("TEST_PORTS", format!("{first_port}..{}", first_port + PORTS_PER_SLOT));
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        let child = command.spawn().with_context(|| format!("cannot start {}", self.name))?;
        Ok(Started { job: self, child, log, began: Instant::now() })
    }
}

impl Started {
    pub fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    /// Blocks until the process has ended. Its id stays taken until [`Started::finish`].
    pub fn wait_for_exit(pid: Pid) {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        // After an error, `finish` waits and reports it.
        let _ = rustix::io::retry_on_intr(|| rustix::process::waitid(WaitId::Pid(pid), options));
    }

    pub fn name(&self) -> &str {
        &self.job.name
    }

    pub fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// Ends the process.
    ///
    /// # Errors
    /// If the system refuses.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        self.child.kill().with_context(|| format!("cannot end {}", self.job.name))
    }

    /// Collects the outcome of the ended process, and removes its log.
    ///
    /// # Errors
    /// If the exit status or the log cannot be read.
    pub fn finish(mut self) -> anyhow::Result<Outcome> {
        let cpu = cpu_time(self.child.id()).unwrap_or_default();
        let status = self.child.wait()?;
        let output = take_log(&self.log)?;
        let (passed, skipped) = match self.job.harness {
            Harness::Libtest => (usize::from(output.contains("test result: ok. 1 passed")), Vec::new()),
            Harness::Pytest => read_pytest(&self.job.name, &output),
        };
        // A process that succeeds without having run a test, or having said why not, has proved nothing.
        let has_failed = !status.success() || (passed == 0 && skipped.is_empty());
        Ok(Outcome {
            elapsed: self.began.elapsed(),
            cpu,
            passed: if has_failed && self.job.harness == Harness::Libtest { 0 } else { passed },
            skipped,
            has_failed,
            output: format!("{output}({status})"),
            name: self.job.name,
        })
    }
}

fn take_log(path: &Path) -> anyhow::Result<String> {
    let bytes = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    std::fs::remove_file(path).with_context(|| format!("cannot remove {}", path.display()))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// The sum of `utime`, `stime`, `cutime` and `cstime` in proc_pid_stat(5), which count hundredths of a second.
fn cpu_time(pid: u32) -> Option<Duration> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let (_, after_name) = stat.rsplit_once(')')?;
    let ticks: Option<u64> = after_name.split_whitespace().skip(11).take(4).map(|it| it.parse::<u64>().ok()).sum();
    Some(Duration::from_millis(10 * ticks?))
}

/// The number of passed tests and the skipped ones in the output of `pytest --verbose`.
fn read_pytest(job: &str, output: &str) -> (usize, Vec<(String, String)>) {
    let set = job.split("::").next().unwrap_or(job);
    let mut passed = 0;
    let mut skipped = Vec::new();
    for line in output.lines().filter_map(|line| line.strip_prefix("tests/")) {
        if line.contains(" PASSED") {
            passed += 1;
        } else if let Some((test, rest)) = line.split_once(" SKIPPED") {
            let reason = rest.split(['(', ')']).nth(1).unwrap_or("no reason given");
            skipped.push((format!("{set}::{test}"), reason.to_owned()));
        }
    }
    (passed, skipped)
}

#[cfg(test)]
impl Job {
    /// A job that runs a shell script in place of a test.
    pub fn script(name: &str, script: &str) -> Job {
        Job {
            name: name.to_owned(),
            harness: Harness::Libtest,
            program: "sh".into(),
            arguments: vec!["-c".into(), script.into()],
            directory: ".".into(),
            environment: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome_of(script: &str) -> Outcome {
        let folder = tempfile::tempdir().unwrap();
        let started = Job::script("job", script).start(2, false, folder.path().join("log")).unwrap();
        Started::wait_for_exit(started.pid());
        started.finish().unwrap()
    }

    #[test]
    fn a_job_passes_only_if_it_ran_a_test_and_succeeded() {
        let passed = outcome_of("echo 'test result: ok. 1 passed; 0 failed'");
        assert_eq!((passed.passed, passed.has_failed), (1, false));
        for script in ["echo 'test result: ok. 0 passed'", "echo 'test result: ok. 1 passed'; exit 1", "kill -9 $$"] {
            let outcome = outcome_of(script);
            assert!(outcome.passed == 0 && outcome.has_failed, "{script}: {outcome:?}");
        }
    }

    #[test]
    fn a_job_gets_the_ports_of_its_slot() {
        assert_eq!(outcome_of("echo $TEST_PORTS >&2").output, "12500..12750\n(exit status: 0)");
    }

    #[test]
    fn the_tests_of_pytest_are_counted() {
        let output = "tests/test_a.py::test_one PASSED    [ 50%]\n\
                      tests/test_a.py::test_two SKIPPED (part of the long suite)    [100%]\n";
        let skipped = ("console::test_a.py::test_two".to_owned(), "part of the long suite".to_owned());
        for job in ["console", "console::test_a.py"] {
            assert_eq!(read_pytest(job, output), (1, vec![skipped.clone()]));
        }
    }
}
