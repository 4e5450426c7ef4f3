//! `vm.metrics`: what a virtual machine uses of its host.

use base::VmId;
use minicbor::{Decode, Encode};
use rpc::{Call, Example, Method, OpError, Operation, READ_ERRORS, Scope, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{failure, fan_out_deadline, time_text};
use crate::limits::VM_SAMPLES_MAX;
use crate::{HostCall, Ports};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The VM.
    #[schemars(length(min = 1, max = 63))]
    name: String,
    /// How many of the last samples to show; 12 by default, which is a minute.
    #[schemars(range(min = 1, max = VM_SAMPLES_MAX))]
    tail: Option<u32>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    /// Oldest first.
    samples: Vec<VmSample>,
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

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/vms/{name}/metrics");
    Operation::new("vm.metrics", "Show the CPU, memory and disk use of a virtual machine", route, run)
        .docs(
            "Its host measures the hypervisor's process every 5 s and keeps the last hour, until the VM stops or the \
             node restarts.",
        )
        .examples(&[Example { command: "muster vm metrics web", says: "the last minute" }])
        .positional_names(&["name"])
        .scope(Scope::Owner)
        .errors(READ_ERRORS)
        .errors(crate::guest::ERRORS)
        .short(&[("tail", 'n')])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let (node, vm) = crate::guest::locate(&call, &input.name).await?;
    let request = GetVmSamples { vm, tail: input.tail.unwrap_or(12) };
    Ok(Output { samples: call.context.hosts.call(node, fan_out_deadline(&call), request).await.map_err(failure)? })
}

fn text(output: Output) -> String {
    if output.samples.is_empty() {
        return "no samples yet: the first is taken within 10 s of the start".into();
    }
    let rate = |bytes_per_s: Option<u64>| bytes_per_s.map_or("-".into(), |bytes| format!("{} KiB/s", bytes >> 10));
    let row = |sample: &VmSample| {
        vec![
            time_text(sample.time_ms),
            format!("{:.1}%", sample.cpu_percent),
            format!("{} MiB", sample.memory_bytes >> 20),
            rate(sample.read_bytes_per_s),
            rate(sample.written_bytes_per_s),
        ]
    };
    let rows: Vec<_> = output.samples.iter().map(row).collect();
    human::table(&["TIME", "CPU", "MEMORY", "READ", "WRITTEN"], &rows)
}
