//! `node.drain`: moves a node's work to other nodes for a while.

use metadata::Command;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{NodeRemovalStatus, change, going, left};
use crate::common::{find_node, latest};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The node's name or id.
    #[schemars(length(min = 1, max = 63))]
    node: String,
    /// Also move its local volumes, to nodes on which their VMs fit. These stop while they are copied.
    #[serde(default)]
    move_volumes: bool,
}

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/nodes/{node}/drain");
    Operation::new("node.drain", "Move a node's work away, for example before maintenance", route, run)
        .docs(
            "Other nodes take over its leaderships. Its VMs are stopped and started on other nodes; those that may run only on \
             this node wait. VMs with a local volume or a kept root disk stay and keep running; the answer names what \
             cannot move. Nothing new is placed on it. Replicas of volumes move if another node lacks one; all other \
             replicas stay and keep up to date. A drained node stays \
             drained when it restarts: end it with `node resume`.",
        )
        .examples(&[Example { command: "muster node drain node2", says: "prepare node2 for maintenance" }])
        .changes_state(Permission::Admin, Idempotency::Idempotent)
        .positional(&["node"])
        .follow_up(super::wait::FLAG)
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<NodeRemovalStatus, OpError> {
    let node = find_node(&*latest(&call).await?, &input.node)?;
    let status = change(&call, node, Command::DrainNode { node, drain: true }).await?;
    if !input.move_volumes {
        return Ok(status);
    }
    let refusals = crate::volume::evacuation::begin(&call, node).await?;
    let mut status = going(&*latest(&call).await?, node);
    status.unmovable.extend(refusals);
    Ok(status)
}

fn text(node: NodeRemovalStatus) -> String {
    let name = human::one_line(&node.name);
    let mut text = format!("{name} is draining: {}; follow its progress with `muster node list`", left(&node));
    for reason in &node.unmovable {
        text += &format!("\n{}", human::one_line(reason));
    }
    text
}
