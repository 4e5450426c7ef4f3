//! Keeps a guest from running without a lease.
//!
//! The hypervisor is paused by SIGSTOP, because its own command for that waits for the disk. If the shim itself does not
//! run at the deadline, a timer of the kernel kills it [`KILL_MARGIN`] later, and the hypervisor dies with it.

use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use rustix::time::{
    ClockId, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, clock_gettime, timerfd_create,
    timerfd_settime,
};
use tokio::io::unix::AsyncFd;

use super::network::NetworkThread;
use super::protocol::{Lease, Status, VERSION};
use crate::sys::{self, KillTimer};

/// Half of the four seconds between a lease's deadline and the earliest start on another node.
const KILL_MARGIN: Duration = Duration::from_secs(2);
/// A paused hypervisor is stopped again this often, in case somebody sent it SIGCONT.
const STOP_EVERY: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum State {
    /// There has been no valid lease yet. The machine is still halted, as it was started.
    Waiting,
    Running,
    Paused,
}

pub(super) struct Fence {
    /// Our child. Its id is not reused before we have waited for it.
    hypervisor: Pid,
    network: NetworkThread,
    /// On CLOCK_BOOTTIME. None if the lease is unlimited.
    deadline: Option<Duration>,
    state: State,
    timer: AsyncFd<OwnedFd>,
    kill_timer: KillTimer,
}

impl Fence {
    pub(super) fn new(hypervisor: Pid, network: NetworkThread) -> io::Result<Fence> {
        let timer = timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
        let (timer, kill_timer) = (sys::watch(timer)?, KillTimer::new()?);
        Ok(Fence { hypervisor, network, deadline: Some(Duration::ZERO), state: State::Waiting, timer, kill_timer })
    }

    pub(super) fn state(&self) -> State {
        self.state
    }

    pub(super) fn status(&self) -> Status {
        let deadline_ns = self.deadline.map(|deadline| deadline.as_nanos() as u64);
        Status { version: VERSION, paused: self.state != State::Running, deadline_ns }
    }

    pub(super) fn renew(&mut self, lease: Lease) -> io::Result<()> {
        self.deadline = renewed(self.deadline, lease);
        self.enforce()
    }

    /// Waits until [`enforce`](Self::enforce) is due. Dropping the future loses nothing.
    pub(super) async fn due(&self) -> io::Result<()> {
        self.timer.readable().await?.clear_ready();
        Ok(())
    }

    /// Pauses or continues the guest, as its lease says now. After an error the shim must exit.
    pub(super) fn enforce(&mut self) -> io::Result<()> {
        // Read first, so that a delay between the two readings makes the kill earlier and never later.
        let monotonic = read_clock(ClockId::Monotonic);
        let now = read_clock(ClockId::Boottime);
        let next = next_state(self.state, self.deadline, now);
        match next {
            State::Waiting => {}
            State::Running => {
                self.kill_timer.set(self.deadline.map(|deadline| monotonic + (deadline - now) + KILL_MARGIN))?;
                self.wake_at(self.deadline)?;
                if self.state != State::Running {
                    kill_process(self.hypervisor, Signal::CONT)?;
                    self.network.set_paused(false);
                }
            }
            State::Paused => {
                self.network.set_paused(true);
                stop(self.hypervisor)?;
                self.kill_timer.set(None)?;
                self.wake_at(Some(now + STOP_EVERY))?;
            }
        }
        self.state = next;
        Ok(())
    }

    /// The hypervisor has ended, so there is no guest left to fence. Returns once its network is no relay any more.
    pub(super) async fn outlive_hypervisor(self) -> io::Result<()> {
        self.kill_timer.set(None)?;
        self.network.finish_relay().await
    }

    fn wake_at(&self, time: Option<Duration>) -> io::Result<()> {
        let it_value = Timespec::try_from(time.unwrap_or_default()).map_err(io::Error::other)?;
        let once = Itimerspec { it_interval: Timespec::default(), it_value };
        timerfd_settime(self.timer.get_ref(), TimerfdTimerFlags::ABSTIME, &once)?;
        Ok(())
    }
}

/// A deadline never moves back: a restarted daemon does not know what its predecessor was granted.
fn renewed(deadline: Option<Duration>, lease: Lease) -> Option<Duration> {
    match lease {
        Lease::Unlimited => None,
        Lease::Until { boottime_ns } => Some(Duration::from_nanos(boottime_ns).max(deadline.unwrap_or_default())),
    }
}

fn next_state(state: State, deadline: Option<Duration>, now: Duration) -> State {
    match state {
        _ if deadline.is_none_or(|deadline| now < deadline) => State::Running,
        State::Waiting => State::Waiting,
        State::Running | State::Paused => State::Paused,
    }
}

/// A signal for a process is handed to one thread. If that one waits for a disk, the others run on, so each gets its own.
fn stop(process: Pid) -> io::Result<()> {
    kill_process(process, Signal::STOP)?;
    let threads = std::fs::read_dir(format!("/proc/{}/task", process.as_raw_nonzero())).into_iter().flatten().flatten();
    for thread in threads.filter_map(|entry| entry.file_name().to_str()?.parse().ok()) {
        sys::stop_thread(process, thread);
    }
    Ok(())
}

fn read_clock(clock: ClockId) -> Duration {
    clock_gettime(clock).try_into().expect("clocks that count from the boot are not negative")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_guest_runs_only_under_a_valid_lease() {
        let until = |boottime_ns| Some(Lease::Until { boottime_ns });
        let story = [
            (1, None, State::Waiting),
            (5, until(5), State::Waiting),
            (6, until(10), State::Running),
            (9, until(7), State::Running),
            (10, None, State::Paused),
            (15, until(14), State::Paused),
            (16, until(20), State::Running),
            (17, Some(Lease::Unlimited), State::Running),
            (99, None, State::Running),
            (99, until(98), State::Paused),
        ];
        let (mut state, mut deadline) = (State::Waiting, Some(Duration::ZERO));
        for (now, lease, expected) in story {
            deadline = lease.map_or(deadline, |lease| renewed(deadline, lease));
            state = next_state(state, deadline, Duration::from_nanos(now));
            assert_eq!(state, expected, "at {now} with {lease:?}");
        }
    }
}
