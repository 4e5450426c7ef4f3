//! Threads that heartbeats pass through.
//!
//! Such a thread runs as others do, at a low nice value, for as long as it is on time: a thread in real time takes a core from
//! whoever hands it work after each single piece, and does its work in pieces. It gives a sign of life, its *pulse*, at
//! each tick. When that stays away, a guard has it run in real time until it comes again. A nice value alone does not do, since
//! it counts only among the threads of one group (a session, a control group). [`Boost`] limits how much of its
//! host the thread can take that way, and [`Starvation`] how much all such threads of the host take together.
//!
//! ```text
//!   thread:   beat ---- 25 ms ---- beat ---- waits for a core ... runs, beat ----
//!   guard:                       35 ms:    late! real time -------^  on time: fair again
//! ```

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::thread::{Pid, gettid};

use crate::boost::{Boost, Priority};
use crate::starvation::Starvation;
use crate::sys::{Policy, scheduler_times, set_policy};
use crate::thread::spawn_priority_thread;

/// The nice value: they get a core before clients, guests and the disk's threads of their group do.
const NICE: i32 = -15;
/// A thread gives its sign of life so often, or half as often while it is idle ([`crate::Ticker`]).
pub(crate) const PULSE: Duration = Duration::from_millis(25);
/// The guard of a thread that runs in real time looks so often whether it has to.
const LOOK: Duration = Duration::from_millis(5);
/// ... and that of another one when the pulse would be late, but not more often than this.
const LOOK_MIN: Duration = Duration::from_millis(1);
/// ... and that of one whose budget is used up so often.
const LOOK_WHILE_YIELDING: Duration = Duration::from_millis(250);
/// Without the right to real time, a guard only looks whether the host starves.
const LOOK_WITHOUT_REAL_TIME: Duration = Duration::from_secs(1);
/// A pulse is late so long after it was expected: a turn may take some time.
const LATE: Duration = Duration::from_millis(10);
/// The same for a [relaxed](Pulse::set_relaxed) pulse.
const RELAXED_LATE: Duration = Duration::from_millis(60);

/// Where a thread gives its signs of life.
#[derive(Clone, Debug)]
pub struct Pulse {
    began: Instant,
    /// Microseconds from `began` until the next one is late.
    late_at: Arc<AtomicU64>,
    is_relaxed: Arc<AtomicBool>,
}

impl Default for Pulse {
    /// One that nobody looks at yet.
    fn default() -> Self {
        let pulse = Pulse { began: Instant::now(), late_at: Arc::default(), is_relaxed: Arc::default() };
        pulse.beat(PULSE);
        pulse
    }
}

impl Pulse {
    /// A relaxed thread may be later before it gets real time, so its guard wakes less often. That suits a large cluster, in which
    /// a node's idle cost counts for more than the evenness of its heartbeats.
    pub fn set_relaxed(&self, is_relaxed: bool) {
        self.is_relaxed.store(is_relaxed, Ordering::Relaxed);
    }

    pub(crate) fn is_relaxed(&self) -> bool {
        self.is_relaxed.load(Ordering::Relaxed)
    }

    /// What was due is done: the thread is on time, and says so again within `next`.
    pub(crate) fn beat(&self, next: Duration) {
        let late = if self.is_relaxed() { RELAXED_LATE } else { LATE };
        self.late_at.store(self.now() + (next + late).as_micros() as u64, Ordering::Relaxed);
    }

    pub(crate) fn is_late(&self) -> bool {
        self.left().is_zero()
    }

    #[cfg(test)]
    pub(crate) fn expire(&self) {
        self.late_at.store(0, Ordering::Relaxed);
    }

    /// How long it may still stay away.
    fn left(&self) -> Duration {
        Duration::from_micros(self.late_at.load(Ordering::Relaxed).saturating_sub(self.now()))
    }

    fn now(&self) -> u64 {
        self.began.elapsed().as_micros() as u64
    }
}

/// Starts a thread named `name` that must be on time and hands its `Pulse` to a [`crate::Ticker`], and the one that guards it.
/// Without CAP_SYS_NICE (or RLIMIT_RTPRIO) it never runs in real time; that is logged once.
///
/// # Errors
/// If a thread cannot be made.
pub fn spawn_punctual_thread<T: Send + 'static>(
    name: &str,
    body: impl FnOnce(Pulse) -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    spawn_with_pulse(name, Pulse::default(), body)
}

pub(crate) fn spawn_with_pulse<T: Send + 'static>(
    name: &str,
    pulse: Pulse,
    body: impl FnOnce(Pulse) -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    let guarded = Arc::new(Mutex::new(None));
    guard(name, pulse.clone(), Arc::clone(&guarded), Starvation::of_this_process())?;
    spawn_priority_thread(name, NICE, move || {
        let _running = Running::of_this_thread(guarded);
        body(pulse)
    })
}

