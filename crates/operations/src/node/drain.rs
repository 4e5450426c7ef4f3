//! `node.drain`: moves a node's work to other nodes for a while.

use metadata::{Command, NodeLifecycle};
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::Deserialize;

use super::plan::{Plan, PlannedVm, plan};
use super::{NodeRemovalStatus, change, going, left};
use crate::common::{find_node, latest};
use crate::silent_nodes::SilentNodes;

const DOCS: &str = "Other nodes take over its leaderships. Its guests move live, two at a time, with their disks. A guest that \
                    cannot is started again on another node, unless a local volume or a kept root disk holds it here; the answer \
                    says what becomes of each, and why. Nothing new is placed on the node. Replicas of volumes move if another \
                    node lacks one; all other replicas stay and keep up to date. A drained node stays drained when it restarts: \
                    end it with `node resume`.";

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The node's name or id.
    #[schemars(length(min = 1, max = 63))]
    node: String,
    /// Also move the local volumes that no guest takes along. Their VMs stop while they are copied.
    #[serde(default)]
    move_volumes: bool,
    /// Only show what would become of its VMs.
    #[serde(default)]
    dry_run: bool,
}

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/nodes/{node}/drain");
    Operation::new("node.drain", "Move a node's work away, for example before maintenance", route, run)
        .docs(DOCS)
        .examples(&[
            Example { command: "muster node drain node2 --dry-run", says: "show what would become of its VMs" },
            Example { command: "muster node drain node2 --wait", says: "prepare node2 for maintenance" },
        ])
        .changes_state(Permission::Admin, Idempotency::Idempotent)
        .positional(&["node"])
        .follow_up(super::wait::FLAG)
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<NodeRemovalStatus, OpError> {
    let metadata = latest(&call).await?;
    let node = find_node(&metadata, &input.node)?;
    let silent = SilentNodes::among(&call, metadata.nodes.keys().copied().collect()).await;
    let Plan { vms: plan, unmovable } = plan(&metadata, node, NodeLifecycle::Draining, |it| !silent.has(it));
    if input.dry_run {
        return Ok(NodeRemovalStatus { plan, unmovable, ..going(&metadata, node) });
    }
    let status = NodeRemovalStatus { plan, ..change(&call, node, Command::DrainNode { node, drain: true }).await? };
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
    let mut text = match node.lifecycle.as_str() {
        "draining" => format!("{name} is draining: {}; follow its progress with `muster node list`", left(&node)),
        other => format!(
            "{name} is {} and has {}; nothing was changed",
            human::one_line(other),
            human::count(node.vms, "VM")
        ),
    };
    for line in node.plan.iter().map(PlannedVm::text).chain(node.unmovable) {
        text += &format!("\n{}", human::one_line(&line));
    }
    text
}
