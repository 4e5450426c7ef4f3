//! What only a VM's host knows: which limits are in force, and whether the guest is paused.

use base::Millis;
use compute::{VmPhase, VmRecord};
use engine::RequestError;
use ports::{Confinement, GetConfinement, Ports};
use rpc::Call;

/// People inspect a VM when its node is in trouble, so the answer does not wait long for that node.
const ANSWER_WITHIN: Millis = Millis(500);

pub(super) async fn ask(call: &Call<Ports>, vm: &VmRecord) -> Result<Option<Confinement>, RequestError> {
    let runs = matches!(vm.phase, VmPhase::Booting | VmPhase::Running | VmPhase::Stopping);
    let Some(assignment) = vm.assignment.as_ref().filter(|_| runs) else { return Ok(None) };
    let now = call.clock.now().mono;
    let deadline = now.plus(ANSWER_WITHIN.min(Millis(call.deadline.since(now).0 / 2)));
    call.context.hosts.call(assignment.node, deadline, GetConfinement { vm: vm.id }).await
}
