//! The reconciler's part in a [move](crate::migration), as its source or its target.
//!
//! A halted guest runs again only for a decision in the tables, never for a timeout. A process that finds an undecided move at
//! its start cannot finish the copy. It asks for an abort, and keeps all files until it sees the decision.

use base::simulation::{Plant, planted};
use base::{Mono, NodeId};

use super::{LocalState, LocalVm, Reconciler, Step, report_step, start};
use crate::migration::{Migration, MigrationAction, MigrationReport, Stage};
use crate::{VmAction, VmLease, VmRecord, VmReportEvent};

/// What this process has last done for the move with this id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LocalMove {
    id: u64,
    done: Done,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Done {
    Began,
    Abandoned,
    /// It has acted on the decision.
    Settled,
}

/// Whether the rest of the reconciler may touch the VM's guest and files.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Claim {
    Free,
    Held,
}

impl Reconciler {
    pub(super) fn reconcile_move(&mut self, me: NodeId, vm: &VmRecord, now: Mono, steps: &mut Vec<Step>) -> Claim {
        let migration = vm.migration().filter(|it| [it.from, it.to].contains(&me));
        let known = self.moves.get(&vm.id).filter(|known| Some(known.id) == migration.map(|it| it.id));
        let done = known.map(|known| known.done);
        let claim = match migration {
            Some(migration) if migration.from == me => {
                steps.extend(self.as_source(vm, migration, done));
                Claim::Free
            }
            Some(migration) => self.as_target(vm, migration, done, now, steps),
            None => Claim::Free,
        };
        if claim == Claim::Free && matches!(self.state_of(vm), Some(LocalState::Receiving | LocalState::Arriving)) {
            // The copy is of a move that is over, and the VM may have been assigned to this node since.
            let epoch = self.local[&vm.id].epoch;
            self.local.entry(vm.id).and_modify(|local| local.state = LocalState::Removing);
            steps.push(Step::Act(VmAction::Remove { vm: vm.id, epoch }));
        }
        claim
    }

    fn as_source(&mut self, vm: &VmRecord, migration: &Migration, done: Option<Done>) -> Option<Step> {
        let Migration { id, guest, to, .. } = *migration;
        match (&migration.stage, done) {
            (Stage::Copying, None) if !self.has_reconciled => Some(self.abandon(vm, id, "source")),
            (Stage::Copying, None) if self.runs(guest) => {
                Some(self.do_for_move(vm, id, Done::Began, MigrationAction::Send { id, guest, to }))
            }
            (Stage::Copying, Some(Done::Abandoned)) if planted(Plant::MoveResumedUndecided) => {
                Some(self.do_for_move(vm, id, Done::Settled, MigrationAction::Resume { guest }))
            }
            (Stage::Aborted { .. }, None | Some(Done::Began | Done::Abandoned)) if self.runs(guest) => {
                Some(self.do_for_move(vm, id, Done::Settled, MigrationAction::Resume { guest }))
            }
            // After a commit the VM is no longer this node's, and its halted guest is removed like any other stray.
            _ => None,
        }
    }

    fn as_target(
        &mut self,
        vm: &VmRecord,
        migration: &Migration,
        done: Option<Done>,
        now: Mono,
        steps: &mut Vec<Step>,
    ) -> Claim {
        let Migration { id, guest, from, .. } = *migration;
        let local = LocalVm { epoch: guest.epoch, incarnation: guest.incarnation, state: LocalState::Receiving };
        match (&migration.stage, done, self.state_of(vm)) {
            (Stage::Copying, None, _) if !self.has_reconciled => {
                // The earlier process may have left files.
                self.local.entry(vm.id).or_insert(LocalVm { state: LocalState::Down, ..local });
                steps.push(self.abandon(vm, id, "target"));
            }
            (Stage::Copying, None, None | Some(LocalState::Gone)) => {
                self.local.insert(vm.id, local);
                let mut start = start(vm, VmLease::Until(Mono::default()));
                start.volumes.iter_mut().for_each(|grant| grant.revision = id);
                steps.push(self.do_for_move(vm, id, Done::Began, MigrationAction::Receive { id, start, from }));
            }
            // What an earlier move has left here is removed first.
            (Stage::Copying, None, Some(_)) => return Claim::Free,
            (Stage::Copying, Some(Done::Abandoned), _) if planted(Plant::MoveFilesRemovedUndecided) => {
                return Claim::Free;
            }
            (Stage::Copying, Some(_), _) => {}
            (Stage::Committed, Some(Done::Began), Some(LocalState::Receiving)) => {
                let unfenced = planted(Plant::MovedGuestWithoutLease).then_some(VmLease::Unlimited);
                if let Some(lease) = unfenced.or(self.leases.of(vm, now)) {
                    if lease == VmLease::Unlimited {
                        self.unlimited.insert(guest);
                    }
                    self.local.insert(vm.id, LocalVm { state: LocalState::Arriving, ..local });
                    steps.push(self.do_for_move(vm, id, Done::Settled, MigrationAction::Continue { id, guest, lease }));
                }
            }
            // A stop waits until the guest runs, and can write out its disks.
            (Stage::Committed, _, Some(LocalState::Arriving)) => {}
            (Stage::Committed, None | Some(Done::Abandoned), Some(state))
            | (Stage::Committed, Some(Done::Began), Some(state @ LocalState::Down)) => {
                self.moves.insert(vm.id, LocalMove { id, done: Done::Settled });
                let event = match state {
                    LocalState::Up => VmReportEvent::Migration(id, MigrationReport::Arrived { pause_ms: None }),
                    _ => VmReportEvent::Exited { reason: "its new node restarted as it arrived".into() },
                };
                steps.push(report_step(vm, event));
                return Claim::Free;
            }
            _ => return Claim::Free,
        }
        Claim::Held
    }

    fn state_of(&self, vm: &VmRecord) -> Option<LocalState> {
        self.local.get(&vm.id).map(|local| local.state)
    }

    fn do_for_move(&mut self, vm: &VmRecord, id: u64, done: Done, action: MigrationAction) -> Step {
        self.moves.insert(vm.id, LocalMove { id, done });
        Step::Act(VmAction::Migrate(action))
    }

    fn abandon(&mut self, vm: &VmRecord, id: u64, role: &str) -> Step {
        self.moves.insert(vm.id, LocalMove { id, done: Done::Abandoned });
        let reason = format!("muster has restarted on the {role}");
        report_step(vm, VmReportEvent::Migration(id, MigrationReport::Failed { reason }))
    }
}
