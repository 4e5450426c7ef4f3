//! Creates runs and ends them.

use base::ErrorCode;
use base::simulation::{Plant, planted};
use compute::job::{Ending, Outcome, Overlap, Run, Tick, Trigger, exit_code};
use compute::lifecycle;
use compute::limits::JOB_OPEN_RUNS_MAX;

use super::checks::check_not_deleting;
use super::{Prerequisite, RunRequest, RunSelection, outdated};
use crate::Metadata;
use crate::apply::{Context, Refusal, refuse};

impl RunSelection {
    #[must_use]
    pub fn includes(self, run: &Run) -> bool {
        match self {
            RunSelection::All => true,
            RunSelection::One(number) => run.number == number,
            RunSelection::Before(number) => run.number < number,
            RunSelection::Partition(wanted) => {
                matches!(run.trigger, Trigger::Records { partition, .. } if partition == wanted)
            }
        }
    }
}

impl Metadata {
    pub(super) fn create_run(&mut self, context: Context, name: &str, request: &RunRequest) -> Result<u64, Refusal> {
        let job = self.job_mut(name)?;
        check_not_deleting(job)?;
        match (request.trigger, &job.spec.each) {
            (Trigger::Records { .. }, each) if each.is_none() || job.paused => return outdated(),
            (Trigger::Manual, Some(each)) => {
                let message =
                    format!("job {name} runs for records: write one with `muster topic produce {}`", each.topic);
                return refuse(ErrorCode::FailedPrecondition, message);
            }
            _ if job.open.len() >= JOB_OPEN_RUNS_MAX => {
                return refuse(
                    ErrorCode::FailedPrecondition,
                    format!("job {name} has {JOB_OPEN_RUNS_MAX} open runs, its maximum"),
                );
            }
            _ => {}
        }
        job.last_run += 1;
        let run = Run {
            number: job.last_run,
            trigger: request.trigger,
            env: request.env.clone(),
            count: request.count.unwrap_or(job.spec.count),
            parallel: request.parallel.unwrap_or(job.spec.parallel),
            created: context.now,
            ..Run::default()
        };
        job.open.insert(run.number, run);
        Ok(job.last_run)
    }

    /// Creating the run and moving on to the next tick are one step, so no leader can repeat a tick or leave one out.
    pub(super) fn tick_job(&mut self, context: Context, name: &str, tick: Tick) -> Result<(), Refusal> {
        let job = self.job_mut(name)?;
        if job.next_tick != tick.due && !planted(Plant::TickRepeated) {
            return outdated();
        }
        let overlapped = job.open.keys().next().copied().filter(|_| job.spec.overlap() == Overlap::Skip);
        if let Some(at) = tick.run {
            let run =
                self.create_run(context, name, &RunRequest { trigger: Trigger::Tick(at), ..RunRequest::default() })?;
            if let Some(earlier) = overlapped {
                let reason = format!("run {earlier} had not ended");
                self.close_run(
                    context,
                    name,
                    run,
                    &Outcome::new(Ending::Skipped, exit_code::NONE, &reason, context.now),
                );
            }
        }
        let job = self.job_mut(name)?;
        job.last_tick = tick.run.or(job.last_tick);
        job.next_tick = Some(tick.next);
        Ok(())
    }

    pub(super) fn cancel_runs(&mut self, context: Context, name: &str, selection: RunSelection) -> Result<(), Refusal> {
        let job = self.job_mut(name)?;
        let chosen = job.open.values().filter(|run| selection.includes(run) && !run.cancelling);
        let numbers: Vec<u64> = chosen.map(|run| run.number).collect();
        let mut vms = Vec::new();
        for number in &numbers {
            let run = &mut job.open[number];
            run.cancelling = true;
            vms.extend(run.running().map(|attempt| attempt.vm));
            if let Some(outcome) = run.verdict(context.now) {
                job.close(*number, outcome);
            }
        }
        if !numbers.is_empty() && job.spec.each.is_none() {
            self.publish_job(context, name, "cancelled", (numbers.len() == 1).then(|| numbers[0]), None);
        }
        for vm in vms {
            // Refused only for a VM that is being deleted, which ends its attempt too.
            let _ = self.change_vm_by_id(context, vm, |vm| lifecycle::stop(vm, context.now));
        }
        Ok(())
    }

    pub(super) fn abandon_run(&mut self, context: Context, name: &str, number: u64) -> Result<(), Refusal> {
        let prerequisite = self.jobs.get(name).and_then(|job| Some(self.prerequisite(job, job.open.get(&number)?)));
        let Some(Prerequisite::Failed(reason)) = prerequisite else { return outdated() };
        self.close_run(context, name, number, &Outcome::new(Ending::Failed, exit_code::NONE, &reason, context.now));
        Ok(())
    }

    pub(super) fn close_run(&mut self, context: Context, name: &str, number: u64, outcome: &Outcome) {
        let job = &mut self.jobs[name];
        job.close(number, outcome.clone());
        let is_routine = outcome.ending == Ending::Succeeded && job.spec.each.is_some();
        if !is_routine && outcome.ending != Ending::Cancelled {
            self.publish_job(context, name, &outcome.ending.to_string(), Some(number), Some(outcome));
        }
    }
}
