//! The VMs of jobs. An attempt ends in the same step as its VM, so the VM's epoch and lease fence it.

use base::simulation::{Plant, planted};
use base::{NodeId, StartId, VmEpoch, VmId};
use compute::job::{Attempt, AttemptOf, Outcome};
use compute::{VmPhase, VmRecord, VmSpec, lifecycle};

use super::outdated;
use crate::Metadata;
use crate::apply::{Context, Refusal};

impl Metadata {
    /// The settings for a task's next attempt, if it is that task's turn.
    pub(super) fn next_attempt(&self, name: &str, number: u64, index: u32) -> Result<VmSpec, Refusal> {
        let job = &self.jobs[name];
        let overtakes = job.open.range(..number).next_back().is_some_and(|(_, earlier)| earlier.started.is_none());
        match job.open.get(&number) {
            Some(run) if !overtakes && index <= run.next_index && run.startable().any(|it| it == index) => {
                Ok(job.attempt_spec(run, index))
            }
            _ => outdated(),
        }
    }

    pub(super) fn start_attempt(
        &mut self,
        context: Context,
        spec: &VmSpec,
        node: NodeId,
        placement: &str,
    ) -> Result<(), Refusal> {
        let of = spec.attempt().expect("these are the settings of an attempt");
        self.check_active(node, "VMs")?;
        self.check_volumes_on(spec, node)?;
        let name = self.free_vm_name(&of.job);
        self.create_vm(context, &name, spec)?;
        let vm = self.vm_names[&name];
        self.assign_vm(context, vm, node, VmEpoch(1), placement).expect("the VM is new, and the node is active");
        let run = &mut self.jobs[&of.job].open[&of.run];
        let is_news = run.started.is_none() && !run.is_for_records();
        run.begin_attempt(of.index, vm, node, context.now);
        if is_news {
            self.publish_job(context, &of.job, "started", Some(of.run), None);
        }
        Ok(())
    }

    /// The attempt that `vm` carries out, unless that has ended.
    fn attempt_mut(&mut self, vm: &VmRecord) -> Option<&mut Attempt> {
        let of = vm.spec.attempt()?;
        let task = self.jobs.get_mut(&of.job)?.open.get_mut(&of.run)?.tasks.get_mut(&of.index)?;
        task.attempt.as_mut().filter(|attempt| attempt.vm == vm.id)
    }

    pub(super) fn time_out_attempt(&mut self, context: Context, id: VmId) -> Result<(), Refusal> {
        let vm = self.vms.get(&id).filter(|vm| vm.phase == VmPhase::Running).cloned();
        vm.and_then(|vm| self.attempt_mut(&vm)).map_or_else(outdated, Ok)?.timed_out = true;
        self.change_vm_by_id(context, id, |vm| lifecycle::stop(vm, context.now)).map(drop)
    }

    /// A guest that is being stopped may exit with 0 halfway through its records, so its result is refused.
    pub(super) fn finish_attempt(
        &mut self,
        context: Context,
        guest: StartId,
        outcome: &Outcome,
    ) -> Result<(), Refusal> {
        let is_current = |vm: &&VmRecord| vm.start_id() == guest && vm.phase == VmPhase::Running;
        let vm = self.vms.get(&guest.vm).filter(|vm| is_current(vm) || planted(Plant::StaleAttemptAccepted)).cloned();
        let Some(vm) = vm.filter(|vm| self.attempt_mut(vm).is_some()) else { return outdated() };
        self.end_attempt(context, vm.id, vm.spec.attempt().expect("it has an attempt"), outcome);
        Ok(())
    }

    /// Tells the job of a VM, if it has one, that the VM has changed or is gone.
    pub(crate) fn attempt_changed(&mut self, context: Context, before: &VmRecord) {
        let Some(of) = before.spec.attempt() else { return };
        let vm = self.vms.get(&before.id).cloned();
        if let Some(attempt) = self.attempt_mut(before) {
            if let Some(vm) = &vm {
                attempt.node = vm.assignment.map_or(attempt.node, |assignment| assignment.node);
            }
            attempt.evicted = vm.as_ref().is_none_or(|vm| vm.phase == VmPhase::Pending);
            let attempt = attempt.clone();
            if let Some(outcome) = self.jobs[&of.job].open[&of.run].judge(&attempt, vm.as_ref(), context.now) {
                self.end_attempt(context, before.id, of, &outcome);
            }
        }
        self.finish_job_deletion(context, &of.job);
    }

    fn end_attempt(&mut self, context: Context, vm: VmId, of: &AttemptOf, outcome: &Outcome) {
        let job = &mut self.jobs[&of.job];
        let run = &mut job.open[&of.run];
        if run.end_attempt(of.index, outcome, &job.spec) {
            self.publish_job(context, &of.job, "retrying", Some(of.run), Some(outcome));
        } else if let Some(verdict) = run.verdict(context.now) {
            self.close_run(context, &of.job, of.run, &verdict);
        }
        // Refused only if the VM is gone already.
        let _ = self.change_vm_by_id(context, vm, |vm| lifecycle::delete(vm, context.now));
    }
}
