//! The VMs of this node: runs the reconciler, and sends the hypervisor side's reports to `__meta`.

use std::collections::VecDeque;

use base::simulation::{Mark, Plant, mark, planted};
use base::{ErrorCode, GroupId, Millis, Mono, VmId};
use compute::{Fencing, Reconciler, Step, VmAction, VmLease, VmRecord, VmReport, VmReportEvent};
use metadata::{Command, CommandResult, SessionRecord};

use crate::machines::Subset;
use crate::origin::Internal;
use crate::view::{Action, View};
use crate::{Effect, Outcome, Reply, Request, Target};

/// The delay before a report that the cluster did not take is sent again.
const RETRY: Millis = Millis(200);

/// Whether this node's view of the tables is known to be recent enough to act on.
#[derive(Debug, Default, PartialEq, Eq)]
enum Current {
    #[default]
    No,
    Asking,
    Yes,
}

/// The VM side of the core.
#[derive(Debug, Default)]
pub(crate) struct VmSide {
    pub reconciler: Reconciler,
    /// Reports that the cluster has not taken yet, in order.
    reports: VecDeque<VmReport>,
    /// The first report is in flight.
    reporting: bool,
    /// The time of the next try, after a report has failed (a full disk, a deadline).
    retry_at: Option<Mono>,
    current: Current,
    /// The tables have shown this process's session, which ends those of the earlier ones.
    has_session: bool,
    dirty: bool,
    reconciled: u64,
    /// The VMs that are assigned or moving to this node.
    own: Subset<VmId, VmRecord>,
    /// The index of the tables that those and their leases follow.
    leases_for: u64,
}

impl VmSide {
    /// Whether the tables were current once in this process; they never go back.
    pub fn is_current(&self) -> bool {
        self.current == Current::Yes
    }

    /// Queues a report from this node's hypervisor side for `__meta`.
    pub fn reported(&mut self, report: VmReport) {
        let start = compute::StartId { vm: report.vm, epoch: report.epoch, incarnation: report.incarnation };
        if report.event == VmReportEvent::Fenced && self.reconciler.is_unlimited(start) {
            // The deadline that it confirms has been lifted since.
            return;
        }
        self.reconciler.reported(&report);
        self.dirty = true;
        if is_health(&report) {
            // Only the latest verdict counts, however fast a guest changes its mind.
            self.reports.retain(|other| other.vm != report.vm || !is_health(other));
        }
        // Each VM has a handful of different things to say per start, and the next start waits for the table: so the
        // queue is bounded by the VMs of this node.
        if !self.reports.contains(&report) {
            self.reports.push_back(report);
        }
    }

    /// Renews leases, reconciles, and sends the next report. A restarted process first confirms that its tables are
    /// current, because a VM may have been moved or deleted meanwhile.
    pub fn drive(&mut self, view: &View<'_>) -> Vec<Action> {
        let mut actions = Vec::new();
        if self.leases_for != view.metadata.applied {
            self.leases_for = view.metadata.applied;
            self.own.follow(&view.metadata.vms, |vm| vm.is_on(view.me()) || vm.moving_to() == Some(view.me()));
            self.reconciler.leases.follow(view.me(), self.own.values());
        }
        if let Some(starts) = self.reconciler.leases.ask(view.now.mono) {
            actions.push(Action::Ask(Internal::VmLeases, Target::Leader(GroupId::META), Request::RenewVms(starts)));
        }
        match self.current {
            Current::No if planted(Plant::StaleTablesActedOn) => actions.extend(self.barrier_done(true)),
            Current::No => {
                self.current = Current::Asking;
                let target = Target::Leader(GroupId::META);
                actions.push(Action::Ask(Internal::VmBarrier, target, Request::ReadPoint));
            }
            Current::Asking => {}
            Current::Yes => {
                if self.dirty || self.reconciled != view.metadata.applied || self.reconciler.is_due(view.now.mono) {
                    self.dirty = false;
                    self.reconciled = view.metadata.applied;
                    self.reconcile(view, &mut actions);
                }
            }
        }
        actions.extend(self.report_next(view));
        actions
    }

