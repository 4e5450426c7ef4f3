//! `node.drain`: moves a node's work to other nodes for a while.

use metadata::Command;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};

use super::{ByNode, NodeRemovalStatus, change, left};
use crate::common::{find_node, latest};

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/nodes/{node}/drain");
    Operation::new("node.drain", "Move a node's work away, for example before maintenance", route, run)
        .docs(
            "Other nodes take over its leaderships. Its VMs are stopped and started on other nodes; those that may run only on \
             this node wait. VMs with a volume or a kept root disk stay and keep running; the answer names what cannot \
             move. Nothing new is placed on it, but its replicas stay and keep up to date. A drained node stays \
             drained when it restarts: end it with `node resume`.",
        )
        .examples(&[Example { command: "muster node drain node2", says: "prepare node2 for maintenance" }])
        .changes_state(Permission::Admin, Idempotency::Idempotent)
        .positional(&["node"])
        .follow_up(super::wait::FLAG)
        .text(text)
}

async fn run(call: Call<Ports>, input: ByNode) -> Result<NodeRemovalStatus, OpError> {
    let node = find_node(&*latest(&call).await?, &input.node)?;
    change(&call, node, Command::DrainNode { node, drain: true }).await
}

fn text(node: NodeRemovalStatus) -> String {
    let name = human::one_line(&node.name);
    let mut text = format!("{name} is draining: {}; follow its progress with `muster node list`", left(&node));
    for reason in &node.unmovable {
        text += &format!("\n{}", human::one_line(reason));
    }
    text
}
