//! The reconciler of one node: compares what the cluster wants with what runs here, and says what must be done.
//!
//! It remembers its actions and the reports on them, so that each action is requested once. After a restart it only knows
//! the VMs that are reported as still running.

mod migration;

use std::collections::{BTreeMap, BTreeSet};

use base::simulation::{Mark, mark};
use base::{Mono, NodeId, VmEpoch, VmId, VmIncarnation};

use self::migration::{Claim, LocalMove};
use crate::{
    Fencing, HeldLeases, ImageKind, StartId, VmAction, VmDesired, VmLease, VmPhase, VmRecord, VmReport, VmReportEvent,
    VmStart,
};

/// How long a guest may take to power off before it is killed.
const STOP_GRACE_MS: u64 = 10_000;
/// The same for a whole system, which stops its services one by one.
const SYSTEM_STOP_GRACE_MS: u64 = 60_000;

/// One decision of the reconciler.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// An action for this node's hypervisors.
    Act(VmAction),
    /// A report for the cluster that no hypervisor will send.
    Report(VmReport),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LocalState {
    /// Asked to start, or running.
    Up,
    /// Asked to receive a guest that moves here.
    Receiving,
    /// Asked to continue that guest.
    Arriving,
    /// Asked to stop.
    Stopping,
    /// Ended; nothing runs.
    Down,
    /// Asked to remove.
    Removing,
    /// Removed, and the table does not say so yet.
    Gone,
}

#[derive(Clone, Copy, Debug)]
struct LocalVm {
    epoch: VmEpoch,
    incarnation: VmIncarnation,
    state: LocalState,
}

/// The reconciler of one node.
#[derive(Debug, Default)]
pub struct Reconciler {
    local: BTreeMap<VmId, LocalVm>,
    pub leases: HeldLeases,
    /// A report of this node's earlier process may still be committed. It could end the very start that this one would repeat.
    pub holds_starts: bool,
    /// Restarts that wait, and until when.
    pauses: BTreeMap<StartId, Mono>,
    wake_at: Option<Mono>,
    /// Starts whose guests have been told that they need no lease.
    unlimited: BTreeSet<StartId>,
    moves: BTreeMap<VmId, LocalMove>,
    has_reconciled: bool,
}

impl Reconciler {
    /// VMs whose hypervisor is believed to run.
    #[must_use]
    pub fn running(&self) -> usize {
        self.local.values().filter(|vm| matches!(vm.state, LocalState::Up | LocalState::Stopping)).count()
    }

    /// Whether the hypervisor of that start is believed to run.
    #[must_use]
    pub fn runs(&self, start: StartId) -> bool {
        self.local.get(&start.vm).is_some_and(|vm| {
            (vm.epoch, vm.incarnation) == (start.epoch, start.incarnation)
                && matches!(vm.state, LocalState::Up | LocalState::Arriving | LocalState::Stopping)
        })
    }

    /// Whether the guest of that start runs without a deadline, and must not be given one.
    #[must_use]
    pub fn is_unlimited(&self, start: StartId) -> bool {
        self.unlimited.contains(&start)
    }

