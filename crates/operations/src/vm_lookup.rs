//! Finds a VM and its host by name.

use base::{ErrorCode, Millis, Mono, NodeId, VmId};
use compute::{VmPhase, VmRecord};
use metadata::Metadata;
use ports::Ports;
use rpc::{Call, OpError};

use crate::common::{before_deadline, latest};

/// The VM of that name.
pub(crate) fn find<'a>(metadata: &'a Metadata, name: &str) -> Result<&'a VmRecord, OpError> {
    metadata.vm(name).ok_or_else(|| missing(metadata, name))
}

/// There is no such VM.
pub(crate) fn missing(metadata: &Metadata, name: &str) -> OpError {
    let error = OpError::not_found(format!("there is no VM {name:?}"));
    if metadata.jobs.contains_key(name) {
        return error.hint(format!("it is a job; `muster job inspect {name}` lists its VMs"));
    }
    if metadata.apps.contains_key(name) {
        return error.hint(format!(
            "it is an app; `muster app inspect {name}` lists its VMs, and `muster app` has commands for all of them"
        ));
    }
    error.hint("`muster vm list` shows all VMs").suggest(name, metadata.vm_names.keys().map(String::as_str))
}

/// What a call to a guest may fail with, besides [`rpc::READ_ERRORS`].
pub(crate) const GUEST_ERRORS: &[ErrorCode] =
    &[ErrorCode::FailedPrecondition, ErrorCode::OffsetOutOfRange, ErrorCode::UnsupportedVersion];

/// Where a VM's guest runs. The leader is only asked before a refusal, so commands go on without one.
pub(crate) async fn locate(call: &Call<Ports>, name: &str) -> Result<(NodeId, VmId), OpError> {
    let place = |vm: &VmRecord| {
        let has_guest = matches!(vm.phase, VmPhase::Booting | VmPhase::Running | VmPhase::Stopping);
        vm.assignment.filter(|_| has_guest).map(|assignment| (assignment.node, vm.id))
    };
    if let Some(found) = call.context.core.metadata().vm(name).and_then(place) {
        return Ok(found);
    }
    let metadata = latest(call).await?;
    let vm = find(&metadata, name)?;
    let is_coming = vm.phase == VmPhase::Starting || (vm.phase == VmPhase::Pending && vm.reason.is_empty());
    let code = if is_coming { ErrorCode::Busy } else { ErrorCode::FailedPrecondition };
    place(vm).ok_or_else(|| {
        let reason = if vm.reason.is_empty() { String::new() } else { format!(" ({})", vm.reason) };
        let error = OpError::new(code, format!("VM {name} is not running: it is {}{reason}", vm.phase.as_str()));
        // The VM of `muster run` is deleted before anybody can inspect it.
        if vm.spec.options.as_ref().is_some_and(|options| options.program.attached) {
            error.hint("its volumes may lack what the guest had not synced")
        } else {
            error.hint(format!("`muster vm inspect {name}` shows why"))
        }
    })
}

/// How much of a call's time is kept for the creation itself, when it has to wait for a deletion.
const CREATE_RESERVE: Millis = Millis(1_000);

/// The time at which a call stops waiting for the deletion of a VM, so that it can still do its own work.
pub(crate) fn deletion_deadline(call: &Call<Ports>) -> Mono {
    before_deadline(call, CREATE_RESERVE)
}
