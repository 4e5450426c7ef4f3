//! `vm.metrics`: what a virtual machine uses of its host.

use base::VmId;
use minicbor::{Decode, Encode};
use rpc::{Call, Example, Human, Method, OpError, Operation, Scope, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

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

#[derive(Serialize, JsonSchema)]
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
#[derive(Clone, Copy, PartialEq, Debug, Encode, Decode, Serialize, JsonSchema)]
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
        .names(&["name"])
        .scope(Scope::Owner)
        .errors(crate::guest::ERRORS)
        .positional(&["name"])
        .short(&[("tail", 'n')])
        .human(Human::Text(text))
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let (node, vm) = crate::guest::locate(&call, &input.name).await?;
    let request = GetVmSamples { vm, tail: input.tail.unwrap_or(12) };
    Ok(Output { samples: call.context.hosts.call(node, fan_out_deadline(&call), request).await.map_err(failure)? })
}

fn text(output: &Value) -> String {
    let row = |sample: &Value| {
        let scaled =
            |field: &str, by: u32, unit| sample[field].as_u64().map_or("-".into(), |it| format!("{} {unit}", it >> by));
        vec![
            time_text(&sample["time_ms"]),
            format!("{:.1}%", sample["cpu_percent"].as_f64().unwrap_or_default()),
            scaled("memory_bytes", 20, "MiB"),
            scaled("read_bytes_per_s", 10, "KiB/s"),
            scaled("written_bytes_per_s", 10, "KiB/s"),
        ]
    };
    let rows: Vec<_> = output["samples"].as_array().into_iter().flatten().map(row).collect();
    if rows.is_empty() {
        return "no samples yet: the first is taken within 10 s of the start".into();
    }
    human::table(&["TIME", "CPU", "MEMORY", "READ", "WRITTEN"], &rows)
}
