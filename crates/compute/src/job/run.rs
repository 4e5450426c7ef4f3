//! A run, and how its outcome follows from its attempts. This runs inside apply, so its texts are replicated state.

use base::{Millis, NodeId, VmId, Wall};
use imbl::OrdMap;
use minicbor::{Decode, Encode};

use crate::limits::{JOB_ATTEMPTS_KEPT, JOB_LOSSES_MAX, JOB_RETRY_PAUSE_MAX};
use crate::{GUEST_SHUTDOWN, VmDesired, VmPhase, VmRecord};

const REASON_BYTES_MAX: usize = 300;

/// The exit codes of runs whose programs gave none. They are those of `timeout` and of shells.
pub mod exit_code {
    pub const TIMED_OUT: i32 = 124;
    pub const NONE: i32 = 125;
    pub const CANCELLED: i32 = 130;
}

/// The cause of a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub enum Trigger {
    #[default]
    #[n(0)]
    Manual,
    #[n(1)]
    Tick(#[n(0)] Wall),
    #[n(2)]
    Records {
        #[n(0)]
        partition: u32,
        #[n(1)]
        offset: i64,
        #[n(2)]
        count: u32,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode, strum::Display)]
#[cbor(index_only)]
#[strum(serialize_all = "lowercase")]
pub enum Ending {
    #[n(0)]
    Succeeded,
    #[n(1)]
    Failed,
    #[n(2)]
    Cancelled,
    /// Only of runs: the tick came while an earlier run was open.
    #[n(3)]
    Skipped,
    /// Only of attempts: the VM ended, or was taken from its node, before its program did.
    #[n(4)]
    Lost,
}

/// The end of a run or an attempt.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Outcome {
    #[n(0)]
    pub ending: Ending,
    #[n(1)]
    pub code: i32,
    #[n(2)]
    pub reason: String,
    #[n(3)]
    pub at: Wall,
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Attempt {
    #[n(0)]
    pub vm: VmId,
    #[n(1)]
    pub index: u32,
    #[n(2)]
    pub number: u32,
    #[n(3)]
    pub node: NodeId,
    #[n(4)]
    pub started: Wall,
    /// Its VM was deleted, or taken from its node.
    #[n(5)]
    pub evicted: bool,
    #[n(6)]
    pub timed_out: bool,
    #[n(7)]
    pub outcome: Option<Outcome>,
}

/// An index of a run that is under way.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Task {
    #[n(0)]
    pub attempt: Option<Attempt>,
    #[n(1)]
    pub failures: u32,
    #[n(2)]
    pub losses: u32,
    /// The pause before its next attempt has not passed.
    #[n(3)]
    pub pausing: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Run {
    #[n(0)]
    pub number: u64,
    #[n(1)]
    pub trigger: Trigger,
    /// Variables in addition to the job's.
    #[n(2)]
    pub env: Vec<String>,
    #[n(3)]
    pub count: u32,
    #[n(4)]
    pub parallel: u32,
    #[n(5)]
    pub created: Wall,
    #[n(6)]
    pub started: Option<Wall>,
    /// The first index that has had no attempt.
    #[n(7)]
    pub next_index: u32,
    #[cbor(n(8), with = "wire::ord_map")]
    pub tasks: OrdMap<u32, Task>,
    /// Attempts that have ended.
    #[cbor(n(9), with = "wire::ord_map")]
    pub history: OrdMap<VmId, Attempt>,
    #[n(10)]
    pub succeeded: u32,
    #[n(11)]
    pub failed: u32,
    /// The end of the first task that used up its retries.
    #[n(12)]
    pub first_failure: Option<Outcome>,
    #[n(13)]
    pub cancelling: bool,
    #[n(14)]
    pub outcome: Option<Outcome>,
}

impl Outcome {
    #[must_use]
    pub fn new(ending: Ending, code: i32, reason: &str, at: Wall) -> Outcome {
        Outcome { ending, code, reason: reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].to_owned(), at }
    }

    #[must_use]
    pub fn of_exit(code: i32, reason: &str, at: Wall) -> Outcome {
        match code {
            0 => Outcome::new(Ending::Succeeded, 0, "", at),
            _ => Outcome::new(Ending::Failed, code, reason, at),
        }
    }
}

impl Task {
    #[must_use]
    pub fn ended_attempts(&self) -> u32 {
        self.failures + self.losses
    }

    #[must_use]
    pub fn pause(&self) -> Millis {
        Millis(1_000 << self.ended_attempts().saturating_sub(1).min(16)).min(JOB_RETRY_PAUSE_MAX)
    }
}

impl Run {
    /// The time for which it runs.
    #[must_use]
    pub fn due(&self) -> Wall {
        match self.trigger {
            Trigger::Tick(at) => at,
            Trigger::Manual | Trigger::Records { .. } => self.created,
        }
    }

    #[must_use]
    pub fn is_for_records(&self) -> bool {
        matches!(self.trigger, Trigger::Records { .. })
    }

    pub fn running(&self) -> impl Iterator<Item = &Attempt> {
        self.tasks.values().filter_map(|task| task.attempt.as_ref())
    }

