//! What only a VM's host knows: which limits are in force, and whether the guest is paused.

use std::collections::BTreeMap;

use base::{Millis, VmId};
use compute::{VmPhase, VmRecord};
use engine::RequestError;
use minicbor::{Decode, Encode};
use rpc::Call;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{HostCall, Ports};

/// People inspect a VM when its node is in trouble, so the answer does not wait long for that node.
const ANSWER_WITHIN: Millis = Millis(500);

/// Asks a host about one of its VMs. The answer is none if the VM does not run there.
#[derive(Encode, Decode)]
pub struct GetConfinement {
    #[n(0)]
    pub vm: VmId,
}

impl HostCall for GetConfinement {
    const SERVICE: &'static str = "vm.confinement";
    type Answer = Option<Confinement>;
}

/// How a host holds a running VM.
#[derive(Encode, Decode, Serialize, Deserialize, JsonSchema)]
pub struct Confinement {
    /// Why the guest is paused; null if it is not.
    #[n(0)]
    pub paused: Option<String>,
    /// By name: `cgroup`, `cpu`, `memory`, `io`, `user` and `sandbox`.
    #[n(1)]
    pub limits: BTreeMap<String, HostLimit>,
}

/// One limit or protection.
#[derive(Encode, Decode, Serialize, Deserialize, JsonSchema)]
pub struct HostLimit {
    /// Whether the host enforces it.
    #[n(0)]
    pub in_force: bool,
    /// Its value, or why it is not in force.
    #[n(1)]
    pub detail: String,
}

pub(super) async fn ask(call: &Call<Ports>, vm: &VmRecord) -> Result<Option<Confinement>, RequestError> {
    let runs = matches!(vm.phase, VmPhase::Booting | VmPhase::Running | VmPhase::Stopping);
    let Some(assignment) = vm.assignment.as_ref().filter(|_| runs) else { return Ok(None) };
    let now = call.clock.now().mono;
    let deadline = now.plus(ANSWER_WITHIN.min(Millis(call.deadline.since(now).0 / 2)));
    call.context.hosts.call(assignment.node, deadline, GetConfinement { vm: vm.id }).await
}
