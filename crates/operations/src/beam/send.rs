//! `beam.send`: sends a message to a process.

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
    /// An Erlang or Elixir term.
    message: String,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/beam/send");
    super::for_operators(Operation::new("beam.send", "Send a message to an Erlang process", route, run))
        .docs("The message is a literal: nothing in it is evaluated. It is left out of the audit trail.")
        .examples(&[Example { command: "muster beam send Shop.Cache :flush", says: "send(Shop.Cache, :flush)" }])
        .audited(ProcessInput::FIELDS)
        .positional(&["process", "message"])
        .escaped_text(|it: Affected| text::affected("sent to", &it))
}

async fn run(call: Call<Ports>, Input { process, message }: Input) -> Result<Affected, OpError> {
    super::act(&call, &process, BeamRequest::Send { target: process.target(), message }).await
}
