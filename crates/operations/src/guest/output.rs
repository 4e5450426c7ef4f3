//! `command.output`: wait for the output of a command.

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
    /// The command's id.
    #[schemars(length(min = 1, max = 64))]
    id: String,
    /// How many bytes of standard output you have.
    #[serde(default)]
    stdout_offset: u64,
    /// How many bytes of standard error you have.
    #[serde(default)]
    stderr_offset: u64,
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
    pub stdout: String,
    pub stderr: String,
    /// For the next call.
    pub stdout_offset: u64,
    /// For the next call.
    pub stderr_offset: u64,
    /// Null until the command has ended and this is the last of its output.
    pub exit_code: Option<i32>,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/vms/{name}/commands/{id}/output");
    Operation::new("command.output", "Wait for the output of a command", route, run)
        .docs(
            "Output is kept until a call names a later offset, so a lost answer can be asked for again. While 256 KiB \
             of a stream are kept, the command waits.",
        )
        .examples(&[Example { command: "muster command output web job", says: "its output from the beginning" }])
        .idempotency(Idempotency::Idempotent)
        .positional(&["name", "id"])
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let offsets = [input.stdout_offset, input.stderr_offset];
    let ([stdout, stderr], exit_code) = super::read(&call, &input.name, &input.id, offsets, input.wait_ms).await?;
    Ok(Output {
        stdout: super::encode(&stdout.bytes, input.encoding),
        stderr: super::encode(&stderr.bytes, input.encoding),
        stdout_offset: stdout.end(),
        stderr_offset: stderr.end(),
        exit_code,
    })
}
