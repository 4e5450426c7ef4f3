//! `command.start`: start a command in a virtual machine.

use guest_protocol::{Action, TerminalSize};
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::Deserialize;

#[derive(Deserialize, JsonSchema)]
struct Input {
    /// The VM.
    #[schemars(length(min = 1, max = 63))]
    name: String,
    #[serde(flatten)]
    process: super::GuestCommandInput,
    /// An id of your choice, which makes it safe to repeat the call; by default a random one.
    #[schemars(length(min = 1, max = 64))]
    id: Option<String>,
    /// Give it a terminal, which merges standard error into standard output.
    #[serde(default)]
    tty: bool,
    /// The terminal's height; 24 by default.
    rows: Option<u16>,
    /// The terminal's width; 80 by default.
    columns: Option<u16>,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/vms/{name}/commands");
    Operation::new("command.start", "Start a command in a virtual machine", route, run)
        .docs(
            "The command lives in the guest, so it outlasts restarts of any node. It is killed if no call names it \
             for ten minutes. In a VM that was created as attached, the first start without a command runs the \
             program of that VM.",
        )
        .examples(&[Example {
            command: "muster command start web --id job -- cat",
            says: "start cat as the command job",
        }])
        .idempotency(Idempotency::Keyed)
        .positional(&["name"])
        .trailing("command")
        .short(&[("env", 'e'), ("user", 'u'), ("workdir", 'w')])
        .local(&[("env", rpc::Local::Environment)])
}

async fn run(call: Call<Ports>, input: Input) -> Result<super::CommandId, OpError> {
    let id = input.id.map_or_else(|| super::new_id(&call), Ok)?;
    let process = input.process.checked()?;
    let size = TerminalSize { rows: input.rows.unwrap_or(24), columns: input.columns.unwrap_or(80) };
    super::act(&call, &input.name, &id, Action::Start { process, terminal: input.tty.then_some(size) }).await?;
    Ok(super::CommandId { id })
}
