//! How much priority a punctual thread may take from its host.
//!
//! Real time is for catching up. A thread that stays late although it has it competes with others of its kind, or has more
//! work than a core can do. It would only starve the host, including the threads that it waits for. So it has a budget, and
//! runs like any other thread for a while when that is used up.

use std::time::Duration;

/// The most that a thread can save up.
const BUDGET: Duration = Duration::from_millis(1_000);
/// It earns this part of the time in which it is on time.
const EARNED_PART: u32 = 4;
/// For so long it has no priority when the budget is used up. That doubles each time, until the budget is full again.
const YIELD_MIN: Duration = Duration::from_secs(2);
const YIELD_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Priority {
    /// A low nice value.
    Preferred,
    RealTime,
    /// That of any other thread.
    Ordinary,
}

/// The priority of one thread.
#[derive(Debug)]
pub(crate) struct Boost {
    priority: Priority,
    budget: Duration,
    yield_left: Duration,
    next_yield: Duration,
}

impl Boost {
    pub fn new() -> Boost {
        Boost { priority: Priority::Preferred, budget: BUDGET, yield_left: Duration::ZERO, next_yield: YIELD_MIN }
    }

    /// The priority from now on. `passed` is the time since the last call, and `runnable` the part of it in which the thread ran
    /// or waited for a core. The rest takes nothing from the host.
    pub fn look(&mut self, is_late: bool, passed: Duration, runnable: Duration) -> Priority {
        match self.priority {
            Priority::RealTime => self.budget = self.budget.saturating_sub(runnable),
            Priority::Preferred => self.budget = (self.budget + passed / EARNED_PART).min(BUDGET),
            Priority::Ordinary => self.yield_left = self.yield_left.saturating_sub(passed),
        }
        if self.budget == BUDGET {
            self.next_yield = YIELD_MIN;
        }
        if self.budget.is_zero() {
            (self.budget, self.yield_left) = (BUDGET / 4, self.next_yield);
            self.next_yield = (2 * self.next_yield).min(YIELD_MAX);
        }
        self.priority = match is_late {
            _ if !self.yield_left.is_zero() => Priority::Ordinary,
            true => Priority::RealTime,
            false => Priority::Preferred,
        };
        self.priority
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(5);

    /// The milliseconds in real time, and without priority, of a thread that is late in those for which `is_late` holds.
    fn run(boost: &mut Boost, seconds: u64, is_late: impl Fn(u64) -> bool) -> (usize, usize) {
        let priorities: Vec<_> = (0..seconds * 200).map(|step| boost.look(is_late(5 * step), STEP, STEP)).collect();
        let time = |wanted| 5 * priorities.iter().filter(|priority| **priority == wanted).count();
        (time(Priority::RealTime), time(Priority::Ordinary))
    }

    #[test]
    fn a_thread_that_catches_up_always_gets_real_time() {
        assert_eq!(run(&mut Boost::new(), 60, |ms| ms % 200 < 30), (9_000, 0));
        assert_eq!(run(&mut Boost::new(), 60, |ms| ms % 10_000 < 800), (4_800, 0));
    }

    #[test]
    fn a_thread_that_is_blocked_keeps_its_budget() {
        let mut boost = Boost::new();
        assert!((0..10_000).all(|_| boost.look(true, STEP, Duration::ZERO) == Priority::RealTime));
    }

    #[test]
    fn a_thread_that_stays_late_takes_less_and_less_and_is_forgiven_later() {
        let mut boost = Boost::new();
        assert!(run(&mut boost, 60, |_| true).0 <= 2_000);
        assert!(run(&mut boost, 600, |_| true).0 <= 3_000);
        run(&mut boost, 70, |_| false);
        assert_eq!(run(&mut boost, 10, |ms| ms < 1_500).1, 2_000);
    }
}
