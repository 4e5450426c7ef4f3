//! Calls to the host of a VM.

use std::collections::BTreeMap;

use base::{StartId, VmId};
use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::HostCall;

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

/// Asks a node whether the network of a guest has the egress rules of this revision. The node waits for a few seconds.
#[derive(Encode, Decode)]
pub struct AwaitEgress {
    #[n(0)]
    pub vm: VmId,
    #[n(1)]
    pub revision: u64,
}

impl HostCall for AwaitEgress {
    const SERVICE: &'static str = "network.egress";
    type Answer = bool;
}

/// Asks a host for the last samples of one of its VMs.
#[derive(Encode, Decode)]
pub struct GetVmSamples {
    #[n(0)]
    pub vm: VmId,
    #[n(1)]
    pub tail: u32,
}

impl HostCall for GetVmSamples {
    const SERVICE: &'static str = "vm.samples";
    type Answer = Vec<VmSample>;
}

/// What a VM and its hypervisor have used since the sample before.
#[derive(Clone, Copy, PartialEq, Debug, Encode, Decode, Serialize, Deserialize, JsonSchema)]
pub struct VmSample {
    /// Milliseconds since 1970.
    #[n(0)]
    pub time_ms: i64,
    /// 100 is one core of the host.
    #[n(1)]
    pub cpu_percent: f64,
    /// Resident memory on the host.
    #[n(2)]
    pub memory_bytes: u64,
    /// Read from the host's disks; null if the host does not tell.
    #[n(3)]
    pub read_bytes_per_s: Option<u64>,
    /// Written to them.
    #[n(4)]
    pub written_bytes_per_s: Option<u64>,
}

/// The host carries this out even if the caller goes away.
#[derive(Encode, Decode)]
pub struct SaveVm {
    #[n(0)]
    pub guest: StartId,
    /// `None` suspends the VM.
    #[n(1)]
    pub template: Option<String>,
}

impl HostCall for SaveVm {
    const SERVICE: &'static str = "vm.save";
    /// The reason why no second node has the file yet.
    type Answer = Option<String>;
}

/// Asks the source of a move how far it is. The answer is none if it sends no guest under this id.
#[derive(Encode, Decode)]
pub struct GetMoveProgress {
    #[n(0)]
    pub id: u64,
}

impl HostCall for GetMoveProgress {
    const SERVICE: &'static str = "vm.move.progress";
    type Answer = Option<MoveProgress>;
}

/// How far the source of a move is.
#[derive(Encode, Decode, Serialize, Deserialize, JsonSchema)]
pub struct MoveProgress {
    /// `preparing`, `files`, `disks`, `memory` or `switching`.
    #[n(0)]
    pub step: String,
    /// Of this step. For disks, the unused parts count too.
    #[n(1)]
    pub done_bytes: u64,
    /// 0 if the step copies nothing.
    #[n(2)]
    pub total_bytes: u64,
    /// How often the memory has been gone through.
    #[n(3)]
    pub passes: u64,
    /// By how much the guest is slowed down, so that the copy can catch up.
    #[n(4)]
    pub throttle_percent: u64,
}

/// Asks a node how many relays it has: each carries connections of a guest that has moved away.
#[derive(Encode, Decode)]
pub struct CountRelays {}

impl HostCall for CountRelays {
    const SERVICE: &'static str = "vm.move.relays";
    type Answer = u64;
}
