//! `command.close`: end a command and discard its output.

use guest_protocol::Action;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::Deserialize;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The VM.
    #[schemars(length(min = 1, max = 63))]
    name: String,
    /// The command's id.
    #[schemars(length(min = 1, max = 64))]
    id: String,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Delete, "/v1/vms/{name}/commands/{id}");
    Operation::new("command.close", "End a command and discard its output", route, run)
        .docs("A command that still runs is killed, with its process group.")
        .examples(&[Example { command: "muster command close web job", says: "its id is free again" }])
        .idempotency(Idempotency::Idempotent)
        .positional(&["name", "id"])
}

async fn run(call: Call<Ports>, input: Input) -> Result<super::CommandId, OpError> {
    super::act(&call, &input.name, &input.id, Action::Close).await?;
    Ok(super::CommandId { id: input.id })
}