    /// Lifts the deadlines of guests that no longer need a lease, once each. An adopted guest may still have one.
    pub fn lift_deadlines<'a>(&mut self, me: NodeId, table: impl Iterator<Item = &'a VmRecord>) -> Vec<VmAction> {
        let mut actions = Vec::new();
        for vm in table.filter(|vm| vm.is_on(me) && vm.service.is_some() && vm.fencing() == Fencing::Off) {
            let has_guest = matches!(vm.phase, VmPhase::Running | VmPhase::Stopping) && self.runs(vm.start_id());
            if has_guest && self.unlimited.insert(vm.start_id()) {
                actions.push(VmAction::Renew { vm: vm.id, epoch: vm.epoch, lease: VmLease::Unlimited });
            }
        }
        actions
    }

    /// Whether the pause before a restart has ended since the last call of [`Reconciler::reconcile`].
    #[must_use]
    pub fn is_due(&self, now: Mono) -> bool {
        self.wake_at.is_some_and(|at| at <= now)
    }

    /// Notes a report of a VM before it is sent to the cluster.
    pub fn reported(&mut self, report: &VmReport) {
        let known = self.local.get(&report.vm).copied();
        // A removal is about the assignment, not about one start.
        let removed = report.event == VmReportEvent::Removed;
        let newer = |vm: LocalVm| {
            if removed {
                vm.epoch > report.epoch
            } else {
                (vm.epoch, vm.incarnation) > (report.epoch, report.incarnation)
            }
        };
        if known.is_some_and(newer) {
            mark(Mark::VmReportOutdatedLocally);
            return;
        }
        let state = match (&report.event, known.map(|vm| vm.state)) {
            (VmReportEvent::Health { .. } | VmReportEvent::Fenced | VmReportEvent::Migration(..), _) => return,
            (
                VmReportEvent::Started | VmReportEvent::Ready,
                Some(state @ (LocalState::Stopping | LocalState::Removing)),
            ) => {
                mark(Mark::VmStartedWhileStopping);
                state
            }
            (VmReportEvent::Started | VmReportEvent::Ready, _) => LocalState::Up,
            // Kept until the table has let go of it: forgotten now, it would be removed again and again until then.
            (VmReportEvent::Removed, _) => LocalState::Gone,
            (_, Some(LocalState::Removing)) => LocalState::Removing,
            _ => LocalState::Down,
        };
        let vm = LocalVm { epoch: report.epoch, incarnation: report.incarnation, state };
        self.local.insert(report.vm, vm);
    }

    /// Returns the steps that bring this node's VMs in line with the table. Call it whenever either has changed.
    pub fn reconcile<'a>(&mut self, me: NodeId, table: impl Iterator<Item = &'a VmRecord>, now: Mono) -> Vec<Step> {
        let mut steps = Vec::new();
        let mut mine = BTreeMap::new();
        for vm in table {
            let claim = self.reconcile_move(me, vm, now, &mut steps);
            if vm.is_on(me) || claim == Claim::Held {
                mine.insert(vm.id, vm);
            }
            if vm.is_on(me) && claim == Claim::Free {
                steps.extend(self.reconcile_one(vm, now));
            }
        }
        self.has_reconciled = true;
        self.moves.retain(|id, _| mine.contains_key(id));
        self.pauses.retain(|start, _| mine.get(&start.vm).is_some_and(|vm| vm.start_id() == *start));
        self.unlimited.retain(|start| {
            mine.get(&start.vm).is_some_and(|vm| vm.start_id() == *start && vm.fencing() == Fencing::Off)
        });
        self.wake_at = self.pauses.values().copied().filter(|end| *end > now).min();
        self.local.retain(|id, local| local.state != LocalState::Gone || mine.contains_key(id));
        for (id, local) in &mut self.local {
            if !mine.contains_key(id) && local.state != LocalState::Removing {
                mark(Mark::VmStrayRemoved);
                local.state = LocalState::Removing;
                steps.push(Step::Act(VmAction::Remove { vm: *id, epoch: local.epoch }));
            }
        }
        steps
    }

    fn reconcile_one(&mut self, vm: &VmRecord, now: Mono) -> Option<Step> {
        let known = self.local.get(&vm.id).copied();
        // A VM that was removed counts as unknown, unless it is to be deleted.
        let local = known.filter(|local| local.state != LocalState::Gone);
        let current = local.is_some_and(|local| local.epoch == vm.epoch && local.incarnation == vm.incarnation);
        match vm.desired {
            VmDesired::Deleted => match known {
                // A removal under an earlier assignment does not count for this one.
                Some(LocalVm { state: LocalState::Removing | LocalState::Gone, epoch, .. }) if epoch == vm.epoch => {
                    None
                }
                _ => Some(self.act(vm, LocalState::Removing, VmAction::Remove { vm: vm.id, epoch: vm.epoch })),
            },
            VmDesired::Stopped => match local.map(|local| local.state) {
                // It runs under an assignment that the cluster has forgotten, as after a recovery from an older log, and can
                // only be stopped under that one.
                Some(LocalState::Up) if local.is_some_and(|local| local.epoch < vm.epoch) => {
                    Some(self.stop_earlier_start(vm.id, local?, STOP_GRACE_MS))
                }
                Some(LocalState::Up) => Some(self.act(vm, LocalState::Stopping, stop(vm))),
                Some(LocalState::Down) | None if vm.phase == VmPhase::Stopping => {
                    Some(report_step(vm, VmReportEvent::Stopped))
                }
                _ => None,
            },
            VmDesired::Running => match (vm.phase, local.map(|local| local.state)) {
                (VmPhase::Starting | VmPhase::Restarting, None | Some(LocalState::Down)) if !current => {
                    let pause_ends = *self.pauses.entry(vm.start_id()).or_insert(now.plus(vm.restart_pause()));
                    let lease = self.leases.of(vm, now).filter(|_| pause_ends <= now && !self.holds_starts)?;
                    if lease == VmLease::Unlimited {
                        self.unlimited.insert(vm.start_id());
                    }
                    Some(self.act(vm, LocalState::Up, VmAction::Start(start(vm, lease))))
                }
                // An older start still runs: it must end before the next one begins.
                (VmPhase::Starting | VmPhase::Restarting | VmPhase::Stopping, Some(LocalState::Up)) if !current => {
                    mark(Mark::VmOldStartStillRuns);
                    Some(self.stop_earlier_start(vm.id, local?, 0))
                }
                // It was still waiting for its lease.
                (VmPhase::Stopping, None) if vm.service.is_some() => Some(report_step(vm, VmReportEvent::Stopped)),
                (VmPhase::Booting | VmPhase::Running | VmPhase::Stopping, None) => {
                    mark(Mark::VmFoundGone);
                    Some(report_step(vm, VmReportEvent::Exited { reason: "gone after the node restarted".into() }))
                }
                (VmPhase::Stopping, Some(LocalState::Up)) if current => {
                    Some(self.act(vm, LocalState::Stopping, stop(vm)))
                }
                // Started, stopped and started again while this node heard nothing: that start never ran here.
                (VmPhase::Stopping, Some(LocalState::Down)) if !current => {
                    Some(report_step(vm, VmReportEvent::Stopped))
                }
                _ => None,
            },
        }
    }

    /// Stops a guest that runs under an earlier epoch or incarnation than the table's.
    fn stop_earlier_start(&mut self, vm: VmId, earlier: LocalVm, grace_ms: u64) -> Step {
        self.local.insert(vm, LocalVm { state: LocalState::Stopping, ..earlier });
        Step::Act(VmAction::Stop { vm, epoch: earlier.epoch, incarnation: earlier.incarnation, grace_ms })
    }

    fn act(&mut self, vm: &VmRecord, state: LocalState, action: VmAction) -> Step {
        self.local.insert(vm.id, LocalVm { epoch: vm.epoch, incarnation: vm.incarnation, state });
        Step::Act(action)
    }
}