    /// The indexes that can have an attempt now.
    pub fn startable(&self) -> impl Iterator<Item = u32> {
        let retried = self.tasks.iter().filter(|(_, task)| task.attempt.is_none() && !task.pausing);
        let room = (self.parallel as usize).saturating_sub(self.tasks.len());
        retried.map(|(index, _)| *index).chain((self.next_index..self.count).take(room)).filter(|_| !self.cancelling)
    }

    pub fn begin_attempt(&mut self, index: u32, vm: VmId, node: NodeId, now: Wall) {
        self.started.get_or_insert(now);
        self.next_index = self.next_index.max(index + 1);
        let task = self.tasks.entry(index).or_default();
        assert!(task.attempt.is_none(), "a task has one attempt at a time");
        let number = task.ended_attempts() + 1;
        task.attempt =
            Some(Attempt { vm, index, number, node, started: now, evicted: false, timed_out: false, outcome: None });
    }

    /// The outcome of an attempt, once its VM is sure not to run any more. `vm` is `None` if it is gone.
    #[must_use]
    pub fn judge(&self, attempt: &Attempt, vm: Option<&VmRecord>, now: Wall) -> Option<Outcome> {
        let has_ended = |vm: &VmRecord| match vm.phase {
            VmPhase::Stopped | VmPhase::Failed => true,
            // A start that has failed is being tried on another node.
            VmPhase::Pending => vm.failed_starts().is_empty() && vm.desired == VmDesired::Running,
            _ => false,
        };
        if !vm.is_none_or(has_ended) {
            return None;
        }
        let without_code = |ending, reason| Outcome::new(ending, exit_code::NONE, reason, now);
        Some(match vm.map(|vm| (vm, vm.exit())) {
            _ if self.cancelling => Outcome::new(Ending::Cancelled, exit_code::CANCELLED, "", now),
            _ if attempt.timed_out => {
                Outcome::new(Ending::Failed, exit_code::TIMED_OUT, "it ran for longer than its timeout", now)
            }
            None => without_code(Ending::Failed, "its VM was deleted"),
            // A program that was told to stop has not done its work, even if it exits with 0.
            Some((vm, _)) if vm.phase == VmPhase::Pending => without_code(Ending::Lost, &vm.reason),
            Some((vm, None)) => without_code(Ending::Failed, &vm.reason),
            Some((_, Some(exit))) => match exit.code {
                Some(0) if self.is_for_records() => without_code(Ending::Failed, "its guest ended without results"),
                Some(code) => Outcome::of_exit(code, &exit.reason, now),
                None if exit.reason == GUEST_SHUTDOWN => without_code(Ending::Failed, "its guest powered itself off"),
                None => without_code(Ending::Lost, &exit.reason),
            },
        })
    }

    /// Records the end of a task's attempt. Returns whether another one follows.
    pub fn end_attempt(&mut self, index: u32, outcome: &Outcome, spec: &super::JobSpec) -> bool {
        let mut task = self.tasks.remove(&index).expect("the attempt is under way");
        let attempt = task.attempt.take().expect("the attempt is under way");
        self.remember(Attempt { outcome: Some(outcome.clone()), ..attempt });
        let fails_over = spec.vm.options.as_ref().is_some_and(|options| options.policy.failover);
        match outcome.ending {
            Ending::Succeeded => {
                self.succeeded += 1;
                return false;
            }
            Ending::Cancelled | Ending::Skipped => return false,
            Ending::Lost if fails_over && task.losses < JOB_LOSSES_MAX => task.losses += 1,
            Ending::Lost | Ending::Failed => task.failures += 1,
        }
        if task.failures <= spec.retries {
            self.tasks.insert(index, Task { pausing: true, ..task });
            return true;
        }
        self.failed += 1;
        let place = if self.count > 1 { format!("index {index}: ") } else { String::new() };
        self.first_failure.get_or_insert(Outcome::new(
            Ending::Failed,
            outcome.code,
            &(place + &outcome.reason),
            outcome.at,
        ));
        false
    }

    /// Adds to the history. Once that is full, successes are forgotten first.
    fn remember(&mut self, attempt: Attempt) {
        if self.history.len() >= JOB_ATTEMPTS_KEPT {
            let is_failure = |attempt: &&Attempt| attempt.outcome.as_ref().is_some_and(|outcome| outcome.code != 0);
            if let Some(vm) = self.history.values().min_by_key(is_failure).map(|attempt| attempt.vm) {
                self.history.remove(&vm);
            }
        }
        self.history.insert(attempt.vm, attempt);
    }

    /// The outcome of the run, if nothing is left to do.
    #[must_use]
    pub fn verdict(&self, now: Wall) -> Option<Outcome> {
        if self.cancelling {
            return self
                .running()
                .next()
                .is_none()
                .then(|| Outcome::new(Ending::Cancelled, exit_code::CANCELLED, "", now));
        }
        (self.succeeded + self.failed == self.count).then(|| match &self.first_failure {
            Some(failure) => Outcome { at: now, ..failure.clone() },
            None => Outcome::of_exit(0, "", now),
        })
    }
}
