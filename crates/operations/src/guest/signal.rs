//! `command.signal`: send a signal to a command.

use guest_protocol::{Action, signal_number};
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
    /// Its name or number.
    signal: String,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/vms/{name}/commands/{id}/signal");
    Operation::new("command.signal", "Send a signal to a command", route, run)
        .docs("The whole process group of the command receives it. Signal 0 only keeps the command from expiring.")
        .examples(&[Example { command: "muster command signal web job INT", says: "as Ctrl-C does" }])
        .idempotency(Idempotency::Keyed)
        .positional(&["name", "id", "signal"])
}

async fn run(call: Call<Ports>, input: Input) -> Result<super::CommandId, OpError> {
    let signal =
        signal_number(&input.signal).ok_or_else(|| OpError::field("signal", "must be a signal, such as TERM or 15"))?;
    super::act(&call, &input.name, &input.id, Action::Signal(signal)).await?;
    Ok(super::CommandId { id: input.id })
}
