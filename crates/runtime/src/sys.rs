//! Calls that neither the standard library nor rustix offers. Besides this, only [`crate::Ring`] is unsafe.
#![allow(unsafe_code)]

use std::io;
use std::time::Duration;

use rustix::thread::Pid;

/// How the scheduler chooses a thread, sched(7).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    /// Fairly among all others, by its nice value: `SCHED_OTHER`.
    Fair,
    /// Before all that are fair, at the lowest real-time priority, in turns with others that have it: `SCHED_RR`.
    RealTime,
}

/// Has a thread chosen so from now on. What it starts, threads and processes, is chosen fairly (`SCHED_RESET_ON_FORK`).
///
/// # Errors
/// If the system does not grant it: it takes CAP_SYS_NICE or RLIMIT_RTPRIO, and the kernel's groups may forbid it.
pub fn set_policy(thread: Pid, policy: Policy) -> io::Result<()> {
    let (policy, priority) = match policy {
        Policy::Fair => (libc::SCHED_OTHER, 0),
        Policy::RealTime => (libc::SCHED_RR, 1),
    };
    // SAFETY: `sched_param` is plain integers, for which zero is valid.
    let mut param: libc::sched_param = unsafe { std::mem::zeroed() };
    param.sched_priority = priority;
    let id = thread.as_raw_nonzero().get();
    // SAFETY: the call reads `param`, which outlives it, and takes any number for a thread: one that is gone is an error.
    match unsafe { libc::sched_setscheduler(id, policy | libc::SCHED_RESET_ON_FORK, &raw const param) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Whether threads of this process may be scheduled in real time. A short-lived thread tries it.
#[must_use]
pub fn may_run_in_real_time() -> bool {
    let attempt = std::thread::Builder::new().spawn(|| set_policy(rustix::thread::gettid(), Policy::RealTime).is_ok());
    attempt.is_ok_and(|thread| thread.join().unwrap_or(false))
}

/// The kernel counts how long each thread has run, and how long it has waited for a core.
pub struct SchedulerTimes {
    pub ran: Duration,
    /// It was ready to run, but had no core.
    pub waited: Duration,
}

/// The times of a thread of this process, if the kernel counts them.
pub fn scheduler_times(thread: Pid) -> Option<SchedulerTimes> {
    let text = std::fs::read_to_string(format!("/proc/self/task/{}/schedstat", thread.as_raw_nonzero())).ok()?;
    let mut times = text.split_whitespace().map(|nanos| nanos.parse().ok().map(Duration::from_nanos));
    Some(SchedulerTimes { ran: times.next()??, waited: times.next()?? })
}

/// Whether a time service keeps the clock, by the rule of `timedatectl`: the kernel's bound on its error is below 16 s.
///
/// # Errors
/// If the system does not tell, as some containers do not.
pub fn clock_is_synchronized() -> io::Result<bool> {
    // SAFETY: `timex` is plain integers, for which zero is valid.
    let mut state: libc::timex = unsafe { std::mem::zeroed() };
    // SAFETY: with `modes` zero, the call changes nothing and only fills in `state`, which outlives it.
    match unsafe { libc::adjtimex(&raw mut state) } {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(state.maxerror < 16_000_000),
    }
}

/// Asks for huge pages behind a part of the memory. Where the system has none, it keeps small pages. All pages are given back, so
/// that the part gets new ones when it is next touched, and the rest takes none.
pub fn use_huge_pages(memory: &mut [u8], part: std::ops::Range<usize>) {
    advise(&mut memory[part], libc::MADV_HUGEPAGE);
    advise(memory, libc::MADV_DONTNEED);
}

fn advise(memory: &mut [u8], advice: libc::c_int) {
    const PAGE_BYTES_MAX: usize = 64 << 10;
    let Some(pages) = memory.get_mut(memory.as_ptr().addr().wrapping_neg() % PAGE_BYTES_MAX..) else { return };
    // SAFETY: the range is borrowed exclusively and consists of whole pages. At most, its bytes become zeros.
    unsafe { libc::madvise(pages.as_mut_ptr().cast(), pages.len() - pages.len() % PAGE_BYTES_MAX, advice) };
}

/// How the scheduler chooses a thread.
#[cfg(test)]
pub fn policy(thread: Pid) -> Policy {
    // SAFETY: no memory is involved.
    match unsafe { libc::sched_getscheduler(thread.as_raw_nonzero().get()) } & !libc::SCHED_RESET_ON_FORK {
        libc::SCHED_OTHER => Policy::Fair,
        libc::SCHED_RR => Policy::RealTime,
        other => panic!("policy {other}"),
    }
}
