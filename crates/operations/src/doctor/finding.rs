//! Sums up and shows the doctor's findings.

use ports::{Finding, Severity};
use rpc::human::{self, count};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::some_names;

/// Everything that the doctor found.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Diagnosis {
    /// Including the checks that passed.
    pub findings: Vec<Finding>,
    pub errors: usize,
    pub warnings: usize,
}

impl Diagnosis {
    #[must_use]
    pub fn new(findings: Vec<Finding>) -> Diagnosis {
        let count = |severity| findings.iter().filter(|finding| finding.severity == severity).count();
        Diagnosis { errors: count(Severity::Error), warnings: count(Severity::Warning), findings }
    }

    /// The problems, the worst last so that they stay on the screen. Nodes with the same finding share its lines.
    #[must_use]
    pub fn text(&self, with_passed: bool) -> String {
        let mut groups: Vec<(&Finding, Vec<&str>)> = Vec::new();
        for finding in self.findings.iter().filter(|finding| with_passed || finding.severity != Severity::Ok) {
            let same = |other: &Finding| other.message == finding.message && other.remedy == finding.remedy;
            match groups.iter_mut().find(|(other, _)| same(other)) {
                Some((_, nodes)) => nodes.extend(finding.node.as_deref()),
                None => groups.push((finding, finding.node.as_deref().into_iter().collect())),
            }
        }
        groups.sort_by_key(|(finding, _)| finding.severity);
        let mut lines = Vec::new();
        for (Finding { check, severity, message, remedy, .. }, nodes) in groups {
            let place = if nodes.is_empty() { String::new() } else { format!(" on {}", some_names(&nodes)) };
            lines.push(format!("{}: {check}{place}: {message}", format!("{severity:?}").to_lowercase()));
            lines.extend(remedy.iter().map(|remedy| format!("  what to do: {remedy}")));
        }
        lines.extend((!lines.is_empty()).then(String::new));
        let passed = self.findings.iter().filter(|finding| finding.severity == Severity::Ok).count();
        let (warnings, errors) = (count(self.warnings, "warning"), count(self.errors, "error"));
        lines.push(format!("{} passed, {warnings}, {errors}", count(passed, "check")));
        lines.iter().map(|line| human::one_line(line)).collect::<Vec<_>>().join("\n")
    }
}

/// How far a clock that read `theirs` is ahead at least, if it was read between `before` and `after` on this host's.
#[must_use]
pub fn clock_lead_ms(before: base::Wall, theirs: base::Wall, after: base::Wall) -> i64 {
    theirs.0.saturating_sub(theirs.0.max(before.0).min(after.0))
}

#[cfg(test)]
mod tests {
    use base::Wall;

    use super::*;

    #[test]
    fn a_slow_answer_is_not_taken_for_a_wrong_clock() {
        for (theirs, severity, says) in [
            (14_000, Severity::Ok, "agrees"),
            (17_000, Severity::Warning, "2s ahead of"),
            (8_000, Severity::Warning, "2s behind"),
            (315_000, Severity::Error, "5m0s ahead of"),
        ] {
            let finding = Finding::of_clock_skew(clock_lead_ms(Wall(10_000), Wall(theirs), Wall(15_000)), "node1");
            assert!(finding.severity == severity && finding.message.contains(says), "{finding:?}");
        }
    }

    #[test]
    fn equal_findings_share_their_lines() {
        let on = |node: &str, finding| Finding { node: Some(node.into()), ..finding };
        let kvm = Finding::warning("kvm", "none", "get it");
        let findings =
            [Finding::error("disk", "full", "delete"), on("a", kvm.clone()), on("b", kvm), Finding::ok("x", "y")];
        let expect = "warning: kvm on a, b: none\n  what to do: get it\nerror: disk: full\n  what to do: delete\n\n\
                      1 check passed, 2 warnings, 1 error";
        assert_eq!(Diagnosis::new(findings.into()).text(false), expect);
    }
}
