//! When a test that is marked `#[ignore = "REASON"]` runs.
//!
//! A test that cannot run everywhere names its conditions in that attribute, and does not return early. `cargo test`
//! reports it as ignored. This runner runs it where the conditions hold, and reports it as skipped elsewhere.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::anyhow;

/// Tests that take too long for `make test`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum Suite {
    /// Those of `make test WHAT=long`, with TEST_LONG=1
    Long,
    /// Those of `make test WHAT=vms`
    Vms,
    /// Those of `make test WHAT=interop`
    Interop,
    /// Those of `make test WHAT=sim`, which runs them optimized
    Sim,
    /// Those of `make test WHAT=sql`, with TEST_LONG=1
    Sql,
    /// Those of `make test WHAT=scale`, which need an optimized binary in MUSTER_BIN
    Scale,
    /// Those of `make test WHAT=hosts`, which need the systems that it installs
    Hosts,
}

/// What a test needs in order to run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Condition {
    Suite(Suite),
    /// The test measures a time, so no other test may run beside it.
    IdleMachine,
    Root,
    RealTime,
    Releases,
    /// `make sql` has put it beside the binary, or `MUSTER_BIN` names a release, which contains it.
    QueryEngine,
    /// `scripts/setup --references` has installed it.
    DockerCompose,
}

const REASONS: [(Condition, &str); 12] = [
    (Condition::Suite(Suite::Long), "part of the long suite"),
    (Condition::Suite(Suite::Vms), "part of the vms suite"),
    (Condition::Suite(Suite::Interop), "part of the interop suite"),
    (Condition::Suite(Suite::Sim), "part of the sim suite"),
    (Condition::Suite(Suite::Scale), "part of the scale suite"),
    (Condition::Suite(Suite::Hosts), "part of the hosts suite"),
    (Condition::IdleMachine, "needs an idle machine"),
    (Condition::Root, "needs root"),
    (Condition::RealTime, "needs real-time priority"),
    (Condition::Releases, "needs ../shared/released"),
    (Condition::QueryEngine, "needs make sql"),
    (Condition::DockerCompose, "needs docker-compose"),
];

/// What this machine offers to tests.
#[derive(Clone, Copy, Debug)]
pub struct Machine {
    is_root: bool,
    has_real_time: bool,
    has_releases: bool,
    has_query_engine: bool,
    has_docker_compose: bool,
}

impl Machine {
    pub fn detect(root: &Path, target: &Path) -> Machine {
        let real_time =
            Command::new("chrt").args(["--reset-on-fork", "--rr", "1", "true"]).stderr(Stdio::null()).status();
        Machine {
            is_root: rustix::process::geteuid().is_root(),
            has_real_time: real_time.is_ok_and(|status| status.success()),
            has_releases: root.join("../shared/released").is_dir(),
            has_query_engine: std::env::var_os("MUSTER_BIN").is_some() || target.join("debug/muster-query").exists(),
            has_docker_compose: target.join("docker-compose/bin/docker-compose").exists(),
        }
    }
}

impl Condition {
    /// How the attribute spells this condition.
    pub fn reason(self) -> &'static str {
        let found = REASONS.iter().find(|(condition, _)| *condition == self);
        found.expect("every condition has a reason").1
    }

    pub fn holds(self, suite: Option<Suite>, machine: &Machine) -> bool {
        match self {
            Condition::Suite(own) => suite == Some(own),
            Condition::IdleMachine => true,
            Condition::Root => machine.is_root,
            Condition::RealTime => machine.has_real_time,
            Condition::Releases => machine.has_releases,
            Condition::QueryEngine => machine.has_query_engine,
            Condition::DockerCompose => machine.has_docker_compose,
        }
    }
}

/// The conditions in the text of an `ignore` attribute, which separates them by commas.
///
/// # Errors
/// If one is unknown: nothing would ever run that test.
pub fn parse(reason: &str) -> anyhow::Result<Vec<Condition>> {
    let parse_one = |part: &str| {
        let found = REASONS.iter().find(|(_, text)| *text == part.trim());
        found.map(|(condition, _)| *condition).ok_or_else(|| {
            let known = REASONS.map(|(_, text)| text);
            anyhow!("a test that is ignored for {part:?} would never run: fix it, or give one of the reasons {known:?}")
        })
    };
    reason.split(',').map(parse_one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_reasons_are_accepted() {
        let both = parse("part of the long suite, needs root").unwrap();
        assert_eq!(both, [Condition::Suite(Suite::Long), Condition::Root]);
        for reason in ["", "flaky", "needs root, slow"] {
            assert!(parse(reason).unwrap_err().to_string().contains("would never run"), "{reason}");
        }
    }

    #[test]
    fn each_condition_asks_for_its_own_part() {
        let bare = Machine {
            is_root: false,
            has_real_time: false,
            has_releases: false,
            has_query_engine: false,
            has_docker_compose: false,
        };
        let holding = |suite, machine: Machine| -> Vec<Condition> {
            let all = REASONS.map(|(condition, _)| condition).into_iter();
            all.filter(|it| *it != Condition::IdleMachine && it.holds(suite, &machine)).collect()
        };
        assert_eq!(holding(None, bare), []);
        assert_eq!(holding(Some(Suite::Vms), bare), [Condition::Suite(Suite::Vms)]);
        assert_eq!(holding(None, Machine { is_root: true, ..bare }), [Condition::Root]);
        assert_eq!(holding(None, Machine { has_real_time: true, ..bare }), [Condition::RealTime]);
        assert_eq!(holding(None, Machine { has_releases: true, ..bare }), [Condition::Releases]);
        assert_eq!(holding(None, Machine { has_query_engine: true, ..bare }), [Condition::QueryEngine]);
    }
}