    fn reconcile(&mut self, view: &View<'_>, actions: &mut Vec<Action>) {
        let is_own = |it: &SessionRecord| (it.node, it.incarnation) == (view.me(), view.config.incarnation);
        self.has_session = self.has_session || view.metadata.sessions.values().any(is_own);
        self.reconciler.holds_starts = !self.has_session && !planted(Plant::StaleTablesActedOn);
        for step in self.reconciler.reconcile(view.me(), self.own.values(), view.now.mono) {
            match step {
                Step::Act(action) => actions.push(Action::Effect(Effect::Vm(action))),
                Step::Report(report) if !self.reports.contains(&report) => self.reports.push_back(report),
                Step::Report(_) => {}
            }
        }
        // A deadline must hold for as long as its confirmation can still be committed, also one of an earlier process.
        if self.has_session && self.reports.iter().all(|report| report.event != VmReportEvent::Fenced) {
            let lifted = self.reconciler.lift_deadlines(view.me(), self.own.values());
            actions.extend(lifted.into_iter().map(|action| Action::Effect(Effect::Vm(action))));
        }
    }

    fn report_next(&mut self, view: &View<'_>) -> Option<Action> {
        let waits = self.retry_at.is_some_and(|at| at > view.now.mono);
        if self.reporting || waits {
            return None;
        }
        let report = self.reports.front().cloned()?;
        self.reporting = true;
        let command = Request::Command(Command::ReportVm { node: view.me(), report });
        Some(Action::Ask(Internal::VmReport, Target::Leader(GroupId::META), command))
    }

    /// Handles the outcome of a report. A report that was applied or refused as stale is finished. Any other is sent
    /// again.
    pub fn report_done(&mut self, request: Request, outcome: &Outcome, view: &View<'_>) -> Option<Action> {
        self.reporting = false;
        self.dirty = true;
        let Request::Command(Command::ReportVm { report, .. }) = request else { return None };
        // These refusals concern the session, so the report itself was not looked at.
        let unjudged = |code: &ErrorCode| matches!(code, ErrorCode::Busy | ErrorCode::UnknownSession);
        let taken = match outcome {
            Ok(Reply::Command { result: CommandResult::Refused { code, .. }, .. }) => !unjudged(code),
            outcome => matches!(outcome, Ok(Reply::Command { .. })),
        };
        if !taken {
            // An immediate retry would get the same refusal inside this very call.
            mark(Mark::VmReportRepeated);
            self.retry_at = Some(view.now.mono.plus(RETRY));
            return None;
        }
        self.retry_at = None;
        if self.reports.front() == Some(&report) {
            self.reports.pop_front();
        }
        self.report_next(view)
    }

    /// Extends the leases that the leader has renewed. The leader's answer counts even if this node's tables are
    /// behind.
    pub fn renewed(&mut self, outcome: Outcome, view: &View<'_>) -> Vec<Action> {
        let granted = if let Ok(Reply::VmsRenewed(granted)) = outcome { granted } else { Vec::new() };
        let Some(until) = self.reconciler.leases.answered(&granted, view.now.mono) else { return Vec::new() };
        self.dirty = true;
        let mut actions = Vec::new();
        for start in granted {
            if !self.reconciler.runs(start) || self.reconciler.is_unlimited(start) {
                continue;
            }
            let action = match view.metadata.vms.get(&start.vm).map(|vm| vm.fencing()) {
                Some(Fencing::Requested) => VmAction::Fence { start, until },
                _ => VmAction::Renew { vm: start.vm, epoch: start.epoch, lease: VmLease::Until(until) },
            };
            actions.push(Action::Effect(Effect::Vm(action)));
        }
        actions
    }

    pub fn barrier_done(&mut self, current: bool) -> Option<Action> {
        self.current = if current { Current::Yes } else { Current::No };
        current.then_some(Action::LookAtPartitions)
    }
}

fn is_health(report: &VmReport) -> bool {
    matches!(report.event, VmReportEvent::Health { .. })
}
