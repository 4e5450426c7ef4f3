//! The VM's program. Its status and output are kept for the host, which powers the guest off once it has the exit code.

use std::sync::Arc;
use std::time::Duration;

use base::ErrorCode;
use guest_protocol::limits::{LOG_CHUNK_BYTES_MAX, WAIT_MS_MAX, WINDOW_BYTES_MAX};
use guest_protocol::{Answer, Exit, HealthCheck, Process, Refusal, Setup, Status, Window};

use crate::children::Child;
use crate::error::Error;
use crate::namespaces::Namespaces;
use crate::spawn::{setup_failed, spawn_unattended};
use crate::threads::{self, Monitor};
use crate::{health, power, setup, streams, volumes};

/// How long output waits for a host that takes none. A service must not stall because the daemon is down.
const HOST_AWAY_AFTER: Duration = Duration::from_secs(1);

static PROGRAM: Monitor<Program> = Monitor::new(Program {
    status: Status { ready: false, healthy: false, unhealthy: None, exit: None, failing: None },
    child: None,
    log: Window::starting_at(0),
    logging: false,
    host_away: false,
});

struct Program {
    status: Status,
    child: Option<Arc<Child>>,
    log: Window,
    /// More may be added to the log.
    logging: bool,
    host_away: bool,
}

/// Starts it, unless there is none or a client will.
pub fn start(setup: &Setup) -> Result<(), Exit> {
    if setup.attached || setup.program.arguments.is_empty() {
        PROGRAM.update(|program| program.status.ready = true);
        return if setup.attached { Ok(()) } else { check_health().map_err(setup_failed) };
    }
    let (child, output) = spawn_unattended(&setup.program, Namespaces::of_program())?;
    supervise(&child).map_err(setup_failed)?;
    PROGRAM.update(|program| (program.status.ready, program.logging) = (true, true));
    let follow = move || {
        streams::pump(&output, &child, log);
        if is(&child) {
            PROGRAM.update(|program| program.logging = false);
        }
        let Exit { code, reason } = child.wait();
        if !is(&child) {
            return;
        }
        let reason = format!("the program {reason}");
        // Syncing can take minutes, during which the VM must not pass for a working one.
        if code != 0 && !power::is_shutting_down() {
            PROGRAM.update(|program| program.status.failing = Some(reason.clone()));
        }
        // The exit code promises that the program's files are durable, on a kept root too.
        rustix::fs::sync();
        finish(volumes::sync_all().map_or_else(setup_failed, |()| Exit { code, reason }));
    };
    threads::start(follow).map_err(setup_failed)
}

/// The program, if a client has yet to start it.
pub fn awaiting_client() -> Option<&'static Process> {
    setup::current().filter(|setup| setup.attached && PROGRAM.lock().child.is_none()).map(|setup| &setup.program)
}

/// Lets the program of a clone's original run on as an ordinary process.
pub fn disown() {
    PROGRAM.update(|program| {
        program.child = None;
        program.logging = false;
        program.status = Status::default();
    });
}

/// A clone is judged by its own check.
pub fn forget_health() {
    PROGRAM.update(|program| {
        program.status.healthy = false;
        program.status.unhealthy = None;
    });
}

/// Makes `child` the program.
pub fn supervise(child: &Arc<Child>) -> Result<(), Error> {
    PROGRAM.lock().child = Some(Arc::clone(child));
    check_health()
}

pub fn is(child: &Arc<Child>) -> bool {
    PROGRAM.lock().child.as_ref().is_some_and(|own| Arc::ptr_eq(own, child))
}

pub fn check_health() -> Result<(), Error> {
    let Some(check) = setup::current().and_then(|setup| setup.health.as_ref()) else { return Ok(()) };
    if check.only_reports.is_some() {
        return threads::start(|| report_health(check));
    }
    threads::start(move || {
        let detail = health::until_unhealthy(check, || PROGRAM.update(|program| program.status.healthy = true));
        if is_replaced(check) || power::is_shutting_down() || has_ended() {
            return;
        }
        PROGRAM.update(|program| program.status.unhealthy = Some(detail.clone()));
        stop(stop_grace());
        if PROGRAM.lock().child.is_none() {
            finish(Exit { code: 1, reason: detail });
        }
    })
}

