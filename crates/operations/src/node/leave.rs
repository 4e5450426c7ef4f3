//! `node.leave`: removes a running node after everything on it has moved.

use metadata::Command;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{NodeRemovalStatus, change, check_topics, find_going, goes_already, is_alive, left};
use crate::common::latest;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The node's name or id.
    #[schemars(length(min = 1, max = 63))]
    node: String,
    /// Override the check that topics and volumes keep as many replicas as they should have, and those of the other nodes' room, clocks and access to the tier.
    #[serde(default)]
    force: bool,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("node.leave", "Remove a running node from the cluster", (Method::Post, "/v1/nodes/{node}/leave"), run)
        .docs(
            "First everything on the node moves to other nodes: leaderships, VMs, and each replica once another node has a \
             copy. Nothing is lost, and every partition keeps its number of replicas meanwhile. Then the node is removed from \
             the cluster and its process exits. This is irreversible, but the machine can join again as a new node, with a \
             token and an empty data directory.",
        )
        .examples(&[Example { command: "muster node leave node3", says: "move everything away from node3, then remove it" }])
        .changes_state(Permission::Admin, Idempotency::Idempotent)
        .positional(&["node"])
        .follow_up(super::wait::FLAG)
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<NodeRemovalStatus, OpError> {
    let metadata = latest(&call).await?;
    let node = find_going(&metadata, &input.node)?;
    if metadata.nodes.contains_key(&node) && !goes_already(&metadata, node) {
        if !is_alive(&call, node).await {
            let message = format!("{} does not answer, so its data cannot be moved away from it", input.node);
            let hint = format!("start it; if it is gone for good, use `muster node remove {}`", input.node);
            return Err(OpError::failed_precondition(message).hint(hint));
        }
        if !input.force {
            check_topics(&metadata, node)?;
            super::check_volumes(&metadata, node)?;
            super::check_last_clock(&call, &metadata, node).await?;
            super::check_store(&call, &metadata, node).await?;
            super::room::check(&call, &metadata, node, None).await?;
        }
    }
    change(&call, node, Command::RemoveNode { node, dead: false, successor: None }).await
}

fn text(node: NodeRemovalStatus) -> String {
    let name = human::one_line(&node.name);
    if node.lifecycle == "gone" {
        return format!("{name} has left the cluster");
    }
    format!(
        "{name} is leaving: {}; it is removed once they have moved, follow its progress with `muster node list`",
        left(&node)
    )
}
