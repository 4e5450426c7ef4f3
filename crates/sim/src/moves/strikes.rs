//! Strikes at a chosen step of a move, one after the other. The ordinary faults would hardly ever hit the few milliseconds
//! between two steps.

use base::{GroupId, VmId};
use compute::VmReportEvent;
use compute::migration::Migration;
use metadata::{Command, MoveChange};
use multiraft::Role;

use super::MoveEvent;
use crate::queue::{Ev, NodeIx};
use crate::schedule::{End, Shot};
use crate::time::{Nanos, ms, us};
use crate::vmhost::report_of;
use crate::world::World;

const FIRST: Nanos = ms(3_000);
/// Long enough for a lease to expire, and for every host to lose its patience.
const LONG: Nanos = ms(13_000);
const BETWEEN: Nanos = ms(1_000);

/// The steps of a move.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Moment {
    Begun,
    Copying,
    Halted,
    /// The target has everything, and has not said so.
    Loaded,
    Received,
    Committed,
    Continued,
    Arrived,
    Aborted,
}

const MOMENTS: [Moment; 9] = [
    Moment::Begun,
    Moment::Copying,
    Moment::Halted,
    Moment::Loaded,
    Moment::Received,
    Moment::Committed,
    Moment::Continued,
    Moment::Arrived,
    Moment::Aborted,
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Victim {
    Source,
    Target,
    BothHosts,
    Leader,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outage {
    Kill,
    PowerLoss,
    CutOff,
    Freeze,
    /// Also stands for a shim that dies, which takes its hypervisor along.
    KillHypervisor,
}

/// Processes that restart have the most to get wrong, so they are killed most often.
const OUTAGES: [Outage; 7] = [
    Outage::Kill,
    Outage::Kill,
    Outage::Kill,
    Outage::PowerLoss,
    Outage::CutOff,
    Outage::Freeze,
    Outage::KillHypervisor,
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Blow {
    Outage(Outage, Victim),
    Cancel,
    Stop,
    Update,
    Delete,
    DrainTarget,
}

/// A blow that waits for the next move to reach its moment.
#[derive(Clone, Copy)]
pub(super) struct Trap {
    moment: Moment,
    blow: Blow,
}

impl World {
    pub(super) fn meta_leader(&self) -> Option<NodeIx> {
        let term = self.checks.elections.term_of(GroupId::META);
        self.nodes.iter().position(|it| {
            let status = it.core.as_ref().and_then(|core| core.raft_status(GroupId::META));
            it.runs() && status.is_some_and(|status| status.role == Role::Leader && status.term == term)
        })
    }

    pub(super) fn set_trap(&mut self) {
        let is_due = self.queue.now >= self.moves.until.max(FIRST) && self.finale.began.is_none();
        if !is_due || self.cfg.faults.0.is_empty() || self.moves.trap.is_some() || self.moves.spared.is_some() {
            return;
        }
        if self.random.chance(200_000)
            && let Some(node) = self.some_running()
        {
            let lasts = ms(self.random.between(300, 5_000));
            self.suffer(Shot::Drain { node, lasts });
        }
        let outage = self.pick(&OUTAGES);
        let victim = self.pick(&[Victim::Source, Victim::Target, Victim::Target, Victim::BothHosts, Victim::Leader]);
        let blow = if self.random.chance(700_000) {
            outage.zip(victim).map(|(outage, victim)| Blow::Outage(outage, victim))
        } else {
            self.pick(&[Blow::Cancel, Blow::Cancel, Blow::Stop, Blow::Update, Blow::Delete, Blow::DrainTarget])
        };
        self.moves.trap = self.pick(&MOMENTS).zip(blow).map(|(moment, blow)| Trap { moment, blow });
    }

    pub(super) fn move_reaches(&mut self, moment: Moment, vm: VmId, id: u64) {
        let Some(trap) = self.moves.trap else { return };
        let record = self.checks.commands.last().and_then(|state| state.vms.get(&vm));
        let Some(migration) = record.and_then(|vm| vm.last_migration()).filter(|it| it.id == id).cloned() else {
            return;
        };
        let blow = if trap.moment == moment {
            self.moves.trap = None;
            self.moves.until = self.queue.now + BETWEEN;
            trap.blow
        } else if (trap.moment, moment) == (Moment::Aborted, Moment::Halted) {
            Blow::Cancel
        } else {
            return;
        };
        self.trace.line(self.queue.now, "**", || format!("move {id} has reached {moment:?}: {blow:?}"));
        let delay = us(self.random.between(0, 1_500));
        self.queue.after(delay, Ev::Moves(MoveEvent::Strike(blow, Box::new(migration))));
    }

    pub(super) fn strike_move(&mut self, blow: Blow, migration: &Migration) {
        let state = self.checks.commands.last().filter(|_| self.finale.began.is_none());
        let Some(vm) = state.and_then(|state| state.vms.get(&migration.guest.vm)).cloned() else { return };
        self.count("strikes at moves");
        match blow {
            Blow::Outage(outage, victim) => self.strike_hosts(outage, victim, migration),
            Blow::Cancel => {
                let change = MoveChange::Abort { id: migration.id, reason: "it was cancelled".into() };
                self.command_as_user(Command::MoveVm { guest: migration.guest, change });
            }
            Blow::Stop => self.command_as_user(Command::StopVm { name: vm.name }),
            Blow::Delete => self.command_as_user(Command::DeleteVm { name: vm.name }),
            Blow::Update => {
                // With the same memory, the guest runs on. The user may not have seen the commit yet.
                let mut spec = vm.spec.clone();
                spec.memory_mib += self.random.below(2);
                let stay_on = self.pick(&[vm.assignment.map_or(migration.from, |it| it.node), migration.from]);
                self.command_as_user(Command::UpdateVm { vm: vm.id, revision: vm.revision(), spec, stay_on });
            }
            Blow::DrainTarget => {
                let Some(node) = self.machine_of(migration.to).map(|it| it.ix) else { return };
                let lasts = ms(self.random.between(300, 3_000));
                self.suffer(Shot::Drain { node, lasts });
            }
        }
    }

    fn strike_hosts(&mut self, outage: Outage, victim: Victim, migration: &Migration) {
        let [source, target] = [migration.from, migration.to].map(|node| self.machine_of(node).map(|it| it.ix));
        let victims = match victim {
            Victim::Source => [source, None],
            Victim::Target => [target, None],
            Victim::BothHosts => [source, target],
            Victim::Leader => [self.meta_leader(), None],
        };
        // A drain restarts a guest that it cannot move.
        let stays = source.is_some_and(|node| self.nodes[node].order.is_none());
        // Of two nodes, one is the only voter.
        let leaves_majority = self.nodes.len() > 2 || target != self.meta_leader() && self.meta_leader().is_some();
        if victim == Victim::Target
            && self.is_calm()
            && stays
            && leaves_majority
            && self.checks.moves.decision(migration.id).is_none()
        {
            self.moves.spared = Some((migration.clone(), None));
        }
        let is_long = outage != Outage::KillHypervisor && self.random.chance(200_000);
        let lasts = if is_long { LONG } else { ms(self.random.between(20, 1_500)) };
        // The late writes of a killed process would keep it from starting in the finale.
        let lasts = lasts.min(ms(self.cfg.seconds * 1_000).saturating_sub(self.queue.now));
        self.moves.until = self.queue.now + lasts + BETWEEN;
        for node in victims.into_iter().flatten() {
            match outage {
                Outage::Kill => self.crash(node, End { killed: true, back_in: lasts, again: 0 }),
                Outage::PowerLoss => self.crash(node, End { killed: false, back_in: lasts, again: 0 }),
                Outage::CutOff => self.cut_off(node, lasts),
                Outage::Freeze => self.suffer(Shot::Pause { node, lasts }),
                Outage::KillHypervisor => self.kill_hypervisor(node, migration),
            }
        }
    }

    fn kill_hypervisor(&mut self, node: NodeIx, migration: &Migration) {
        let reason = "the simulated hypervisor was killed";
        let transfer = self.transfer_on(node, migration.guest.vm, migration.id);
        if let Some(incoming) = transfer.filter(|it| it.progress.is_of_target()) {
            self.give_up_copy(node, incoming, reason);
        } else if self.nodes[node].core.is_some() {
            let exited = report_of(migration.guest, VmReportEvent::Exited { reason: reason.into() });
            self.vm_report(node, self.nodes[node].boot, exited);
        }
    }
}
