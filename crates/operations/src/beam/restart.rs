//! `beam.restart`: has a supervisor restart a child.

use beam::Restarted;
use ports::{BeamRequest, Ports};
use rpc::{Call, Example, Limits, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::Deserialize;

use super::ProcessInput;
use super::holder::Attached;

#[derive(Deserialize, JsonSchema)]
struct Input {
    #[serde(flatten)]
    process: ProcessInput,
    /// A child id. If it is given, the process is the child's supervisor.
    child: Option<String>,
}

pub(super) fn operation() -> Operation<Ports> {
    let summary = "Restart a supervised Erlang process";
    super::for_operators(Operation::new("beam.restart", summary, (Method::Post, "/v1/beam/restart"), run))
        .docs("Its supervisor shuts it down and starts it again. The old and the new pid are shown.")
        .examples(&[
            Example { command: "muster beam restart Shop.Cart", says: "a running child" },
            Example { command: "muster beam restart shop_sup cart", says: "the child cart of shop_sup" },
        ])
        // A graceful shutdown takes longer than a query.
        .limits(Limits::default())
        .audited(&["cluster", "node", "process", "child"])
        .positional(&["process", "child"])
        .escaped_text(render)
}

async fn run(call: Call<Ports>, Input { process, child }: Input) -> Result<Restarted, OpError> {
    let attached = Attached::operate(&call, process.cluster.as_deref()).await?;
    let restarted: Restarted = attached.ask(BeamRequest::Restart { target: process.target(), child }).await?;
    call.resolved("node", &restarted.node);
    Ok(restarted)
}

fn render(Restarted { node, supervisor, child, old_pid, new_pid }: Restarted) -> String {
    let [old, new] = [old_pid, new_pid].map(|pid| pid.unwrap_or_else(|| "not running".to_owned()));
    format!("restarted {child} of {supervisor} on {node}: was {old}, is now {new}")
}
