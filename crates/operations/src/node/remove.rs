//! `node.remove`: removes a node that is gone for good.

use metadata::Command;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{NodeRemovalStatus, change, find_going, is_alive, left};
use crate::common::latest;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The node's name or id.
    #[schemars(length(min = 1, max = 63))]
    node: String,
    /// Remove the node even though it answers, or the clock of the only other node is far ahead.
    #[serde(default)]
    force: bool,
    /// Let partitions and volumes that have no majority without the removed nodes go on from the replica that is left. That may lack
    /// the last confirmed writes.
    #[serde(default)]
    allow_data_loss: bool,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("node.remove", "Remove a dead node from the cluster", (Method::Delete, "/v1/nodes/{node}"), run)
        .docs(
            "Use this when a machine will not come back. Its VMs start on other nodes, its replicas are rebuilt there \
             from the remaining copies, and the node is removed from the cluster. Make sure that the machine is off: if it is \
             only disconnected, those of its VMs that do not fail over run twice \
             until it reconnects. This is irreversible. If the machine does come back, \
             the cluster refuses it until it joins again with an empty data directory. Its local volumes are lost.",
        )
        .examples(&[Example { command: "muster node remove node3", says: "node3 is gone for good" }])
        .changes_state(Permission::Admin, Idempotency::Idempotent)
        .audited(&["force", "allow_data_loss"])
        .positional(&["node"])
        .follow_up(super::wait::FLAG)
        .aliases(&["rm"])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<NodeRemovalStatus, OpError> {
    let metadata = latest(&call).await?;
    let node = find_going(&metadata, &input.node)?;
    let asks = metadata.nodes.contains_key(&node) && !metadata.is_removing(node) && !input.force;
    if asks && is_alive(&call, node).await {
        let message = format!("{} still answers", input.node);
        let hint = format!(
            "use `muster node leave {}`, which moves everything away first, or `--force` to override",
            input.node
        );
        return Err(OpError::failed_precondition(message).hint(hint));
    }
    if asks {
        super::check_last_clock(&call, &metadata, node).await?;
    }
    let status = change(&call, node, Command::RemoveNode { node, dead: true, successor: None }).await?;
    let revived = if input.allow_data_loss { super::revive::all(&call).await? } else { Vec::new() };
    Ok(NodeRemovalStatus { revived, ..status })
}

fn text(node: NodeRemovalStatus) -> String {
    let name = human::one_line(&node.name);
    let mut text = if node.lifecycle == "gone" {
        format!("{name} is removed")
    } else {
        format!(
            "{name} is being removed: {} and are rebuilt on other nodes; follow its progress with `muster node list`",
            left(&node)
        )
    };
    for title in &node.revived {
        text += &format!("\n{} goes on from one replica, which may lack the last writes", human::one_line(title));
    }
    for volume in &node.volumes {
        text += &format!(
            "\nvolume {volume} is lost: unless a backup has it, keep `volumes/` of that node's data directory"
        );
    }
    text
}
