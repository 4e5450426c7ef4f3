//! `command.resize`: resize the terminal of a command.

use guest_protocol::{Action, TerminalSize};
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
    /// The height.
    rows: u16,
    /// The width.
    columns: u16,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/vms/{name}/commands/{id}/resize");
    Operation::new("command.resize", "Resize the terminal of a command", route, run)
        .docs("The command must have been started with a terminal.")
        .examples(&[Example { command: "muster command resize web job 50 132", says: "50 rows of 132 columns" }])
        .idempotency(Idempotency::Idempotent)
        .positional(&["name", "id", "rows", "columns"])
}

async fn run(call: Call<Ports>, input: Input) -> Result<super::CommandId, OpError> {
    let size = TerminalSize { rows: input.rows, columns: input.columns };
    super::act(&call, &input.name, &input.id, Action::Resize(size)).await?;
    Ok(super::CommandId { id: input.id })
}
