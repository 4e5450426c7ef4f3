//! `console.read`: wait for output on a serial console.

use ports::Ports;
use records::Encoding;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The VM.
    #[schemars(length(min = 1, max = 63))]
    name: String,
    /// Where to continue; by default at the oldest byte.
    #[serde(default)]
    offset: u64,
    /// How long to wait for output, in milliseconds.
    #[serde(default = "super::longest_wait")]
    #[schemars(range(max = 20_000))]
    wait_ms: u64,
    /// How the data is written. Text loses what is not UTF-8.
    #[serde(default)]
    encoding: Encoding,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Output {
    pub data: String,
    /// For the next call.
    pub offset: u64,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/vms/{name}/console");
    Operation::new("console.read", "Wait for output on a serial console", route, run)
        .docs("Unlike `vm logs`, this includes unfinished lines such as prompts. The last 64 KiB are kept.")
        .examples(&[Example { command: "muster console read web", says: "the latest output" }])
        .idempotency(Idempotency::Read)
        .positional(&["name"])
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let (node, vm) = crate::vm_lookup::locate(&call, &input.name).await?;
    let read = ports::ReadConsole { vm, offset: input.offset, wait_ms: super::wait_within(&call, input.wait_ms) };
    let chunk = call.context.hosts.call(node, call.deadline, read).await.map_err(ports::failure)?;
    Ok(Output { data: super::encode(&chunk.bytes, input.encoding), offset: chunk.end() })
}
