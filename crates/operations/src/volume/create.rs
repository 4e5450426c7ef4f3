//! `volume.create`: creates an empty volume.

use base::NodeId;
use compute::{VolumeChange, VolumeOwner};
use futures::future::join_all;
use metadata::Metadata;
use ports::{Ports, VolumeSpace};
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::Deserialize;

use super::VolumeView;
use super::task::Task;
use crate::common::{fan_out_deadline, find_node, latest};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Lower-case letters, digits and `-`.
    #[schemars(length(min = 1, max = 63))]
    name: String,
    /// Its size, such as 512M or 20G. It takes only as much space as it has data.
    #[serde(default = "size")]
    size: String,
    /// The node that stores a local volume, by name or id. By default the one with the most free space.
    node: Option<String>,
    /// On how many nodes it is stored; 3 outlive the loss of one. By default 1 with `--node`, else `volume.default.replicas`.
    #[schemars(range(min = 1, max = 5))]
    replicas: Option<u8>,
    /// The project to which it belongs: `project delete --volumes` deletes it.
    #[schemars(length(min = 1, max = 48))]
    project: Option<String>,
    /// It is a cache of that project. It is not backed up, and any `project delete` deletes it.
    #[serde(default)]
    cache: bool,
}

pub(super) fn size() -> String {
    "10G".into()
}

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/volumes");
    Operation::new("volume.create", "Create a volume", route, run)
        .docs(
            "A volume is a disk with an ext4 file system that outlives VMs. A local one is stored on one node, and its VMs run \
             there. With `--replicas 3`, they continue on another node when theirs fails. Attach it with `vm create --volume NAME:/PATH`.",
        )
        .examples(&[
            Example { command: "muster volume create data", says: "10 GiB, wherever there is most room" },
            Example { command: "muster volume create data --size 200G --node node2", says: "200 GiB on node2" },
Example { command: "muster volume create data --replicas 3", says: "it outlives the loss of a node" },
        ])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .positional_names(&["name"])
        .text(|volume| super::summary(volume, "is created"))
}

async fn run(call: Call<Ports>, input: Input) -> Result<VolumeView, OpError> {
    let size_mib = super::size_mib(&input.size)?;
    if input.cache && input.project.is_none() {
        return Err(OpError::field("project", "is required with `--cache`"));
    }
    let owner = input.project.map(|project| owner(&call, project, input.cache)).transpose()?;
    let metadata = latest(&call).await?;
    let replicas = replicas(&metadata, input.replicas.or(input.cache.then_some(1)), input.node.is_some())?;
    let node = match &input.node {
        Some(wanted) => find_node(&metadata, wanted)?,
        None => choose_node(&call, &metadata).await?,
    };
    Task::begin(call, &input.name, VolumeChange::Create { node, size_mib, owner, replicas })
        .await?
        .finish()
        .await?
        .view()
}

/// The replicas of a new volume; `None` for a local one.
pub(super) fn replicas(metadata: &Metadata, wanted: Option<u8>, names_node: bool) -> Result<Option<u8>, OpError> {
    let default =
        if names_node { 1 } else { metadata.cluster_number(&metadata::cluster_settings::VOLUME_REPLICAS) as u8 };
    match wanted.unwrap_or(default) {
        1 => Ok(None),
        _ if names_node => Err(OpError::field("node", "is only for a local volume: muster places replicas itself")),
        replicas => Ok(Some(replicas)),
    }
}

pub(super) fn owner(call: &Call<Ports>, project: String, is_cache: bool) -> Result<VolumeOwner, OpError> {
    if metadata::valid_vm_name(&project).is_err() {
        return Err(OpError::field("project", "must be lower-case letters, digits and inner `-`"));
    }
    crate::rights::claim(call, &format!("{project}-"))?;
    Ok(VolumeOwner { project, is_cache })
}

pub(super) async fn choose_node(call: &Call<Ports>, metadata: &Metadata) -> Result<NodeId, OpError> {
    let best = rank_nodes(call, metadata).await.first().copied();
    best.ok_or_else(|| OpError::failed_precondition("no active node answers").hint("see `muster node list`"))
}

/// The active nodes that answer: first those that can run VMs, and among them those with the most free space.
pub(super) async fn rank_nodes(call: &Call<Ports>, metadata: &Metadata) -> Vec<NodeId> {
    let deadline = fan_out_deadline(call);
    let mut asked = Vec::new();
    for (&node, record) in &metadata.nodes {
        let runs_vms = !record.member.capabilities.hypervisors.is_empty();
        if metadata.takes_replicas(node) {
            asked.push(async move {
                let free_gib = call.context.hosts.call(node, deadline, VolumeSpace).await.ok()? >> 30;
                Some((runs_vms, free_gib, std::cmp::Reverse(node)))
            });
        }
    }
    let ranked = std::collections::BTreeSet::from_iter(join_all(asked).await.into_iter().flatten());
    ranked.into_iter().rev().map(|(.., node)| node.0).collect()
}
