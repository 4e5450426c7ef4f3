//! `node.replace`: moves everything from one node to another one.

use metadata::Command;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    NodeRemovalStatus, change, check_last_clock, check_store, find_going, goes_already, going, is_alive, left,
};
use crate::common::{find_node, latest};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The name or id of the node to replace.
    #[schemars(length(min = 1, max = 63))]
    node: String,
    /// The name or id of the new node, which must have joined already.
    #[schemars(length(min = 1, max = 63))]
    with: String,
    /// Override the checks of the other nodes' room, clocks and access to the tier.
    #[serde(default)]
    force: bool,
}

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/nodes/{node}/replace");
    Operation::new("node.replace", "Replace a node with another one", route, run)
        .docs(
            "The new node gets all replicas of the old one; VMs go wherever there is room. If the old node answers, its data moves \
             first, as with `node leave`. If it does not, it is removed as with `node remove`: make sure that its machine is off. \
             You can also name a replacement for a node that is already being removed, but no second one while the first is \
             active.",
        )
        .examples(&[Example { command: "muster node replace node3 --with node4", says: "move everything from node3 to node4" }])
        .changes_state(Permission::Admin, Idempotency::Idempotent)
        .audited(&["with", "force"])
        .positional(&["node"])
        .follow_up(super::wait::FLAG)
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<NodeRemovalStatus, OpError> {
    let metadata = latest(&call).await?;
    let (node, with) = (find_going(&metadata, &input.node)?, find_node(&metadata, &input.with)?);
    if !metadata.nodes.contains_key(&node) {
        // The caller missed the answer and asks again.
        return Ok(going(&metadata, node));
    }
    if !is_alive(&call, with).await {
        let message = format!("{} does not answer, so nothing can move to it", input.with);
        return Err(OpError::failed_precondition(message).hint("start it first"));
    }
    if !input.force && !goes_already(&metadata, node) {
        check_last_clock(&call, &metadata, node).await?;
        check_store(&call, &metadata, node).await?;
        super::room::check(&call, &metadata, node, Some(with)).await?;
    }
    let dead = !is_alive(&call, node).await;
    change(&call, node, Command::RemoveNode { node, dead, successor: Some(with) }).await
}

fn text(node: NodeRemovalStatus) -> String {
    let name = human::one_line(&node.name);
    if node.lifecycle == "gone" {
        return format!("{name} is already gone, with nothing left to move");
    }
    let lifecycle = human::one_line(&node.lifecycle);
    format!("{name} is {lifecycle}: {}; follow its progress with `muster node list`", left(&node))
}
