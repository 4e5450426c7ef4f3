//! `command.input`: write to the input of a command.

use guest_protocol::Chunk;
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
    /// What to write.
    #[serde(default)]
    data: String,
    /// How the data is written. Text loses what is not UTF-8.
    #[serde(default)]
    encoding: Encoding,
    /// Where in the input the data begins.
    #[serde(default)]
    offset: u64,
    /// Close the input after the data.
    #[serde(default)]
    end: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Output {
    /// How many bytes the command has taken in all.
    pub offset: u64,
    /// Whether it takes no more.
    pub closed: bool,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/vms/{name}/commands/{id}/input");
    Operation::new("command.input", "Write to the input of a command", route, run)
        .docs(
            "A call passes on at most 128 KiB, and less if the command reads slowly: send the rest from the offset in \
             the answer. Bytes that the command already has are skipped.",
        )
        .examples(&[Example { command: "muster command input web job hello --end", says: "give it all of its input" }])
        .idempotency(Idempotency::Idempotent)
        .positional(&["name", "id", "data"])
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let chunk = Chunk { offset: input.offset, bytes: input.encoding.decode("data", input.data)? };
    let (offset, closed) = super::write(&call, &input.name, &input.id, chunk, input.end).await?;
    Ok(Output { offset, closed })
}
