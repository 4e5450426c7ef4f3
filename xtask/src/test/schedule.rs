//! Decides which test starts next.
//!
//! Tests that measure a time run first, one by one. Then two groups run side by side. Tests with real processes mostly
//! wait, so more of them run than there are cores. Tests of pure code only compute, and no delay changes their result, so
//! they run at the lowest priority and use what the others leave.

use std::collections::VecDeque;

use super::conditions::Condition;
use super::job::SLOTS_MAX;
use crate::tidy::{LAST_PURE, layer_of};

/// A kind of test, in the order in which the kinds start.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Lane {
    /// Measures a time.
    Alone,
    /// Starts clusters. These take longest, so they start early.
    Clusters,
    /// Other tests with I/O or real clocks.
    Io,
    /// Only computes.
    Pure,
}

impl Lane {
    pub fn of(package: &str, conditions: &[Condition]) -> Lane {
        if conditions.contains(&Condition::IdleMachine) {
            Lane::Alone
        } else if package == "testkit" {
            Lane::Clusters
        } else if package == "sim" || layer_of(package).is_some_and(|layer| layer <= LAST_PURE) {
            Lane::Pure
        } else {
            Lane::Io
        }
    }
}

/// The jobs that wait, and the lanes of those that run.
pub struct Schedule<T> {
    waiting: VecDeque<(Lane, T)>,
    /// Indexed by slot.
    running: [Option<Lane>; SLOTS_MAX],
    processes_max: usize,
    pure_max: usize,
}

impl<T> Schedule<T> {
    /// Runs at most `processes_max` jobs with I/O and `pure_max` pure ones at once.
    pub fn new(mut jobs: Vec<(Lane, T)>, processes_max: usize, pure_max: usize) -> Schedule<T> {
        jobs.sort_by_key(|(lane, _)| *lane);
        Schedule {
            waiting: jobs.into(),
            running: [None; SLOTS_MAX],
            processes_max: processes_max.min(SLOTS_MAX / 2),
            pure_max: pure_max.min(SLOTS_MAX / 2),
        }
    }

    /// Changes how many jobs with I/O run at once. Those that run already are left alone.
    pub fn limit_processes(&mut self, processes_max: usize) {
        self.processes_max = processes_max.min(SLOTS_MAX / 2);
    }

    /// How many jobs have not started.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// A job that may start now, with a slot that no running job has.
    pub fn start_next(&mut self) -> Option<(usize, Lane, T)> {
        let count = |lane| self.running.iter().filter(|running| **running == Some(lane)).count();
        if count(Lane::Alone) > 0 {
            return None;
        }
        let has_room_for_processes = count(Lane::Clusters) + count(Lane::Io) < self.processes_max;
        let has_room_for_pure = count(Lane::Pure) < self.pure_max;
        // The jobs that run alone are first in the queue, so nothing else runs yet.
        let position = self.waiting.iter().position(|(lane, _)| match lane {
            Lane::Alone => true,
            Lane::Clusters | Lane::Io => has_room_for_processes,
            Lane::Pure => has_room_for_pure,
        })?;
        let slot = self.running.iter().position(Option::is_none)?;
        let (lane, job) = self.waiting.remove(position)?;
        self.running[slot] = Some(lane);
        Some((slot, lane, job))
    }

    /// The job in `slot` has ended.
    pub fn release(&mut self, slot: usize) {
        self.running[slot] = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start_all(schedule: &mut Schedule<char>) -> Vec<(usize, char)> {
        std::iter::from_fn(|| schedule.start_next()).map(|(slot, _, job)| (slot, job)).collect()
    }

    #[test]
    fn timed_tests_run_alone_and_then_both_groups_fill_up() {
        let lanes = [Lane::Pure, Lane::Pure, Lane::Io, Lane::Clusters, Lane::Clusters, Lane::Alone, Lane::Alone];
        let mut schedule = Schedule::new(lanes.into_iter().zip("pqicdab".chars()).collect(), 2, 1);
        assert_eq!(start_all(&mut schedule), [(0, 'a')]);
        schedule.release(0);
        assert_eq!(start_all(&mut schedule), [(0, 'b')]);
        schedule.release(0);
        assert_eq!(start_all(&mut schedule), [(0, 'c'), (1, 'd'), (2, 'p')]);
        schedule.release(2);
        assert_eq!(start_all(&mut schedule), [(2, 'q')]);
        schedule.release(1);
        assert_eq!(start_all(&mut schedule), [(1, 'i')]);
        assert_eq!(schedule.waiting(), 0);
    }

    #[test]
    fn a_lowered_limit_holds_back_the_next_jobs() {
        let mut schedule = Schedule::new("abcd".chars().map(|job| (Lane::Clusters, job)).collect(), 2, 1);
        assert_eq!(start_all(&mut schedule).len(), 2);
        schedule.limit_processes(1);
        schedule.release(0);
        assert_eq!(start_all(&mut schedule), []);
        schedule.limit_processes(3);
        assert_eq!(start_all(&mut schedule), [(0, 'c'), (2, 'd')]);
    }

    #[test]
    fn a_large_machine_has_a_slot_for_each_running_job() {
        let jobs = [Lane::Clusters, Lane::Pure].repeat(100).into_iter().map(|lane| (lane, 'x')).collect();
        assert_eq!(start_all(&mut Schedule::new(jobs, 256, 128)).len(), SLOTS_MAX);
    }
}