/// Whether the check belongs to the original of this clone.
fn is_replaced(check: &HealthCheck) -> bool {
    setup::current().and_then(|setup| setup.health.as_ref()).is_none_or(|current| !std::ptr::eq(current, check))
}

/// Follows the program's health without acting on it, as Docker does.
fn report_health(own: &HealthCheck) {
    let mut check = own.clone();
    let recover = || {
        PROGRAM.update(|program| {
            program.status.healthy = true;
            program.status.unhealthy = None;
        })
    };
    loop {
        let detail = health::until_unhealthy(&check, recover);
        if is_replaced(own) || power::is_shutting_down() || has_ended() {
            return;
        }
        PROGRAM.update(|program| program.status.unhealthy = Some(detail));
        check.start_period_ms = 0;
    }
}

/// The program's process, while it is the first one of a PID namespace.
pub fn namespace_leader() -> Option<i32> {
    setup::current()?.pid_1?;
    PROGRAM.lock().child.as_ref()?.running_pid()
}

/// Whether the program has ended, even if its files are still being written out.
fn has_ended() -> bool {
    let program = PROGRAM.lock();
    program.status.exit.is_some()
        || program.child.as_ref().is_some_and(|child| child.wait_at_most(Duration::ZERO).is_some())
}

/// Records the end, unless a shutdown has caused it.
pub fn finish(exit: Exit) {
    if power::is_shutting_down() {
        return;
    }
    let is_enforced = setup::current().and_then(|setup| setup.health.as_ref()?.only_reports).is_none();
    PROGRAM.update(|program| {
        program.status.failing = None;
        program.status.exit = Some(match program.status.unhealthy.as_ref().filter(|_| is_enforced) {
            // A failure, however gracefully it ended.
            Some(detail) => Exit { code: exit.code.max(1), reason: format!("unhealthy: {detail}") },
            None => exit,
        });
    });
}

pub fn stop_grace() -> Duration {
    Duration::from_millis(setup::current().map_or(0, |setup| setup.stop_grace_ms))
}

/// Only the program gets its stop signal: how its children end is up to it.
pub fn ask_to_stop() {
    if let (Some(child), Some(setup)) = (&PROGRAM.lock().child, setup::current()) {
        child.signal(setup.stop_signal);
    }
}

pub fn stop(grace: Duration) {
    let Some(child) = PROGRAM.lock().child.clone() else { return };
    ask_to_stop();
    if child.wait_at_most(grace).is_none() {
        say!("the program is killed: it did not stop within {} ms", grace.as_millis());
        child.signal_group(libc::SIGKILL);
    }
}

fn log(bytes: &[u8]) {
    let fits = |program: &Program| program.log.kept() + bytes.len() <= WINDOW_BYTES_MAX;
    loop {
        let taken = PROGRAM.lock().log.start();
        let mut program = PROGRAM.wait_at_most(HOST_AWAY_AFTER, |program| program.host_away || fits(program));
        if program.host_away || fits(&program) {
            break;
        }
        program.host_away = program.log.start() == taken;
    }
    PROGRAM.update(|program| program.log.push(bytes, WINDOW_BYTES_MAX));
}

/// Gives the host time to fetch the last output.
pub fn flush_log(limit: Duration) {
    drop(PROGRAM.wait_at_most(limit, |program| !program.logging && program.log.kept() == 0));
}

pub fn watch(seen: &Status, log_offset: u64) -> Result<Answer, Refusal> {
    setup::current().ok_or_else(|| Refusal::new(ErrorCode::NotFound, "the guest is not set up"))?;
    // A clone must not pass for ready with the status of its original.
    if crate::cloning::is_halted() && PROGRAM.lock().status.exit.is_none() {
        return Err(Refusal::new(ErrorCode::Busy, "the guest is halted"));
    }
    PROGRAM.update(|program| {
        program.log.discard_before(log_offset);
        program.host_away = false;
    });
    let has_news = |program: &Program| program.status != *seen || program.log.kept() > 0;
    let program = PROGRAM.wait_at_most(Duration::from_millis(WAIT_MS_MAX), has_news);
    let (mut status, log) = (program.status.clone(), program.log.read(log_offset, LOG_CHUNK_BYTES_MAX));
    // The end comes after all output.
    status.exit.take_if(|_| log.end() < program.log.end());
    Ok(Answer::Status { status, log })
}
