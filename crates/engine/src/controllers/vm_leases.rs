//! The leader of `__meta` renews the leases of VMs, and takes a VM from its node when its lease has expired.

use base::simulation::{Plant, planted};
use base::{Millis, Mono, NodeId};
use compute::{GrantedLeases, StartId, VmRecord};
use metadata::{Command, Metadata, NodeLifecycle};

use crate::view::{Action, View};

/// Between two looks at all leases.
const INTERVAL: Millis = Millis(100);
/// Expiries per look, so that the work of a flush is bounded.
const EXPIRIES_MAX: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct VmLeases {
    granted: GrantedLeases,
    next: Mono,
    /// The index of the tables at the last look.
    seen: u64,
}

impl VmLeases {
    pub fn drive(&mut self, view: &View<'_>) -> Vec<Action> {
        let now = view.now.mono;
        let idle = self.granted.is_empty() && self.seen == view.metadata.applied;
        if idle || now < self.next || !view.leads_meta() {
            return Vec::new();
        }
        (self.next, self.seen) = (now.plus(INTERVAL), view.metadata.applied);
        let expired = self.granted.expire(view.metadata.vms.values(), now, EXPIRIES_MAX);
        expired.into_iter().map(|start| Action::Propose(Command::ExpireVm { start })).collect()
    }

    /// Returns the leases that are granted. Nothing is written, so this works on a full disk too.
    pub fn renew(&mut self, node: NodeId, mut starts: Vec<StartId>, metadata: &Metadata, now: Mono) -> Vec<StartId> {
        // A node that was declared dead may be alive: it loses its VMs like one that is.
        let removed = |vm: &VmRecord| {
            let node = vm.assignment.and_then(|assignment| metadata.nodes.get(&assignment.node));
            node.is_some_and(|node| node.lifecycle == NodeLifecycle::Removing)
        };
        starts.retain(|start| match metadata.vms.get(&start.vm) {
            // A guest keeps its start when it moves, and its former host may not know yet.
            Some(vm) if vm.start_id() == *start && vm.assignment.is_some_and(|it| it.node != node) => false,
            Some(vm) => !removed(vm) && self.granted.renew(*start, vm, now),
            None => planted(Plant::VmLeaseOfOldEpoch),
        });
        starts
    }
}
