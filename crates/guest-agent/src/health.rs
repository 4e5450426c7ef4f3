//! The health check.

use std::sync::Arc;
use std::time::{Duration, Instant};

use guest_protocol::{HealthCheck, Process, Window};

use crate::error::Error;
use crate::namespaces::Namespaces;
use crate::spawn::{shell, spawn_unattended};
use crate::{streams, threads};

/// How much of the end of a failed check's output is quoted.
const QUOTE_BYTES_MAX: usize = 160;
/// Between checks in the start period, so that a long interval does not delay the first success.
const STARTING_INTERVAL: Duration = Duration::from_secs(1);

/// Checks until too many checks in a row have failed, and returns what the last one said.
pub fn until_unhealthy(check: &HealthCheck, on_first_success: impl Fn()) -> String {
    let setup = crate::setup::current().map(std::ptr::from_ref);
    let (began, interval) = (Instant::now(), Duration::from_millis(check.interval_ms));
    let (mut succeeded, mut failures) = (false, 0);
    loop {
        let starting = !succeeded && began.elapsed() < Duration::from_millis(check.start_period_ms);
        std::thread::sleep(if starting { interval.min(STARTING_INTERVAL) } else { interval });
        if setup != crate::setup::current().map(std::ptr::from_ref) {
            return "the check belongs to the original of this clone".to_owned();
        }
        if crate::cloning::is_halted() {
            continue;
        }
        match run(check) {
            Ok(()) => {
                failures = 0;
                if !std::mem::replace(&mut succeeded, true) {
                    on_first_success();
                }
            }
            Err(_) if starting => {}
            Err(error) if failures + 1 >= check.retries => return error.to_string(),
            Err(_) => failures += 1,
        }
    }
}

fn run(check: &HealthCheck) -> Result<(), Error> {
    let process = Process { arguments: vec![shell(), "-c".into(), check.command.clone()], ..Process::default() };
    let (child, output) =
        spawn_unattended(&process, Namespaces::of_command()).map_err(|exit| Error::CheckNotStarted(exit.reason))?;
    let (began, timeout, watched) = (Instant::now(), Duration::from_millis(check.timeout_ms), Arc::clone(&child));
    let enforce_timeout = move || {
        watched.wait_at_most(timeout);
        watched.signal_group(libc::SIGKILL);
    };
    threads::start(enforce_timeout).inspect_err(|_| child.signal_group(libc::SIGKILL))?;
    let mut tail = Window::default();
    streams::pump(&output, &child, |bytes| tail.push(bytes, QUOTE_BYTES_MAX));
    let quote = tail.read(tail.end().saturating_sub(QUOTE_BYTES_MAX as u64), QUOTE_BYTES_MAX);
    match (child.wait(), String::from_utf8_lossy(&quote.bytes).trim()) {
        (exit, _) if exit.code == 0 => Ok(()),
        _ if began.elapsed() >= timeout => Err(Error::CheckTimeout { timeout_ms: check.timeout_ms }),
        (exit, "") => Err(Error::CheckFailed(exit.reason)),
        (exit, said) => Err(Error::CheckFailed(format!("{}: {}", exit.reason, said.replace('\n', "; ")))),
    }
}
