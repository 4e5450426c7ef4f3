//! `beam.kill`: sends an exit signal.

use beam::Affected;
use ports::{BeamRequest, Ports};
use rpc::{Call, Example, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{ProcessInput, text};

#[derive(Deserialize, JsonSchema)]
struct Input {
    #[serde(flatten)]
    process: ProcessInput,
    /// The exit reason, as an Erlang or Elixir term. The default, `kill`, cannot be trapped.
    reason: Option<String>,
}

pub(super) fn operation() -> Operation<Ports> {
    super::for_operators(Operation::new("beam.kill", "Kill an Erlang process", (Method::Post, "/v1/beam/kill"), run))
        .docs("Its links and its supervisor see this as a crash. `muster beam restart` shuts a child down gracefully.")
        .examples(&[Example { command: "muster beam kill 0.123.0 --node shop@10.0.0.5", says: "exit(Pid, kill)" }])
        .audited(ProcessInput::FIELDS)
        .positional(&["process"])
        .escaped_text(render)
}

async fn run(call: Call<Ports>, Input { process, reason }: Input) -> Result<Affected, OpError> {
    super::act(&call, &process, BeamRequest::Kill { target: process.target(), reason }).await
}

fn render(affected: Affected) -> String {
    if affected.alive {
        text::affected("sent the exit signal to", &affected) + ", which is still alive; omit --reason to force it"
    } else {
        text::affected("killed", &affected)
    }
}
