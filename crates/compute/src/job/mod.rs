//! A job: a program that runs to its end.
//!
//! A *job* has settings and *runs*. A run has one *task* for each index, and a task has *attempts* until one succeeds or its
//! retries are used up. An attempt is a VM that runs its program once.

mod run;
mod schedule;

use std::collections::BTreeMap;
use std::ops::Range;

use base::Wall;
use imbl::OrdMap;
use minicbor::{Decode, Encode};

pub use self::run::{Attempt, Ending, Outcome, Run, Task, Trigger, exit_code};
pub use self::schedule::{Calendar, Missed, Schedule, ScheduleError, Tick};
use crate::limits::{JOB_ATTEMPTS_KEPT, JOB_RUNS_KEPT};
use crate::{Restart, VmSpec};

/// The timeout for a batch of records unless one is set. Without any, one record could block its partition for good.
const BATCH_TIMEOUT_MS: u64 = 300_000;
const GROUP_SUFFIX: &str = ".job";

/// The settings of a job. An attempt has those that hold when it starts.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct JobSpec {
    #[n(0)]
    pub vm: VmSpec,
    #[n(1)]
    pub retries: u32,
    #[n(2)]
    pub timeout_ms: Option<u64>,
    /// Tasks of a run.
    #[n(3)]
    pub count: u32,
    /// Tasks of a run that are under way at once. With `each`, the VMs of the whole job.
    #[n(4)]
    pub parallel: u32,
    #[n(5)]
    pub priority: i32,
    #[n(6)]
    pub after: Vec<String>,
    #[n(7)]
    pub schedule: Option<Schedule>,
    #[n(8)]
    pub overlap: Option<Overlap>,
    #[n(9)]
    pub each: Option<Each>,
}

/// The rule for a run that is due while an earlier one has not ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode, strum::Display, strum::EnumString)]
#[cbor(index_only)]
#[strum(serialize_all = "lowercase")]
pub enum Overlap {
    #[n(0)]
    Allow,
    #[n(1)]
    Queue,
    /// Ticks are skipped, and other runs queue.
    #[n(2)]
    Skip,
    #[n(3)]
    Replace,
}

/// The settings of a job that runs for the records of a topic.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Each {
    #[n(0)]
    pub topic: String,
    #[n(1)]
    pub output: Option<String>,
    #[n(2)]
    pub dead_letters: Option<String>,
    /// The most records for one VM.
    #[n(3)]
    pub batch: u32,
    /// Each line of input and output is a JSON object, not a bare value.
    #[n(4)]
    pub json: bool,
}

impl Each {
    #[must_use]
    pub fn dead_letter_topic(&self, job: &str) -> String {
        self.dead_letters.clone().unwrap_or_else(|| format!("{job}.dead-letters"))
    }
}

/// The consumer group that holds a job's offsets.
#[must_use]
pub fn consumer_group(job: &str) -> String {
    format!("{job}{GROUP_SUFFIX}")
}

/// The job whose [`consumer_group`] has this name.
#[must_use]
pub fn job_of_group(group: &str) -> Option<&str> {
    group.strip_suffix(GROUP_SUFFIX)
}

/// Records that were deleted before their turn.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct MissedRecords {
    /// Offsets, and so also transaction markers and what compaction had removed.
    #[n(0)]
    pub count: u64,
    /// When the last of them were noticed.
    #[n(1)]
    pub at: Wall,
    /// For each partition, the offset after the last one, so that a repeated report counts once.
    #[n(2)]
    pub ends: BTreeMap<u32, i64>,
}

impl MissedRecords {
    /// Adds offsets of a partition, and returns how many of them are new.
    pub fn add(&mut self, partition: u32, offsets: Range<i64>, now: Wall) -> u64 {
        let known = self.ends.entry(partition).or_default();
        let new = u64::try_from(offsets.end.saturating_sub(offsets.start.max(*known))).unwrap_or(0);
        *known = offsets.end.max(*known);
        self.count = self.count.saturating_add(new);
        self.at = now;
        new
    }
}

/// A VM's place in its job.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct AttemptOf {
    #[n(0)]
    pub job: String,
    #[n(1)]
    pub run: u64,
    #[n(2)]
    pub index: u32,
    /// From 1 up.
    #[n(3)]
    pub number: u32,
}

/// A job in the replicated state.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct JobRecord {
    #[n(0)]
    pub name: String,
    #[n(1)]
    pub created: Wall,
    #[n(2)]
    pub spec: JobSpec,
    /// The index of the command that last changed its settings, paused or resumed it.
    #[n(3)]
    pub version: u64,
    /// Neither ticks nor records start runs.
    #[n(4)]
    pub paused: bool,
    #[n(5)]
    pub deleting: bool,
    #[n(6)]
    pub last_tick: Option<Wall>,
    /// The only tick that can start a run.
    #[n(7)]
    pub next_tick: Option<Wall>,
    #[n(8)]
    pub last_run: u64,
    /// The runs that have not ended, by number. They start in this order.
    #[cbor(n(9), with = "wire::ord_map")]
    pub open: OrdMap<u64, Run>,
    /// The latest runs that have ended, in the order in which they did.
    #[cbor(n(10), with = "wire::ord_map")]
    pub ended: OrdMap<u64, Run>,
    /// The number and outcome of the run that ended last, other than by being skipped.
    #[n(11)]
    pub last_result: Option<(u64, Outcome)>,
    #[n(12)]
    pub succeeded: u64,
    #[n(13)]
    pub failed: u64,
    #[n(14)]
    pub last_success: Option<Wall>,
    /// Those since the job was last paused. Since cluster version 5.
    #[n(15)]
    pub missed_records: Option<MissedRecords>,
}

