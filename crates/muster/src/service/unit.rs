//! What systemd is asked.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use rustix::process::{Pid, Signal, kill_process};

const UNIT: &str = "muster.service";
/// As `RestartPreventExitStatus` in the unit.
pub(crate) const FINAL_EXIT_STATUS: i32 = 78;
/// As `TimeoutStopSec` in the unit.
const STOP_TIMEOUT: Duration = Duration::from_secs(660);

/// Whether systemd runs, and this very binary came with a unit. Other builds on the host leave the service alone.
pub(crate) fn is_installed() -> bool {
    let program = std::env::current_exe().unwrap_or_default();
    let packaged = ["/usr", "/usr/local"]
        .map(Path::new)
        .iter()
        .any(|prefix| program == prefix.join("bin/muster") && prefix.join("lib/systemd/system").join(UNIT).exists());
    packaged && Path::new("/run/systemd/system").exists()
}

fn output(program: &str, words: &[&str]) -> anyhow::Result<String> {
    let output = Command::new(program).args(words).stdin(Stdio::null()).output();
    let output = output.with_context(|| format!("cannot run {program}"))?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "`{program} {}` failed: {}", words.join(" "), error.trim());
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

pub(super) fn systemctl(verb: &str) -> anyhow::Result<()> {
    output("systemctl", &[verb, UNIT]).map(drop)
}

/// The node's process, if it runs.
pub(super) fn main_pid() -> anyhow::Result<Option<i32>> {
    Ok(output("systemctl", &["show", "--value", "--property=MainPID", UNIT])?.parse().ok().filter(|pid| *pid > 0))
}

/// Whether the binary of a process has been replaced since it started.
pub(super) fn is_outdated(pid: i32) -> bool {
    // Root in a container may not be allowed to look. A needless restart is better than a missed one.
    !std::fs::read_link(format!("/proc/{pid}/exe")).is_ok_and(|program| program.exists())
}

/// The end of the node's log.
pub(super) fn last_lines() -> String {
    let _ = output("journalctl", &["--sync"]);
    output("journalctl", &["--unit", UNIT, "--lines=6", "--output=cat"]).unwrap_or_else(|error| error.to_string())
}

/// The log of the service and of its upgrades, across restarts; none without a service.
pub(crate) fn journal() -> Option<anyhow::Result<String>> {
    let words = ["--unit", UNIT, "--unit=muster-upgrade", "--lines=5000", "--output=short-iso"];
    is_installed().then(|| output("journalctl", &words))
}

/// SIGINT makes the node power its VMs off, which systemd's SIGTERM does not.
pub(super) fn stop_with_vms() -> anyhow::Result<()> {
    let (pid, began) = (main_pid()?, Instant::now());
    if pid.and_then(Pid::from_raw).is_some_and(|pid| kill_process(pid, Signal::INT).is_ok()) {
        while main_pid()? == pid && began.elapsed() < STOP_TIMEOUT {
            std::thread::sleep(super::POLL);
        }
    }
    systemctl("stop")
}
