//! A start that fails is tried on the other nodes: its port, address, disk space or kernel may be missing only on one.
//! This runs inside apply, from cluster version 4 on.
//!
//! Placement prefers nodes that have not failed. The search ends when none is left, or when one fails a second time
//! because no other could take the VM. The failure then counts as usual.

use base::{NodeId, Wall};
use minicbor::{Decode, Encode};

use crate::lifecycle::{self, Outcome};
use crate::service::shortened;
use crate::{VmDesired, VmPhase, VmRecord, VmReport, VmReportEvent};

/// Characters that are kept of each node's reason.
const REASON_CHARS_MAX: usize = 300;

/// A node that could not start a VM.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct FailedStart {
    #[n(0)]
    pub node: NodeId,
    /// A sentence with the node's name and the cause.
    #[n(1)]
    pub reason: String,
}

impl VmRecord {
    /// The starts that have failed in the current search for a node.
    #[must_use]
    pub fn failed_starts(&self) -> &[FailedStart] {
        self.service.as_ref().and_then(|service| service.failed_starts.as_deref()).unwrap_or_default()
    }

    /// Whether it loses nothing on another node. A kept root is empty as long as every start has failed.
    fn can_start_elsewhere(&self) -> bool {
        let never_ran = self.incarnation.0 == self.failed_starts().len() as u64 + 1;
        let has_no_local_volume = self
            .spec
            .options
            .as_ref()
            .is_some_and(|options| options.disks.volumes.iter().all(|it| self.is_replicated(it)));
        has_no_local_volume && self.spec.node.is_none() && (never_ran || !self.spec.keeps_root())
    }
}

/// Applies a report of the node `name`, like [`lifecycle::report`]. `hosts` are the nodes that run VMs.
pub fn report(vm: &mut VmRecord, node: NodeId, name: &str, report: &VmReport, hosts: &[NodeId], now: Wall) -> Outcome {
    let is_current = vm.is_on(node) && (vm.epoch, vm.incarnation) == (report.epoch, report.incarnation);
    let starts = vm.desired == VmDesired::Running
        && matches!(vm.phase, VmPhase::Starting | VmPhase::Restarting | VmPhase::Booting);
    let reason = match &report.event {
        VmReportEvent::Failed { reason } if is_current && starts && vm.can_start_elsewhere() => reason,
        _ => return lifecycle::report(vm, node, report, now),
    };
    let service = vm.service.get_or_insert_default();
    let mut failed = service.failed_starts.take().unwrap_or_default();
    let is_untried = |host: NodeId| failed.iter().all(|start| start.node != host);
    if is_untried(node) && hosts.iter().any(|host| *host != node && is_untried(*host)) {
        let reason = format!("it did not start on {name}: {reason:.REASON_CHARS_MAX$}");
        failed.push(FailedStart { node, reason: reason.clone() });
        service.failed_starts = Some(failed);
        return lifecycle::unassigned(vm, &reason, now);
    }
    let others: String =
        failed.iter().filter(|start| start.node != node).flat_map(|start| ["; ", &start.reason]).collect();
    let event = VmReportEvent::Failed { reason: format!("{reason}{}", shortened(&others)) };
    lifecycle::report(vm, node, &VmReport { event, ..report.clone() }, now)
}
