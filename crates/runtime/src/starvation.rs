//! Keeps raised priorities from starving the other threads of the host.
//!
//! The budget of real time ([`crate::boost`]) does not cover this. With many nodes on one host, each punctual thread is nearly
//! on time and needs little, but together they take every core, and their nice value leaves nothing for Kafka's listener or a
//! shell. If those nodes know of each other, they settle beforehand who has priorities ([`Entitlement`]). For the other cases, an
//! ordinary thread of each process measures how long it waits for a core.

use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// The ordinary thread wakes this often.
const INTERVAL: Duration = Duration::from_secs(1);
/// Ordinary threads would cause such a wait only if about 150 of them were ready to run on each core.
const STARVED_WAIT: Duration = Duration::from_millis(500);
/// The thread cannot report a wait before it is over, so it counts as starved if it has not run for this long.
const OVERDUE: Duration = Duration::from_secs(3);
/// A longer time between two looks of a guard is a pause of the whole process, and does not count.
const GUARD_PAUSE_MAX: Duration = Duration::from_millis(300);
/// The host has room again when waits have been below `SHORT_WAIT` for `CALM`.
const SHORT_WAIT: Duration = Duration::from_millis(10);
const CALM: Duration = Duration::from_secs(5);
/// After this the priorities are tried again, because the load that remains may be that of guests.
const YIELD_MAX: Duration = Duration::from_secs(60);
/// How often in a row a wait has to be that long. A single one can have many causes.
const LONG_WAITS_TO_YIELD: u32 = 2;
/// If so many more follow, the priorities were not the cause.
const LONG_WAITS_IN_VAIN: u32 = 3;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Watching {
        long_waits: u32,
    },
    /// The process does without priorities.
    Yielding {
        lasted: Duration,
        calm: Duration,
        long_waits: u32,
    },
    /// Yielding has not helped, and is not tried for a while.
    Innocent {
        lasted: Duration,
    },
}

impl State {
    const START: State = State::Watching { long_waits: 0 };

    /// `passed` is the time since the wait before.
    fn after_wait(self, waited: Duration, passed: Duration) -> State {
        let count = |long_waits: u32| if waited >= STARVED_WAIT { long_waits + 1 } else { 0 };
        match self {
            State::Watching { long_waits } if count(long_waits) >= LONG_WAITS_TO_YIELD => {
                State::Yielding { lasted: Duration::ZERO, calm: Duration::ZERO, long_waits: 0 }
            }
            State::Watching { long_waits } => State::Watching { long_waits: count(long_waits) },
            State::Yielding { long_waits, .. } if count(long_waits) >= LONG_WAITS_IN_VAIN => {
                State::Innocent { lasted: Duration::ZERO }
            }
            State::Yielding { lasted, .. } | State::Innocent { lasted } if lasted + passed >= YIELD_MAX => State::START,
            State::Yielding { lasted, calm, long_waits } => {
                let calm = if waited < SHORT_WAIT { calm + passed } else { Duration::ZERO };
                let next = State::Yielding { lasted: lasted + passed, calm, long_waits: count(long_waits) };
                if calm < CALM { next } else { State::START }
            }
            State::Innocent { lasted } => State::Innocent { lasted: lasted + passed },
        }
    }

    fn is_yielding(self) -> bool {
        matches!(self, State::Yielding { .. })
    }
}

/// When the punctual threads of this process have raised priorities.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Entitlement {
    #[default]
    UnlessStarving,
    /// The other nodes of the host do without, so this one is not what starves it.
    Always,
    Never,
}

/// Sets the entitlement of this process.
pub fn set_entitlement(entitlement: Entitlement) {
    Starvation::of_this_process().shared.entitlement.store(entitlement as u8, Ordering::Relaxed);
}

/// Says whether the punctual threads of this process have to run like any other. Each guard has its own clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Starvation {
    shared: Arc<Shared>,
    /// The count of the ordinary thread's looks as the guard has seen it last, and for how long it has been that.
    seen: (u64, Duration),
}

/// It has no lock, because the thread that would hold it may be the starved one.
#[derive(Debug, Default)]
struct Shared {
    entitlement: AtomicU8,
    is_yielding: AtomicBool,
    /// The looks of the ordinary thread, or 0 while its waits do not count.
    looks: AtomicU64,
}

