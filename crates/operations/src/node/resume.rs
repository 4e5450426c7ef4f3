//! `node.resume`: lets a drained node take work again.

use metadata::Command;
use rpc::{Call, Example, Human, Idempotency, Method, OpError, Operation, Permission, Scope};
use serde_json::Value;

use super::{ByNode, Going, change, name};
use crate::Ports;
use crate::common::{WRITE_ERRORS, find_node, latest};

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("node.resume", "Let a drained node take work again", (Method::Post, "/v1/nodes/{node}/resume"), run)
        .docs(
            "Ends `node drain`. Work that has moved away stays where it is; new work can be placed on the node again.",
        )
        .examples(&[Example { command: "muster node resume node2", says: "end the maintenance of node2" }])
        .permission(Permission::Admin)
        .scope(Scope::Leader)
        .idempotency(Idempotency::Idempotent)
        .errors(WRITE_ERRORS)
        .positional(&["node"])
        .human(Human::Text(text))
}

async fn run(call: Call<Ports>, input: ByNode) -> Result<Going, OpError> {
    let node = find_node(&*latest(&call).await?, &input.node)?;
    change(&call, node, Command::DrainNode { node, drain: false }).await
}

fn text(output: &Value) -> String {
    format!("{} is {}", name(output), rpc::human::text(&output["lifecycle"]))
}
