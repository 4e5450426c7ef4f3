//! Jobs in the replicated state. The rules of a single run are in [`compute::job`].

mod admission;
mod attempts;
mod checks;
mod runs;

use base::{ErrorCode, NodeId, StartId, VmId};
use compute::job::{JobRecord, JobSpec, Outcome, Tick, Trigger};
use minicbor::{Decode, Encode};
use serde_json::json;

pub use self::admission::{Admission, Prerequisite};
use crate::apply::{Applied, Context, Refusal, not_found, refuse};
use crate::{CommandResult, Metadata, console_topic};

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum JobChange {
    /// Creates the job, or replaces the settings that it has at `version`.
    #[n(0)]
    Put {
        #[n(0)]
        version: Option<u64>,
        #[n(1)]
        spec: Box<JobSpec>,
    },
    #[n(1)]
    Pause(#[n(0)] bool),
    #[n(2)]
    Delete,
    #[n(3)]
    Run(#[n(0)] RunRequest),
    #[n(4)]
    Cancel(#[n(0)] RunSelection),
    /// Planner: the schedule moves on.
    #[n(5)]
    Tick {
        #[n(0)]
        version: u64,
        #[n(1)]
        tick: Tick,
    },
    /// Planner: a task gets a VM on this node.
    #[n(6)]
    Start {
        #[n(0)]
        version: u64,
        #[n(1)]
        run: u64,
        #[n(2)]
        index: u32,
        #[n(3)]
        node: NodeId,
        #[n(4)]
        placement: String,
        /// The size of the VM's settings, by which the state grows.
        #[n(5)]
        settings_bytes: u64,
    },
    /// Planner: a task may be tried again.
    #[n(7)]
    EndPause {
        #[n(0)]
        run: u64,
        #[n(1)]
        index: u32,
    },
    /// Planner: this attempt has run for too long.
    #[n(8)]
    TimeOut(#[n(0)] VmId),
    /// Planner: this run waits for a job that has not succeeded.
    #[n(9)]
    Abandon(#[n(0)] u64),
    /// The node that gave records to this guest reports the end of its program.
    #[n(10)]
    Finish {
        #[n(0)]
        guest: StartId,
        #[n(1)]
        code: i32,
        #[n(2)]
        reason: String,
    },
    /// The leader of a partition reports that these offsets were deleted before their turn. Since cluster version 5.
    #[n(11)]
    Missed {
        #[n(0)]
        partition: u32,
        #[n(1)]
        first: i64,
        #[n(2)]
        end: i64,
    },
}

/// A new run, and how it differs from its job's settings.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct RunRequest {
    #[n(0)]
    pub trigger: Trigger,
    #[n(1)]
    pub env: Vec<String>,
    #[n(2)]
    pub count: Option<u32>,
    #[n(3)]
    pub parallel: Option<u32>,
}

/// Some of a job's open runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum RunSelection {
    #[n(0)]
    All,
    #[n(1)]
    One(#[n(0)] u64),
    #[n(2)]
    Before(#[n(0)] u64),
    /// Those for the records of a partition.
    #[n(3)]
    Partition(#[n(0)] u32),
}

fn outdated<T>() -> Result<T, Refusal> {
    refuse(ErrorCode::StaleEpoch, "the job has changed meanwhile")
}

impl Metadata {
    pub(crate) fn change_job(&mut self, context: Context, name: &str, change: &JobChange) -> Applied {
        if let JobChange::Tick { version, .. } | JobChange::Start { version, .. } = change
            && self.job_mut(name)?.version != *version
        {
            return outdated();
        }
        match change {
            JobChange::Put { version, spec } => self.put_job(context, name, *version, spec)?,
            JobChange::Pause(paused) => self.pause_job(context, name, *paused)?,
            JobChange::Delete => {
                let job = self.job_mut(name)?;
                job.deleting = true;
                job.paused = true;
                job.version = context.index;
                self.cancel_runs(context, name, RunSelection::All)?;
                self.finish_job_deletion(context, name);
            }
            JobChange::Run(request) => {
                return Ok(CommandResult::RunCreated { run: self.create_run(context, name, request)? });
            }
            JobChange::Cancel(runs) => self.cancel_runs(context, name, *runs)?,
            JobChange::Tick { tick, .. } => self.tick_job(context, name, *tick)?,
            JobChange::Start { run, index, node, placement, .. } => {
                let spec = self.next_attempt(name, *run, *index)?;
                self.start_attempt(context, &spec, *node, placement)?;
            }
            JobChange::EndPause { run, index } => {
                let task = self.job_mut(name)?.open.get_mut(run).and_then(|run| run.tasks.get_mut(index));
                task.map_or_else(outdated, Ok)?.pausing = false;
            }
            JobChange::TimeOut(vm) => self.time_out_attempt(context, *vm)?,
            JobChange::Abandon(run) => self.abandon_run(context, name, *run)?,
            JobChange::Finish { guest, code, reason } => {
                self.finish_attempt(context, *guest, &Outcome::of_exit(*code, reason, context.now))?
            }
            JobChange::Missed { partition, first, end } => {
                let missed = self.job_mut(name)?.missed_records.get_or_insert_default();
                if missed.add(*partition, *first..*end, context.now) > 0 {
                    let event = json!({ "event": "job.missed", "job": name, "partition": partition, "first": first, "end": end });
                    self.publish(context, name, event);
                }
            }
        }
        Ok(CommandResult::Done)
    }

    /// The job that is reading records, and commits its offsets to this consumer group.
    #[must_use]
    pub fn running_job_of_group(&self, group: &str) -> Option<&JobRecord> {
        let job = self.jobs.get(compute::job::job_of_group(group)?)?;
        // A restore brings the offsets of a missing topic back before the topic.
        (!job.paused && self.topics.contains_key(&job.spec.each.as_ref()?.topic)).then_some(job)
    }

    fn job_mut(&mut self, name: &str) -> Result<&mut JobRecord, Refusal> {
        self.jobs.get_mut(name).ok_or_else(|| not_found(format!("there is no job {name}")))
    }

    fn put_job(&mut self, context: Context, name: &str, version: Option<u64>, spec: &JobSpec) -> Result<(), Refusal> {
        self.check_job(name, version, spec)?;
        if version.is_none() {
            // Refused unless an earlier VM of this name has left its console behind.
            let _ = self.delete_topic(context, &console_topic(name));
            self.ensure_own_topic(context, &console_topic(name), 1);
        }
        let job = self.jobs.entry(name.to_owned()).or_insert_with(|| JobRecord::new(name, spec.clone(), context.now));
        if job.spec.schedule != spec.schedule {
            job.next_tick = None;
        }
        job.spec = spec.clone();
        job.version = context.index;
        self.publish_job(context, name, "configured", None, None);
        Ok(())
    }

    fn pause_job(&mut self, context: Context, name: &str, paused: bool) -> Result<(), Refusal> {
        let job = self.job_mut(name)?;
        checks::check_not_deleting(job)?;
        if job.paused == paused {
            return Ok(());
        }
        job.paused = paused;
        job.missed_records = None;
        job.next_tick = None;
        job.version = context.index;
        if job.spec.each.is_some() {
            self.cancel_runs(context, name, RunSelection::All)?;
        }
        self.publish_job(context, name, "configured", None, None);
        Ok(())
    }

    /// Cancels all runs after a recovery and lets none begin by itself, because the lost majority may have carried them out.
    pub(crate) fn halt_jobs(&mut self, context: Context) {
        for (name, job) in &self.jobs.clone() {
            let pauses = job.paused || job.spec.schedule.is_some() || job.spec.each.is_some();
            // Refused only for a job that is being deleted, which is halted already.
            let _ =
                self.pause_job(context, name, pauses).and_then(|()| self.cancel_runs(context, name, RunSelection::All));
        }
    }

    fn finish_job_deletion(&mut self, context: Context, name: &str) {
        let is_emptied = self.jobs.get(name).is_some_and(|job| job.deleting && job.open.is_empty());
        if is_emptied && self.vms.values().filter_map(|vm| vm.spec.attempt()).all(|of| of.job != name) {
            self.jobs.remove(name);
            // Never refused: nobody else can delete the log.
            let _ = self.delete_topic(context, &console_topic(name));
            self.publish_job(context, name, "deleted", None, None);
        }
    }

    fn publish_job(&mut self, context: Context, name: &str, event: &str, run: Option<u64>, outcome: Option<&Outcome>) {
        let mut event = json!({ "event": format!("job.{event}"), "job": name, "run": run });
        if let Some(outcome) = outcome {
            event["exit_code"] = json!(outcome.code);
            event["reason"] = json!(outcome.reason);
        }
        self.publish(context, name, event);
    }
}