fn start(vm: &VmRecord, lease: VmLease) -> VmStart {
    VmStart {
        vm: vm.id,
        name: vm.name.clone(),
        epoch: vm.epoch,
        incarnation: vm.incarnation,
        spec: vm.start_spec(),
        is_resumed: vm.suspended().is_some(),
        volumes: vm.volume_grants().to_vec(),
        mobility: vm.mobility().cloned(),
        lease,
    }
}

fn stop(vm: &VmRecord) -> VmAction {
    let options = vm.spec.options.as_deref();
    let usual = match vm.spec.imported_image().map(|image| image.kind) {
        Some(ImageKind::System) => SYSTEM_STOP_GRACE_MS,
        _ => STOP_GRACE_MS,
    };
    let grace_ms = options.and_then(|options| options.program.stop_grace_ms).unwrap_or(usual);
    VmAction::Stop { vm: vm.id, epoch: vm.epoch, incarnation: vm.incarnation, grace_ms }
}

fn report_step(vm: &VmRecord, event: VmReportEvent) -> Step {
    Step::Report(VmReport { vm: vm.id, epoch: vm.epoch, incarnation: vm.incarnation, event })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Assignment, VmSpec, lifecycle};
    use base::Wall;

    fn assigned() -> VmRecord {
        VmRecord {
            id: VmId(1),
            name: "web".into(),
            spec: VmSpec { cpus: 1, memory_mib: 128, image: "minimal".into(), node: None, options: None },
            desired: VmDesired::Running,
            phase: VmPhase::Starting,
            assignment: Some(Assignment { node: NodeId(1), epoch: VmEpoch(1) }),
            incarnation: VmIncarnation(1),
            reason: String::new(),
            created: Wall(0),
            changed: Wall(0),
            restarts: 0,
            epoch: VmEpoch(1),
            placement: String::new(),
            leaves: false,
            service: None,
        }
    }

    fn tell(reconciler: &mut Reconciler, vm: &mut VmRecord, incarnation: u64, event: VmReportEvent) {
        let report = VmReport { vm: vm.id, epoch: VmEpoch(1), incarnation: VmIncarnation(incarnation), event };
        reconciler.reported(&report);
        lifecycle::report(vm, NodeId(1), &report, Wall(1));
    }

    #[test]
    fn a_start_waits_until_the_earlier_process_can_report_no_more() {
        let (mut reconciler, vm) = (Reconciler { holds_starts: true, ..Reconciler::default() }, assigned());
        assert_eq!(reconciler.reconcile(NodeId(1), [&vm].into_iter(), Mono(0)), []);
        reconciler.holds_starts = false;
        assert_eq!(
            reconciler.reconcile(NodeId(1), [&vm].into_iter(), Mono(0)),
            [Step::Act(VmAction::Start(start(&vm, VmLease::Unlimited)))]
        );
    }

    #[test]
    fn each_action_is_asked_for_once() {
        let (mut reconciler, mut vm) = (Reconciler::default(), assigned());
        assert_eq!(
            reconciler.reconcile(NodeId(1), [&vm].into_iter(), Mono(0)),
            [Step::Act(VmAction::Start(start(&vm, VmLease::Unlimited)))]
        );
        assert_eq!(reconciler.reconcile(NodeId(1), [&vm].into_iter(), Mono(0)), []);
        tell(&mut reconciler, &mut vm, 1, VmReportEvent::Ready);
        assert_eq!(reconciler.reconcile(NodeId(1), [&vm].into_iter(), Mono(0)), []);
        lifecycle::stop(&mut vm, Wall(2));
        assert_eq!(reconciler.reconcile(NodeId(1), [&vm].into_iter(), Mono(0)), [Step::Act(stop(&vm))]);
        assert_eq!(reconciler.reconcile(NodeId(1), [&vm].into_iter(), Mono(0)), []);
        tell(&mut reconciler, &mut vm, 1, VmReportEvent::Stopped);
        assert_eq!((vm.phase, reconciler.running()), (VmPhase::Stopped, 0));
        assert_eq!(reconciler.reconcile(NodeId(1), [&vm].into_iter(), Mono(0)), []);
    }

    #[test]
    fn a_killed_vm_is_started_again_under_the_next_incarnation() {
        let (mut reconciler, mut vm) = (Reconciler::default(), assigned());
        reconciler.reconcile(NodeId(1), [&vm].into_iter(), Mono(0));
        tell(&mut reconciler, &mut vm, 1, VmReportEvent::Exited { reason: "killed".into() });
        let steps = reconciler.reconcile(NodeId(1), [&vm].into_iter(), Mono(0));
        assert_eq!(steps, [Step::Act(VmAction::Start(start(&vm, VmLease::Unlimited)))]);
        assert_eq!(vm.incarnation, VmIncarnation(2));
    }

    #[test]
    fn after_a_restart_of_the_process_a_vm_that_is_gone_is_reported() {
        let mut vm = assigned();
        vm.phase = VmPhase::Running;
        let steps = Reconciler::default().reconcile(NodeId(1), [&vm].into_iter(), Mono(0));
        assert!(matches!(&steps[..], [Step::Report(VmReport { event: VmReportEvent::Exited { .. }, .. })]));
    }

    #[test]
    fn a_start_that_was_stopped_and_wanted_again_before_this_node_heard_of_it_ends_and_begins() {
        let (mut reconciler, mut vm) = (Reconciler::default(), assigned());
        reconciler.reconcile(NodeId(1), [&vm].into_iter(), Mono(0));
        lifecycle::stop(&mut vm, Wall(2));
        tell(&mut reconciler, &mut vm, 1, VmReportEvent::Stopped);
        for change in [lifecycle::start, lifecycle::stop, lifecycle::start] {
            change(&mut vm, Wall(3));
        }
        assert_eq!((vm.phase, vm.incarnation), (VmPhase::Stopping, VmIncarnation(2)));
        let steps = reconciler.reconcile(NodeId(1), [&vm].into_iter(), Mono(0));
        assert_eq!(steps, [report_step(&vm, VmReportEvent::Stopped)]);
        tell(&mut reconciler, &mut vm, 2, VmReportEvent::Stopped);
        assert_eq!(vm.incarnation, VmIncarnation(3));
        let steps = reconciler.reconcile(NodeId(1), [&vm].into_iter(), Mono(0));
        assert_eq!(steps, [Step::Act(VmAction::Start(start(&vm, VmLease::Unlimited)))]);
    }

    #[test]
    fn a_deadline_is_lifted_once_each_time_a_lease_ends() {
        let mut reconciler = Reconciler::default();
        let mut vm = assigned();
        tell(&mut reconciler, &mut vm, 1, VmReportEvent::Ready);
        for (fencing, lifted) in
            [(Fencing::On, 0), (Fencing::Off, 1), (Fencing::Off, 0), (Fencing::Requested, 0), (Fencing::Off, 1)]
        {
            vm.service.get_or_insert_default().fencing = fencing;
            reconciler.reconcile(NodeId(1), [&vm].into_iter(), Mono(0));
            assert_eq!(reconciler.lift_deadlines(NodeId(1), [&vm].into_iter()).len(), lifted);
            assert_eq!(reconciler.is_unlimited(vm.start_id()), fencing == Fencing::Off);
        }
    }

    #[test]
    fn an_adopted_vm_is_left_running() {
        let (mut reconciler, mut vm) = (Reconciler::default(), assigned());
        vm.phase = VmPhase::Running;
        tell(&mut reconciler, &mut vm, 1, VmReportEvent::Ready);
        assert_eq!(reconciler.reconcile(NodeId(1), [&vm].into_iter(), Mono(0)), []);
    }

    #[test]
    fn a_vm_that_is_gone_is_not_removed_again_while_the_table_still_holds_it() {
        let (mut reconciler, mut vm) = (Reconciler::default(), assigned());
        tell(&mut reconciler, &mut vm, 1, VmReportEvent::Ready);
        lifecycle::delete(&mut vm, Wall(2));
        let remove = Step::Act(VmAction::Remove { vm: vm.id, epoch: VmEpoch(1) });
        assert_eq!(reconciler.reconcile(NodeId(1), [&vm].into_iter(), Mono(0)), [remove]);
        // The table learns of it only when the report is committed, which may take long.
        let gone =
            VmReport { vm: vm.id, epoch: VmEpoch(1), incarnation: VmIncarnation(1), event: VmReportEvent::Removed };
        reconciler.reported(&gone);
        assert_eq!(reconciler.reconcile(NodeId(1), [&vm].into_iter(), Mono(0)), []);
        assert_eq!(reconciler.reconcile(NodeId(1), [].into_iter(), Mono(0)), []);
        assert!(reconciler.local.is_empty(), "forgotten once the table has let go of it");
    }

    #[test]
    fn a_vm_that_is_no_longer_ours_is_removed() {
        let (mut reconciler, mut vm) = (Reconciler::default(), assigned());
        tell(&mut reconciler, &mut vm, 1, VmReportEvent::Ready);
        vm.assignment = Some(Assignment { node: NodeId(2), epoch: VmEpoch(2) });
        let remove = Step::Act(VmAction::Remove { vm: vm.id, epoch: VmEpoch(1) });
        assert_eq!(reconciler.reconcile(NodeId(1), [&vm].into_iter(), Mono(0)), [remove]);
        assert_eq!(reconciler.reconcile(NodeId(1), [&vm].into_iter(), Mono(0)), []);
    }
}
