//! `beam.call`: calls a function on a node.

use beam::Returned;
use ports::{BeamRequest, Ports};
use rpc::{Call, Example, Limits, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::Deserialize;

use super::holder::Attached;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Such as `lists:seq` or `String.upcase`, or a whole call: `lists:seq(1, 3)`.
    function: String,
    /// Its arguments, each an Erlang or Elixir term.
    #[serde(default)]
    arguments: Vec<String>,
    /// The Erlang node to call it on. Needed if there are several.
    node: Option<String>,
    /// The attached Erlang cluster. Needed if there are several.
    cluster: Option<String>,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/beam/call");
    super::for_operators(Operation::new("beam.call", "Call a function on an Erlang node", route, run))
        .docs("The call is ended at the deadline. The audit trail records the function, but not its arguments.")
        .examples(&[
            Example { command: "muster beam call erlang:memory ets --node shop@10.0.0.5", says: "in Erlang" },
            Example { command: "muster beam call Application.get_env :shop :port", says: "in Elixir" },
        ])
        .limits(Limits::default())
        .audited(&["cluster", "node"])
        .positional(&["function", "arguments"])
        .escaped_text(|returned: Returned| returned.result)
}

async fn run(call: Call<Ports>, Input { function, arguments, node, cluster }: Input) -> Result<Returned, OpError> {
    // Arguments can be secrets.
    call.resolved("function", function.split('(').next().unwrap_or_default().trim());
    let attached = Attached::operate(&call, cluster.as_deref()).await?;
    let returned: Returned = attached.ask(BeamRequest::Call { node, function, arguments }).await?;
    call.resolved("node", &returned.node);
    Ok(returned)
}