impl VmSpec {
    #[must_use]
    pub fn attempt(&self) -> Option<&AttemptOf> {
        self.options.as_ref()?.policy.attempt.as_ref()
    }
}

impl JobSpec {
    #[must_use]
    pub fn new(vm: VmSpec) -> JobSpec {
        JobSpec {
            vm,
            retries: 0,
            timeout_ms: None,
            count: 1,
            parallel: 1,
            priority: 0,
            after: Vec::new(),
            schedule: None,
            overlap: None,
            each: None,
        }
    }

    #[must_use]
    pub fn overlap(&self) -> Overlap {
        self.overlap.unwrap_or(match &self.schedule {
            None => Overlap::Allow,
            Some(schedule) if schedule.missed == Missed::All => Overlap::Queue,
            Some(_) => Overlap::Skip,
        })
    }

    #[must_use]
    pub fn timeout(&self) -> Option<base::Millis> {
        self.timeout_ms.or(self.each.as_ref().map(|_| BATCH_TIMEOUT_MS)).map(base::Millis)
    }
}

impl JobRecord {
    #[must_use]
    pub fn new(name: &str, spec: JobSpec, created: Wall) -> JobRecord {
        JobRecord {
            name: name.to_owned(),
            created,
            spec,
            version: 0,
            paused: false,
            deleting: false,
            last_tick: None,
            next_tick: None,
            last_run: 0,
            open: OrdMap::new(),
            ended: OrdMap::new(),
            last_result: None,
            succeeded: 0,
            failed: 0,
            last_success: None,
            missed_records: None,
        }
    }

    #[must_use]
    pub fn run(&self, number: u64) -> Option<&Run> {
        self.open.get(&number).or_else(|| self.ended.values().rev().find(|run| run.number == number))
    }

    /// The open runs that have had an attempt. This takes no longer if many others wait.
    pub fn started_runs(&self) -> impl Iterator<Item = &Run> {
        self.open.values().take_while(|run| run.started.is_some())
    }

    /// Moves an open run to the history.
    pub fn close(&mut self, number: u64, outcome: Outcome) {
        let Some(mut run) = self.open.remove(&number) else { return };
        if outcome.ending == Ending::Succeeded {
            self.succeeded += 1;
            self.last_success = Some(outcome.at);
        }
        self.failed += u64::from(outcome.ending == Ending::Failed);
        if outcome.ending != Ending::Skipped {
            self.last_result = Some((number, outcome.clone()));
        }
        run.outcome = Some(outcome);
        run.env.clear();
        run.tasks.clear();
        self.ended.insert(self.ended.get_max().map_or(0, |(last, _)| last + 1), run);
        self.trim_history();
    }

    /// Exit codes outlast the details of attempts, and skipped ticks displace at most half of the other runs.
    fn trim_history(&mut self) {
        if self.ended.len() > JOB_RUNS_KEPT {
            let is_skipped = |run: &Run| run.outcome.as_ref().is_some_and(|outcome| outcome.ending == Ending::Skipped);
            let drops_skipped = self.ended.values().filter(|run| is_skipped(run)).count() > JOB_RUNS_KEPT / 2;
            if let Some((&oldest, _)) = self.ended.iter().find(|(_, run)| !drops_skipped || is_skipped(run)) {
                self.ended.remove(&oldest);
            }
        }
        while self.ended.values().map(|run| run.history.len()).sum::<usize>() > JOB_ATTEMPTS_KEPT
            && let Some((&oldest, _)) = self.ended.iter().find(|(_, run)| !run.history.is_empty())
        {
            self.ended[&oldest].history.clear();
        }
    }

    /// The settings of the VM for a task's next attempt.
    #[must_use]
    pub fn attempt_spec(&self, run: &Run, index: u32) -> VmSpec {
        let number = run.tasks.get(&index).map_or(0, Task::ended_attempts) + 1;
        let mut spec = self.spec.vm.clone();
        let options = spec.options.get_or_insert_default();
        options.policy.restart = Restart::Never;
        options.policy.attempt = Some(AttemptOf { job: self.name.clone(), run: run.number, index, number });
        let env = &mut options.program.env;
        env.extend(run.env.iter().cloned());
        env.extend([
            format!("MUSTER_JOB={}", self.name),
            format!("MUSTER_RUN={}", run.number),
            format!("MUSTER_INDEX={index}"),
            format!("MUSTER_COUNT={}", run.count),
            format!("MUSTER_ATTEMPT={number}"),
        ]);
        match run.trigger {
            Trigger::Manual => {}
            Trigger::Tick(at) => env.push(format!("MUSTER_TICK={}", at.0 / 1_000)),
            Trigger::Records { partition, offset, .. } => {
                env.extend([format!("MUSTER_PARTITION={partition}"), format!("MUSTER_OFFSET={offset}")]);
                options.program.attached = true;
                options.network.egress = Some(Vec::new());
            }
        }
        spec
    }
}
