//! Tells [`crate::check::moves`] what hosts and the cluster do, and checks what needs a view of the whole world.

use base::{GroupId, NodeId, StartId, VmId};
use compute::migration::{DRAIN_MOVES_MAX, Migration, MigrationAction, Stage};
use compute::{VmAction, VmDesired, VmPhase, VmRecord};
use metadata::{Command, Metadata, NodeLifecycle};

use super::strikes::Moment;
use crate::check::moves::{DECIDED, Data, Decision, ENDS, HARMLESS, KEPT, NEWEST, ONE_GUEST, PATIENT, THROTTLED};
use crate::node::SimNode;
use crate::queue::NodeIx;
use crate::time::{Nanos, ms};
use crate::world::World;

/// How long one leader may leave a move undecided while the process of one of its hosts is gone.
const DECIDES_WITHIN: Nanos = ms(7_500);
/// How long a move may take under one leader while both processes run. They may be cut off for half of that time.
const ENDS_WITHIN: Nanos = ms(26_000);
/// From an abort until the guest runs again. Its lease may have to be renewed by a new leader first.
const RESUMES_WITHIN: Nanos = ms(6_000);

/// A move, and the circumstances under which its time is counted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Wait {
    id: u64,
    term: u64,
    absent: Option<NodeId>,
}

impl World {
    /// A host is about to carry out an action.
    pub fn moves_before_action(&mut self, node: NodeIx, action: &VmAction) {
        let host = &self.nodes[node].host;
        match *action {
            VmAction::Migrate(MigrationAction::Send { guest, .. } | MigrationAction::Resume { guest }) => {
                let Some(id) = host.halted_by(guest) else { return };
                let verdict = self.checks.moves.released(self.nodes[node].id(), id, Decision::Abort);
                self.check(DECIDED, verdict);
                self.use_data(node, guest.vm);
                self.count("halted guests resumed");
            }
            VmAction::Migrate(MigrationAction::Continue { id, .. }) => {
                let verdict = self.checks.moves.released(self.nodes[node].id(), id, Decision::Commit);
                self.check(DECIDED, verdict);
            }
            VmAction::Remove { vm, .. } => {
                let verdict = self.may_remove(node, vm);
                self.check(KEPT, verdict);
                self.checks.moves.deleted(self.nodes[node].id(), |data| data.vm() == Some(vm));
            }
            _ => {}
        }
    }

    /// A host has carried out an action.
    pub fn moves_after_action(&mut self, node: NodeIx, action: &VmAction) {
        let host = &self.nodes[node].host;
        match *action {
            VmAction::Start(ref start) if host.running().contains_key(&start.vm) => self.use_data(node, start.vm),
            VmAction::Migrate(MigrationAction::Continue { id, guest, .. }) if host.has(guest) => {
                self.check_one_guest(guest);
                self.use_data(node, guest.vm);
                self.move_reaches(Moment::Continued, guest.vm, id);
            }
            VmAction::Migrate(MigrationAction::Resume { guest }) => self.check_one_guest(guest),
            VmAction::Migrate(ref action) => self.begin_copy(node, action),
            _ => {}
        }
    }

    fn check_one_guest(&mut self, guest: StartId) {
        let hosts = self.hosts_executing(guest);
        if hosts.len() > 1 {
            self.fail(ONE_GUEST, format!("{guest:?} executes at {hosts:?}"));
        }
    }

    fn hosts_executing(&self, guest: StartId) -> Vec<NodeIx> {
        let hosts = self.nodes.iter().filter(|it| it.host.has(guest) && it.executes(guest.vm, self.queue.now));
        hosts.map(|it| it.ix).collect()
    }

    fn use_data(&mut self, node: NodeIx, vm: VmId) {
        for data in self.nodes[node].host.data(vm) {
            let verdict = self.checks.moves.used(self.nodes[node].id(), data);
            self.check(NEWEST, verdict);
        }
    }

    /// Either host may end up with the guest until the move is decided, the target only if it has reported a whole copy.
    fn may_remove(&self, node: NodeIx, vm: VmId) -> Result<(), String> {
        let record = self.checks.commands.last().and_then(|state| state.vms.get(&vm));
        let Some(record) = record.filter(|it| it.is_moving() && it.desired != VmDesired::Deleted) else {
            return Ok(());
        };
        let Some(migration) = record.migration() else { return Ok(()) };
        let me = self.nodes[node].id();
        if record.is_on(me) || (migration.to == me && self.moves.received.get(&vm) == Some(&migration.id)) {
            return Err(format!("n{node} removes VM {} during {migration:?}", record.name));
        }
        Ok(())
    }

