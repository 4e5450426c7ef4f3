//! `volume.update`: changes the number of a volume's replicas, or moves a local volume.

use base::NodeId;
use compute::{VolumeChange, VolumeRecord};
use metadata::Metadata;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, Typed};
use schemars::JsonSchema;
use serde::Deserialize;

use super::task::{self, Step, Task};
use crate::common::{find_node, latest};
use crate::silent_nodes::SilentNodes;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The volume.
    #[schemars(length(min = 1, max = 63))]
    name: String,
    /// On how many nodes it is stored. With 1, it is local.
    #[schemars(range(min = 1, max = 5))]
    replicas: Option<u8>,
    /// The node of a local volume, by name or id.
    node: Option<String>,
}

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/volumes/{name}/update");
    Operation::streaming("volume.update", "Change a volume's replicas, or move it", route, run)
        .docs(
            "A replicated volume gains and loses replicas in the background, while its VM runs. To or from one replica, \
             and to another node, it is copied with its snapshots, and its VMs stop meanwhile. The original stays until \
             the copy is complete. The copy continues if the caller leaves.",
        )
        .examples(&[
            Example { command: "muster volume update data --replicas 3", says: "data outlives the loss of a node" },
            Example { command: "muster volume update data --replicas 1 --node node2", says: "only node2 stores it" },
        ])
        .changes_state(Permission::Operate, Idempotency::Idempotent)
        .positional_names(&["name"])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Typed<Step>, OpError> {
    if input.replicas.is_none() && input.node.is_none() {
        return Err(OpError::field("replicas", "is required unless you name a node"));
    }
    let metadata = latest(&call).await?;
    let volume = super::find(&metadata, &input.name)?;
    let replicas = input.replicas.unwrap_or(volume.replicas());
    let node = match &input.node {
        Some(_) if replicas > 1 => {
            return Err(OpError::field("node", "is only for a local volume")
                .hint("`--replicas 1` makes it local; `muster node drain` moves replicas"));
        }
        Some(wanted) => find_node(&metadata, wanted)?,
        None => default_node(&metadata, volume),
    };
    let change = VolumeChange::Convert { replicas, node };
    let is_so = replicas == volume.replicas() && (replicas > 1 || node == volume.node);
    let earlier = match &volume.task {
        Some(task) => (task.change == change).then_some(task.id),
        None => volume.succeeded.filter(|_| is_so),
    };
    Ok(match earlier {
        Some(id) => Task { call, name: input.name, id, metadata }.follow(),
        None => {
            if replicas.min(volume.replicas()) == 1 {
                check_copy(&call, &metadata, volume, node).await?;
            }
            Task::begin(call, &input.name, change).await?.follow()
        }
    })
}

/// A copy stops the volume's VMs, so it does not begin if it is known to fail.
async fn check_copy(
    call: &Call<Ports>,
    metadata: &Metadata,
    volume: &VolumeRecord,
    target: NodeId,
) -> Result<(), OpError> {
    let now = super::current_view(call, metadata, volume, &super::Reports::collect(call, metadata, vec![volume]).await);
    let reason = if matches!(now.state.as_str(), "unreachable" | "stalled") {
        now.reason
    } else if SilentNodes::among(call, [target].into()).await.get(metadata, target).is_some() {
        format!("{} does not answer", metadata.member_name(target))
    } else {
        return Ok(());
    };
    Err(OpError::failed_precondition(format!("volume {} cannot be copied now: {reason}", volume.name)))
}

/// A volume that becomes local goes to the node of its VM, or else to one with a replica.
pub(super) fn default_node(metadata: &Metadata, volume: &VolumeRecord) -> NodeId {
    let of_users =
        metadata.volume_claims(volume.id).filter_map(|(_, spec, pinned)| pinned.or(metadata.volumes_node(spec)));
    let mut candidates = of_users.chain([volume.node]).chain(super::replicas::holders(metadata, volume));
    volume.local_node().or_else(|| candidates.find(|node| metadata.takes_replicas(*node))).unwrap_or(volume.node)
}

fn text(step: Step) -> String {
    let done = match &step.volume {
        Some(volume) if volume.replicas > 1 => format!("is set to {} replicas", volume.replicas),
        Some(volume) => format!("is local to {}", volume.node),
        None => String::new(),
    };
    task::text(step, &done)
}
