//! The summary at the end of a run: where the time went, what was skipped, and what failed.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;

use super::job::Outcome;

/// How many of the slowest tests and programs are shown.
const SLOWEST: usize = 12;
/// Skipped tests are named if no more than this many have the same reason. The file of times names all.
const SKIPPED_NAMED_MAX: usize = 8;

/// The outcomes of a run.
#[derive(Default)]
pub struct Report {
    /// The slowest first.
    outcomes: Vec<Outcome>,
    /// Names by reason.
    skipped: BTreeMap<String, Vec<String>>,
}

impl Report {
    pub fn skip(&mut self, name: String, reason: &str) {
        self.skipped.entry(reason.to_owned()).or_default().push(name);
    }

    pub fn record(&mut self, mut outcome: Outcome) {
        for (name, reason) in outcome.skipped.drain(..) {
            self.skip(name, &reason);
        }
        let position = self.outcomes.partition_point(|other| other.elapsed >= outcome.elapsed);
        self.outcomes.insert(position, outcome);
    }

    /// The skipped tests by reason.
    pub fn skipped_lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (reason, names) in &self.skipped {
            lines.push(format!("skipped {}: {reason}", names.len()));
            if names.len() <= SKIPPED_NAMED_MAX {
                lines.extend(names.iter().map(|name| format!("    {name}")));
            }
        }
        lines
    }

    pub fn has_failures(&self) -> bool {
        self.failed().next().is_some()
    }

    fn failed(&self) -> impl Iterator<Item = &Outcome> {
        self.outcomes.iter().filter(|outcome| outcome.has_failed)
    }

    /// Writes every test with its times and result to a file in `folder`, separated by tabs. Returns the file's path.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn write_times(&self, folder: &Path) -> anyhow::Result<PathBuf> {
        let path = folder.join("times.tsv");
        std::fs::write(&path, self.times()).with_context(|| format!("cannot write {}", path.display()))?;
        Ok(path)
    }

    fn times(&self) -> String {
        let mut lines = vec!["seconds\tcpu_seconds\tresult\ttest".to_owned()];
        for Outcome { name, elapsed, cpu, has_failed, .. } in &self.outcomes {
            let result = if *has_failed { "failed" } else { "passed" };
            lines.push(format!("{:.2}\t{:.2}\t{result}\t{name}", elapsed.as_secs_f64(), cpu.as_secs_f64()));
        }
        for (reason, names) in &self.skipped {
            lines.extend(names.iter().map(|name| format!("0\t0\tskipped: {reason}\t{name}")));
        }
        lines.join("\n") + "\n"
    }

    /// The closing lines. `steps` are the rows of earlier steps, and `times` is the file of [`Report::write_times`].
    pub fn summary(&self, steps: &str, elapsed: Duration, times: &Path) -> String {
        let mut lines = vec![heading(&format!("slowest tests (all: {})", times.display()))];
        lines.extend(self.outcomes.iter().take(SLOWEST).map(|it| row(it.elapsed, it.cpu, &it.name)));
        lines.push(heading("programs that computed most (sums of their tests)"));
        lines.extend(self.program_rows());
        lines.push(heading("steps"));
        lines.extend(steps.lines().map(str::to_owned));
        lines.push(row(elapsed, self.outcomes.iter().map(|outcome| outcome.cpu).sum(), "run the tests"));
        lines.push(String::new());
        lines.extend(self.skipped_lines());
        lines.extend(self.failed().map(|outcome| format!("FAILED {}", outcome.name)));
        // The last line has the form that `cargo test` gives it, for tools that read it.
        lines.push(format!(
            "test result: {}. {} passed; {} failed; {} ignored; finished in {:.2}s",
            if self.has_failures() { "FAILED" } else { "ok" },
            self.outcomes.iter().map(|outcome| outcome.passed).sum::<usize>(),
            self.failed().count(),
            self.skipped.values().map(Vec::len).sum::<usize>(),
            elapsed.as_secs_f64(),
        ));
        lines.join("\n") + "\n"
    }

    fn program_rows(&self) -> Vec<String> {
        let mut sums: BTreeMap<&str, (Duration, Duration)> = BTreeMap::new();
        for outcome in &self.outcomes {
            let (elapsed, cpu) = sums.entry(outcome.name.split("::").next().unwrap_or_default()).or_default();
            *elapsed += outcome.elapsed;
            *cpu += outcome.cpu;
        }
        let mut sums: Vec<_> = sums.into_iter().collect();
        sums.sort_by_key(|(_, (_, cpu))| std::cmp::Reverse(*cpu));
        sums.into_iter().take(SLOWEST).map(|(name, (elapsed, cpu))| row(elapsed, cpu, name)).collect()
    }
}

fn heading(title: &str) -> String {
    format!("\n    time      CPU  {title}")
}

/// `scripts/step` writes its rows in the same form.
fn row(elapsed: Duration, cpu: Duration, name: &str) -> String {
    format!("{:6.0} s {:6.0} s  {name}", elapsed.as_secs_f64(), cpu.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(name: &str, seconds: u64, has_failed: bool) -> Outcome {
        Outcome {
            name: name.to_owned(),
            elapsed: Duration::from_secs(seconds),
            cpu: Duration::from_secs(1),
            passed: usize::from(!has_failed),
            skipped: Vec::new(),
            has_failed,
            output: String::new(),
        }
    }

    #[test]
    fn the_summary_shows_times_skips_and_failures() {
        let mut report = Report::default();
        report.record(outcome("wire::quick", 2, false));
        report.record(outcome("wire::slow", 9, true));
        report.skip("testkit::s3".into(), "part of the long suite");
        let summary = report.summary("    60 s    100 s  build\n", Duration::from_secs(10), Path::new("times.tsv"));
        let expected = "
    time      CPU  slowest tests (all: times.tsv)
     9 s      1 s  wire::slow
     2 s      1 s  wire::quick

    time      CPU  programs that computed most (sums of their tests)
    11 s      2 s  wire

    time      CPU  steps
    60 s    100 s  build
    10 s      2 s  run the tests

skipped 1: part of the long suite
    testkit::s3
FAILED wire::slow
test result: FAILED. 1 passed; 1 failed; 1 ignored; finished in 10.00s
";
        assert_eq!(summary, expected);
        assert!(report.times().ends_with("0\t0\tskipped: part of the long suite\ttestkit::s3\n"));
    }
}