    /// An entry of `__meta` was committed.
    pub fn moves_see_command(&mut self, index: u64, before: Option<&Metadata>) {
        let (Some(before), Some(after)) = (before, self.checks.commands.last()) else { return };
        if before.vms.ptr_eq(&after.vms) {
            return;
        }
        let after = after.clone();
        for vm in after.vms.values() {
            let Some(earlier) = before.vms.get(&vm.id) else { continue };
            self.check(KEPT, keeps_root(earlier, vm, before));
            if matches!(self.checks.commands.command(index), Some(Command::EvictVm { vm: id, .. }) if *id == vm.id) {
                self.check_eviction(earlier, before);
            }
            if let Some(migration) = vm.last_migration().filter(|it| !has_stage_of(earlier, it)) {
                self.move_changed(index, migration, earlier, &after);
            }
        }
    }

    fn move_changed(&mut self, index: u64, migration: &Migration, earlier: &VmRecord, state: &Metadata) {
        let verdict = self.checks.moves.observed(migration);
        self.check(DECIDED, verdict);
        let moment = match migration.stage {
            Stage::Copying => {
                if earlier.migration().is_some_and(|it| (it.from, it.to) == (migration.to, migration.from)) {
                    self.count("moves back begun");
                }
                // Users wrap their commands in `Once`.
                if matches!(self.checks.commands.command(index), Some(Command::MoveVm { .. })) {
                    self.check_drain(migration, state);
                }
                Moment::Begun
            }
            Stage::Committed => Moment::Committed,
            Stage::Arrived { .. } => {
                self.count("guests moved");
                Moment::Arrived
            }
            Stage::Aborted { .. } => {
                self.count("moves aborted");
                Moment::Aborted
            }
        };
        for volume in state.volumes_of(earlier).filter(|it| it.replication.is_none()) {
            let verdict = self.checks.moves.has_newest(volume.node, Data::Volume(volume.id));
            self.check(NEWEST, verdict.map_err(|why| format!("the record of volume {} is wrong: {why}", volume.name)));
            if moment == Moment::Committed {
                self.count("local volumes moved");
            }
        }
        self.move_reaches(moment, earlier.id, migration.id);
    }

    /// A target that merely restarts is worth waiting for.
    fn check_eviction(&mut self, vm: &VmRecord, state: &Metadata) {
        let source = vm.assignment.and_then(|it| self.machine_of(it.node));
        let drains =
            |it: &&SimNode| state.nodes.get(&it.id()).is_some_and(|it| it.lifecycle == NodeLifecycle::Draining);
        let is_heard = source.filter(drains).is_some_and(|it| self.meta_leader() == Some(it.ix));
        let has_failed = vm.migration().is_some_and(|it| !it.failed_on.is_empty());
        let is_movable = vm.name.contains("leased") && vm.phase == VmPhase::Running && !has_failed && is_heard;
        let restarts = |it: &&SimNode| it.core.is_none() && !it.retired && state.takes_replicas(it.id());
        if let Some(target) = self.nodes.iter().find(restarts).filter(|_| is_movable && self.is_calm()).map(|it| it.ix)
        {
            self.fail(PATIENT, format!("n{target} only restarts, and a drain ends {vm:?}"));
        }
    }

    fn check_drain(&mut self, begun: &Migration, state: &Metadata) {
        self.count("moves of drains");
        self.moves.of_drains.insert(begun.guest.vm, begun.id);
        let open = state.vms.values().filter_map(VmRecord::migration).filter(|it| it.stage == Stage::Copying);
        let of_drain =
            |it: &&Migration| it.from == begun.from && self.moves.of_drains.get(&it.guest.vm) == Some(&it.id);
        let open: Vec<_> = open.filter(of_drain).collect();
        if open.len() > DRAIN_MOVES_MAX {
            self.fail(THROTTLED, format!("{open:?}"));
        }
    }

