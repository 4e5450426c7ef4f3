//! What the doctor finds, on a host or between hosts, and how it is shown.

use minicbor::{Decode, Encode};
use rpc::human;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{count, some_names};
use crate::limits::{CLOCK_SKEW_ERROR, CLOCK_SKEW_WARNING};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode, Serialize, Deserialize, JsonSchema)]
#[cbor(index_only)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    #[n(0)]
    Ok,
    #[n(1)]
    Warning,
    #[n(2)]
    Error,
}

/// The result of one check.
#[derive(Clone, Debug, Encode, Decode, Serialize, Deserialize, JsonSchema)]
pub struct Finding {
    /// The node that it is about; null for a host that was checked without its node.
    #[n(0)]
    pub node: Option<String>,
    /// Such as `ports`, `clock`, `disk-sync` or `peers`.
    #[n(1)]
    pub check: String,
    #[n(2)]
    pub severity: Severity,
    #[n(3)]
    pub message: String,
    /// What to do; null if all is well.
    #[n(4)]
    pub remedy: Option<String>,
}

impl Finding {
    pub fn ok(check: &str, message: impl Into<String>) -> Finding {
        Finding { node: None, check: check.to_owned(), severity: Severity::Ok, message: message.into(), remedy: None }
    }

    /// The node works, but worse than it could.
    pub fn warning(check: &str, message: impl Into<String>, remedy: impl Into<String>) -> Finding {
        Finding { severity: Severity::Warning, remedy: Some(remedy.into()), ..Finding::ok(check, message) }
    }

    /// The node does not work, or will not.
    pub fn error(check: &str, message: impl Into<String>, remedy: impl Into<String>) -> Finding {
        Finding { severity: Severity::Error, ..Finding::warning(check, message, remedy) }
    }

    /// Judges a clock that is `ahead_ms` ahead of that of `reference`.
    #[must_use]
    pub fn of_clock_skew(ahead_ms: i64, reference: &str) -> Finding {
        let (check, skew) = ("clock-skew", ahead_ms.unsigned_abs());
        if skew < CLOCK_SKEW_WARNING.0 {
            return Finding::ok(check, format!("the clock agrees with that of {reference}"));
        }
        let direction = if ahead_ms > 0 { "ahead of" } else { "behind" };
        let message = format!("the clock is {} {direction} that of {reference}", human::duration(skew));
        let remedy = "synchronize the clocks of all hosts, for example with `timedatectl set-ntp true` or chrony";
        let severity = if skew < CLOCK_SKEW_ERROR.0 { Severity::Warning } else { Severity::Error };
        Finding { severity, ..Finding::warning(check, message, remedy) }
    }
}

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