impl Starvation {
    /// The first call starts the thread, which inherits the caller's priority. Without that thread, nothing counts as starved.
    pub fn of_this_process() -> Starvation {
        static WATCHED: OnceLock<Starvation> = OnceLock::new();
        let start = || {
            let starvation = Starvation::default();
            let watched = starvation.clone();
            if let Err(error) = std::thread::Builder::new().name("bystander".into()).spawn(move || watched.watch()) {
                tracing::warn!(%error, "cannot watch whether raised priorities starve this host");
            }
            starvation
        };
        WATCHED.get_or_init(start).clone()
    }

    /// `passed` is the time since the last call.
    pub fn is_acute(&mut self, passed: Duration) -> bool {
        let looks = self.shared.looks.load(Ordering::Relaxed);
        let is_unchanged = looks != 0 && looks == self.seen.0;
        self.seen = (looks, if is_unchanged { self.seen.1 + passed.min(GUARD_PAUSE_MAX) } else { Duration::ZERO });
        let is = |entitlement: Entitlement| self.shared.entitlement.load(Ordering::Relaxed) == entitlement as u8;
        let is_starving = self.shared.is_yielding.load(Ordering::Relaxed) || self.seen.1 >= OVERDUE;
        is(Entitlement::Never) || is(Entitlement::UnlessStarving) && is_starving
    }

    #[cfg(test)]
    pub fn set(&self, is_acute: bool) {
        self.shared.is_yielding.store(is_acute, Ordering::Relaxed);
    }

    fn watch(&self) {
        let mut state = State::START;
        let Some(mut total) = waited_for_a_core() else { return };
        for look in 1..=u64::MAX {
            let counts = matches!(state, State::Watching { .. });
            self.shared.looks.store(if counts { look } else { 0 }, Ordering::Relaxed);
            let began = Instant::now();
            std::thread::sleep(INTERVAL);
            let before = total;
            total = waited_for_a_core().unwrap_or(before);
            let waited = total.saturating_sub(before);
            state = state.after_wait(waited, began.elapsed());
            let was_yielding = self.shared.is_yielding.swap(state.is_yielding(), Ordering::Relaxed);
            let matters = self.shared.entitlement.load(Ordering::Relaxed) == Entitlement::UnlessStarving as u8;
            if state.is_yielding() && !was_yielding && matters {
                tracing::warn!(?waited, "this host is overloaded: the node runs without raised priorities for a while");
            }
        }
    }
}

/// Unlike a clock, the kernel's count leaves out the time in which the process was stopped.
fn waited_for_a_core() -> Option<Duration> {
    crate::sys::scheduler_times(rustix::thread::gettid()).map(|times| times.waited)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds without priorities, with one wait in each second.
    fn yielding(waits_ms: impl IntoIterator<Item = u64>) -> usize {
        let states = waits_ms.into_iter().scan(State::START, |state, ms| {
            *state = state.after_wait(Duration::from_millis(ms), INTERVAL);
            Some(*state)
        });
        states.filter(|state| state.is_yielding()).count()
    }

    #[test]
    fn a_host_that_is_merely_busy_changes_nothing() {
        assert_eq!(yielding([250; 100]), 0);
        assert_eq!(yielding([900, 250].repeat(50)), 0);
    }

    #[test]
    fn priorities_return_soon_if_they_were_not_the_cause() {
        assert_eq!(yielding([900; 60]), 3);
    }

    #[test]
    fn priorities_return_when_the_host_has_room_or_after_a_minute() {
        assert_eq!(yielding([900, 900, 50, 50].into_iter().chain([1; 100])), 7);
        assert_eq!(yielding([900, 900].into_iter().chain([50; 100])), 60);
    }

    #[test]
    fn a_wait_that_does_not_end_counts_unless_the_nodes_of_the_host_have_settled_it() {
        let mut starvation = Starvation::default();
        starvation.shared.looks.store(1, Ordering::Relaxed);
        assert!(!starvation.is_acute(Duration::ZERO) && !starvation.is_acute(10 * OVERDUE), "that was a pause");
        assert_eq!((0..30).position(|_| starvation.is_acute(Duration::from_millis(100))), Some(26));
        starvation.shared.entitlement.store(Entitlement::Always as u8, Ordering::Relaxed);
        assert!(!starvation.is_acute(Duration::ZERO));
        starvation.shared.looks.store(2, Ordering::Relaxed);
        starvation.shared.entitlement.store(Entitlement::Never as u8, Ordering::Relaxed);
        assert!(starvation.is_acute(Duration::ZERO));
    }
}
