//! One holder per lease, no effect under a stale epoch, and failover in time.

use base::GroupId;
use compute::{Assignment, VmDesired, VmPhase, VmReportEvent, console_epoch};
use metadata::{Command, Metadata};
use stream::BatchHeader;
use wire::{Entry, EntryKind};

use super::outages::Promise;
use crate::node::SimNode;
use crate::workloads::Workload;
use crate::world::World;

impl World {
    /// No guest executes under an assignment that the cluster has ended, whether or not its successor has started.
    pub fn check_holders(&mut self) {
        let Some(state) =
            self.checks.commands.last().filter(|_| self.cfg.has(Workload::Failover) || self.cfg.has(Workload::Moves))
        else {
            return;
        };
        let stale = |it: &SimNode| {
            it.host.running().iter().filter(|(vm, _)| it.executes(**vm, self.queue.now)).find_map(|(vm, (epoch, _))| {
                let holder = state.vms.get(vm).and_then(|vm| vm.assignment);
                let holds = holder == Some(Assignment { node: it.id(), epoch: *epoch });
                (!holds)
                    .then(|| format!("{vm:?} executes on n{} under epoch {epoch}, and belongs to {holder:?}", it.ix))
            })
        };
        if let Some(what) = self.nodes.iter().find_map(stale) {
            self.fail("one holder per lease", what);
        }
    }

    /// An entry of `__meta` was committed.
    pub fn failover_sees_command(&mut self, index: u64) {
        match self.checks.commands.command(index) {
            Some(Command::ExpireVm { .. }) => self.count("VM leases expired"),
            Some(Command::UpdateVm { .. }) => self.count("VMs updated"),
            Some(Command::ReportVm { report, .. }) if report.event == VmReportEvent::Fenced => {
                self.count("running VMs fenced")
            }
            _ => {}
        }
        self.check_holders();
        self.guests_see_command(index);
    }

    /// An entry of a partition was committed.
    pub fn failover_sees_entry(&mut self, group: GroupId, entry: &Entry) {
        self.guests_see_entry(group, entry);
        let Some(last) = self.failover.consoles.get_mut(&group).filter(|_| entry.kind == EntryKind::Batch) else {
            return;
        };
        let Ok(header) = BatchHeader::parse(&entry.data) else { return };
        let epoch = console_epoch(header.producer_id);
        let before = std::mem::replace(last, epoch);
        self.count("console lines");
        if epoch < before {
            self.fail(
                "no effect under a stale epoch",
                format!("group {group}: a line of epoch {epoch} follows {before}"),
            );
        }
    }

    pub(super) fn check_promise(&mut self, state: &Metadata) {
        let now = self.queue.now;
        match self.failover.promise {
            Some(Promise::Moved { vm, from, by }) if now >= by => {
                self.failover.promise = None;
                let Some(vm) = state.vms.get(&vm).filter(|vm| vm.desired == VmDesired::Running) else { return };
                self.count("failovers timed");
                if vm.phase != VmPhase::Running || !self.nodes.iter().any(|it| it.ix != from && it.executes(vm.id, now))
                {
                    self.fail("every runnable VM runs again", format!("n{from} is gone, and this is late: {vm:?}"));
                }
            }
            Some(Promise::NotPaused { node }) => {
                let it = &self.nodes[node];
                if let Some(vm) = it.host.running().keys().find(|vm| !it.executes(**vm, now)) {
                    self.fail("harmless faults pause no guest", format!("{vm:?} on n{node}"));
                }
            }
            _ => {}
        }
    }
}
