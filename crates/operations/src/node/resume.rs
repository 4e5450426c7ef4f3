//! `node.resume`: lets a drained node take work again.

use metadata::Command;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};

use super::{ByNode, NodeRemovalStatus, change};
use crate::common::{find_node, latest};

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("node.resume", "Let a drained node take work again", (Method::Post, "/v1/nodes/{node}/resume"), run)
        .docs(
            "Ends `node drain`. Work that has moved away stays where it is; new work can be placed on the node again.",
        )
        .examples(&[Example { command: "muster node resume node2", says: "end the maintenance of node2" }])
        .changes_state(Permission::Admin, Idempotency::Idempotent)
        .positional(&["node"])
        .text(text)
}

async fn run(call: Call<Ports>, input: ByNode) -> Result<NodeRemovalStatus, OpError> {
    let node = find_node(&*latest(&call).await?, &input.node)?;
    change(&call, node, Command::DrainNode { node, drain: false }).await
}

fn text(node: NodeRemovalStatus) -> String {
    format!("{} is {}", human::one_line(&node.name), human::one_line(&node.lifecycle))
}
