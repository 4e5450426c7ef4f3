//! `node.end-turn`: gives the turn to restart back.

use metadata::Command;
use ports::{Ports, node_name};
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Input, KEY, holder, unchanged};
use crate::common::{command_again, latest};

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    node: String,
    /// Whether it had the turn.
    ended: bool,
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("node.end-turn", "End a node's turn to restart", (Method::Delete, "/v1/restart-turn"), run)
        .docs(
            "Lets an upgrade continue after a node did not come back, or took its turn and did not restart. Other nodes still \
             restart only if every group keeps its majority.",
        )
        .examples(&[Example { command: "muster node end-turn node2", says: "continue without node2" }])
        .changes_state(Permission::Admin, Idempotency::Idempotent)
        .positional(&["node"])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let metadata = latest(&call).await?;
    let node = input.node(&call, &metadata)?;
    let ended = holder(&metadata).is_some_and(|(holder, _)| holder == node);
    if ended {
        let delete = Command::DeleteKeys { key: KEY.into(), prefix: false, expect: Some(unchanged(&metadata)) };
        match command_again(&call, call.deadline, delete).await {
            // The next node saw that this one is back, and has taken over.
            Err(error) if error.code == base::ErrorCode::FailedPrecondition => {}
            outcome => drop(outcome?),
        }
    }
    Ok(Output { node: node_name(&metadata, node), ended })
}

fn text(output: Output) -> String {
    let has = if output.ended { "no longer has" } else { "does not have" };
    format!("{} {has} the turn to restart", human::one_line(&output.node))
}