/// Guards the thread until it ends.
fn guard(name: &str, pulse: Pulse, guarded: Arc<Mutex<Option<Pid>>>, mut starvation: Starvation) -> io::Result<()> {
    let label = name.to_owned();
    // The kernel keeps 15 bytes of a name.
    let guard = std::thread::Builder::new().name(format!("{name}-guard"));
    guard.spawn(move || {
        let has_real_time = set_policy(gettid(), Policy::RealTime)
            .inspect_err(|error| {
                tracing::info!(thread = label, %error, "no real-time priority for a thread that is late: heartbeats \
                     may be delayed on a busy machine (allow it with CAP_SYS_NICE)");
            })
            .is_ok();
        let mut priority = Priority::Preferred;
        let mut begun = false;
        let mut boost = Boost::new();
        let mut looked = Instant::now();
        let mut runnable = None;
        loop {
            std::thread::sleep(match priority {
                _ if !has_real_time => LOOK_WITHOUT_REAL_TIME,
                Priority::Preferred => pulse.left().max(LOOK_MIN),
                Priority::RealTime => LOOK,
                Priority::Ordinary => LOOK_WHILE_YIELDING,
            });
            // Held while its policy is set: until then the thread does not end, and its number belongs to no other.
            let thread = guarded.lock();
            let Some(thread) = *thread else {
                // It has not begun, or it has ended: then this is the last owner.
                if begun || Arc::strong_count(&guarded) == 1 {
                    return;
                }
                continue;
            };
            begun = true;
            let passed = std::mem::replace(&mut looked, Instant::now()).elapsed();
            let is_starved = starvation.is_acute(passed);
            let is_late = has_real_time && !is_starved && pulse.is_late();
            let before = std::mem::replace(&mut runnable, is_late.then(|| runnable_time(thread)).flatten());
            // The last look at a thread that has caught up is not worth reading a file for.
            let spent = runnable
                .zip(before)
                .map_or(if is_late { passed } else { Duration::ZERO }, |(now, before)| now.saturating_sub(before));
            let allowed = boost.look(is_late, passed, spent.min(passed));
            let wanted = if is_starved { Priority::Ordinary } else { allowed };
            if wanted != priority && set_priority(thread, priority, wanted).is_ok() {
                priority = wanted;
            }
        }
    })?;
    Ok(())
}

/// For how long the thread has run or waited for a core, if the kernel says.
fn runnable_time(thread: Pid) -> Option<Duration> {
    scheduler_times(thread).map(|times| times.ran + times.waited)
}

fn set_priority(thread: Pid, from: Priority, to: Priority) -> io::Result<()> {
    if [from, to].contains(&Priority::RealTime) {
        set_policy(thread, if to == Priority::RealTime { Policy::RealTime } else { Policy::Fair })?;
    }
    if [from, to].contains(&Priority::Ordinary) {
        // On Linux this concerns the one thread. The right to real time need not include that to a low nice value.
        let _ = rustix::process::setpriority_process(Some(thread), if to == Priority::Ordinary { 0 } else { NICE });
    }
    Ok(())
}

/// For as long as it is there, the thread that made it can be guarded.
struct Running(Arc<Mutex<Option<Pid>>>);

impl Running {
    fn of_this_thread(guarded: Arc<Mutex<Option<Pid>>>) -> Running {
        *guarded.lock() = Some(gettid());
        Running(guarded)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        *self.0.lock() = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys::policy;

    /// Longer than anything here takes.
    const PATIENCE: Duration = Duration::from_secs(60);

    #[test]
    #[ignore = "needs real-time priority"]
    fn a_thread_that_is_late_runs_in_real_time_until_it_is_on_time_again() {
        let thread = spawn_punctual_thread("late", |pulse| {
            let began = Instant::now();
            let becomes = |wanted: Policy, beat: &dyn Fn()| {
                while policy(gettid()) != wanted {
                    beat();
                    assert!(began.elapsed() < PATIENCE, "it does not become {wanted:?}");
                }
            };
            becomes(Policy::RealTime, &|| ());
            let started = std::thread::spawn(|| policy(gettid())).join().expect("no panic");
            assert_eq!(started, Policy::Fair, "what it starts is no matter of life");
            becomes(Policy::Fair, &|| pulse.beat(PULSE));
        });
        thread.expect("it starts").join().expect("no panic");
        assert_eq!(policy(gettid()), Policy::Fair);
    }

    #[test]
    #[ignore = "needs real-time priority"]
    fn a_thread_that_stays_late_loses_its_priorities() {
        let thread = spawn_punctual_thread("hopeless", |_| {
            let began = Instant::now();
            while policy(gettid()) != Policy::Fair || rustix::process::getpriority_process(None) != Ok(0) {
                assert!(began.elapsed() < PATIENCE, "it keeps them");
            }
        });
        thread.expect("it starts").join().expect("no panic");
    }

    #[test]
    #[ignore = "needs real-time priority"]
    fn a_thread_that_is_on_time_does_without_its_nice_value_while_the_host_starves() {
        let pulse = Pulse::default();
        let guarded = Arc::new(Mutex::new(None));
        let starvation = Starvation::default();
        guard("modest", pulse.clone(), Arc::clone(&guarded), starvation.clone()).expect("it starts");
        let thread = spawn_priority_thread("modest", NICE, move || {
            let _running = Running::of_this_thread(guarded);
            let began = Instant::now();
            for (is_acute, nice) in [(true, 0), (false, NICE)] {
                starvation.set(is_acute);
                while rustix::process::getpriority_process(None) != Ok(nice) {
                    pulse.beat(PULSE);
                    assert!(began.elapsed() < PATIENCE, "its nice value does not become {nice}");
                }
            }
        });
        thread.expect("it starts").join().expect("no panic");
    }

    #[test]
    fn a_guard_ends_with_its_thread() {
        let guarded = Arc::new(Mutex::new(None));
        guard("short", Pulse::default(), Arc::clone(&guarded), Starvation::default()).expect("it starts");
        let ends = Arc::downgrade(&guarded);
        drop(Running::of_this_thread(guarded));
        let began = Instant::now();
        while ends.upgrade().is_some() {
            assert!(began.elapsed() < PATIENCE, "the guard goes on");
            std::thread::yield_now();
        }
    }
}
