//! `vm.metrics`: what a virtual machine uses of its host.

use ports::{GetVmSamples, Ports, VmSample, failure};
use rpc::{Call, Example, Method, OpError, Operation, READ_ERRORS, Scope, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{fan_out_deadline, time_text};
use crate::limits::VM_SAMPLES_MAX;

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
        .errors(crate::vm_lookup::GUEST_ERRORS)
        .short(&[("tail", 'n')])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let (node, vm) = crate::vm_lookup::locate(&call, &input.name).await?;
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