    /// Other faults may keep a leader from doing anything, so in their runs only the finale waits for moves.
    pub(super) fn check_moves_end(&mut self, state: &Metadata) {
        let earlier = std::mem::take(&mut self.moves.waits);
        if !self.is_calm() || self.meta_leader().is_none() {
            return;
        }
        let now = self.queue.now;
        let term = self.checks.elections.term_of(GroupId::META);
        for migration in state.vms.values().filter(|vm| vm.is_moving()).filter_map(VmRecord::migration) {
            let is_absent = |node: &NodeId| self.machine_of(*node).is_none_or(|it| it.core.is_none());
            let absent = [migration.to, migration.from].into_iter().find(is_absent);
            let limit = match (absent, &migration.stage) {
                (Some(_), Stage::Copying) => DECIDES_WITHIN,
                // Like any other VM, it waits for its node or for the end of its lease.
                (Some(node), _) if node == migration.to => continue,
                _ => ENDS_WITHIN,
            };
            let wait = Wait { id: migration.id, term, absent };
            let since = earlier.get(&wait).copied().unwrap_or(now);
            self.moves.waits.insert(wait, since);
            if now > since + limit {
                self.fail(ENDS, format!("{wait:?} has lasted for {} ms: {migration:?}", (now - since) / ms(1)));
            }
        }
    }

    pub(super) fn check_spared(&mut self, state: &Metadata) {
        let Some((migration, aborted_at)) = self.moves.spared.take() else { return };
        let now = self.queue.now;
        let guest = migration.guest;
        let aborted_at = match self.checks.moves.decision(migration.id) {
            Some(Decision::Commit) => return,
            Some(Decision::Abort) => aborted_at.or(Some(now)),
            None => None,
        };
        let vm = state.vms.get(&guest.vm);
        if !vm.is_some_and(|vm| vm.start_id() == guest && vm.phase == VmPhase::Running) {
            self.fail(HARMLESS, format!("{migration:?} has ended its guest: {vm:?}"));
        } else if aborted_at.is_some() && !self.hosts_executing(guest).is_empty() {
            self.count("guests that outlived a target");
        } else if aborted_at.is_some_and(|at| now > at + RESUMES_WITHIN) {
            self.fail(HARMLESS, format!("{migration:?} is aborted, and its guest does not run"));
        } else {
            self.moves.spared = Some((migration, aborted_at));
        }
    }

    /// A move that has not ended, or something that one has left behind. The finale itself looks for halted guests.
    pub fn unsettled_move(&self, state: &Metadata) -> Option<String> {
        let has_host = |vm: &&VmRecord| vm.reporting_node().and_then(|node| self.machine_of(node)).is_some();
        if let Some(vm) = state.vms.values().filter(has_host).find(|vm| vm.is_moving()) {
            return Some(format!("VM {} is still moving: {:?}", vm.name, vm.migration()));
        }
        for host in state.vm_hosts(None, |_| true) {
            let assigned = state.vms.values().filter(|vm| vm.is_on(host.node)).map(|vm| vm.spec.memory_mib);
            if host.used_mib != assigned.fold(0, u64::saturating_add) {
                return Some(format!("{} still keeps memory for a move", host.name));
            }
        }
        for it in self.nodes.iter().filter(|it| !it.retired) {
            if let Some(transfer) = it.host.transfers.values().next() {
                return Some(format!("n{} still has {transfer:?}", it.ix));
            }
        }
        let is_left_over = |(node, data): &(NodeId, Data)| {
            self.machine_of(*node).is_some_and(|machine| match *data {
                Data::Memory(StartId { vm, .. }) | Data::Root(vm, _) => {
                    machine.host.is_watched(vm) && !state.vms.get(&vm).is_some_and(|vm| vm.is_on(*node))
                }
                Data::Volume(id) => !state.volumes_on(*node).any(|it| it.id == id && !it.is_leftover()),
            })
        };
        let (node, data) = self.checks.moves.copies().find(is_left_over)?;
        Some(format!("node {node} still has a copy of {data:?}"))
    }
}

fn has_stage_of(vm: &VmRecord, migration: &Migration) -> bool {
    vm.last_migration().is_some_and(|it| it.id == migration.id && it.stage == migration.stage)
}

/// A VM that loses its assignment loses its root disk. No simulated user asks for that, so the only reasons are a dead
/// node and a first start that fails.
fn keeps_root(before: &VmRecord, after: &VmRecord, state: &Metadata) -> Result<(), String> {
    let node = before.assignment.and_then(|assignment| state.nodes.get(&assignment.node));
    let has_node = node.is_some_and(|node| node.lifecycle != NodeLifecycle::Removing);
    if before.spec.keeps_root() && has_node && after.assignment.is_none() && after.failed_starts().is_empty() {
        return Err(format!("VM {} loses its root disk: {}", after.name, after.reason));
    }
    Ok(())
}
