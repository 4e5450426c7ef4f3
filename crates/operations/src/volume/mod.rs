//! Volumes: disks that outlive VMs.

pub(crate) mod clone;
pub(crate) mod create;
pub(crate) mod declared;
pub(crate) mod delete;
pub(crate) mod delete_snapshot;
pub(crate) mod evacuation;
pub(crate) mod grow;
pub(crate) mod inspect;
pub(crate) mod list;
mod replicas;
pub(crate) mod restore;
pub(crate) mod snapshot;
mod task;
#[cfg(test)]
mod tests;
mod update;
pub(crate) mod wait;

use compute::{VmDesired, VolumeRecord};
use futures::future::{Either, select};
use metadata::Metadata;
use ports::{Ports, node_name};
use rpc::{Call, OpError, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::replicas::Reports;
use crate::common::{age_ms, latest};

pub(crate) fn operations() -> Vec<rpc::Operation<ports::Ports>> {
    vec![
        clone::operation(),
        create::operation(),
        delete::operation(),
        delete_snapshot::operation(),
        grow::operation(),
        inspect::operation(),
        list::operation(),
        restore::operation(),
        snapshot::operation(),
        update::operation(),
        wait::operation(),
    ]
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ByName {
    /// The volume.
    #[schemars(length(min = 1, max = 63))]
    name: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct BySnapshot {
    /// The volume.
    #[schemars(length(min = 1, max = 63))]
    name: String,
    /// The name of the snapshot.
    #[schemars(length(min = 1, max = 63))]
    snapshot: String,
}

/// A volume.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct VolumeView {
    name: String,
    id: u64,
    /// `ready`, `creating`, `cloning`, `growing`, `snapshotting`, `restoring`, `moving`, `deleting-snapshot`, `deleting`, `failed`
    /// (it could not be created), `unreachable` (its node does not answer) or `lost` (its node was removed).
    /// A replicated one may be `degraded` (it lacks a replica), `stalled` (it lacks a majority) or `damaged`.
    /// `inspect` also knows `missing` (its file is gone).
    pub state: String,
    /// What went wrong, if anything.
    reason: String,
    /// The node that has its files, or that leads its replicas.
    node: String,
    /// How many replicas it is to have; 1 for a local volume.
    #[serde(default)]
    replicas: u8,
    /// All nodes that store it.
    #[serde(default)]
    nodes: Vec<String>,
    /// How long that node has been unreachable; null if it answers, or if that time is unknown.
    pub unreachable_ms: Option<u64>,
    size_mib: u64,
    /// The VMs that it is attached to, whether they run or not.
    pub vms: Vec<String>,
    project: Option<String>,
    /// It is a cache of that project, and is not backed up.
    #[serde(default)]
    pub cache: bool,
    /// Its last writer did not power off.
    #[serde(default)]
    pub unclean: bool,
    snapshot_count: usize,
    age_ms: u64,
}

fn view(call: &Call<Ports>, metadata: &Metadata, volume: &VolumeRecord) -> VolumeView {
    let failure = volume.failure.as_ref().filter(|failure| Some(failure.task) > volume.succeeded);
    let failure = failure.map_or("", |failure| &failure.reason);
    let target = format!("to {}", node_name(metadata, volume.worker()));
    let (state, reason) = match volume.change() {
        _ if metadata.volume_is_lost(volume) => ("lost", volume.cause_of_loss()),
        Some(change) if volume.is_leftover() => (change.state(), "these files are left over, and nothing needs them"),
        Some(change) if volume.worker() != volume.node => (change.state(), target.as_str()),
        Some(change) => (change.state(), ""),
        None if volume.succeeded.is_none() => ("failed", failure),
        None if failure.is_empty() && volume.unclean.is_some() => {
            ("ready", "its last writer did not power off, so data that was not synced may be missing")
        }
        None => ("ready", failure),
    };
    let departed = metadata.departed.get(&volume.node).map(|node| node.name.clone());
    let node = departed.unwrap_or_else(|| node_name(metadata, volume.node));
    let mut nodes: Vec<_> = replicas::records(metadata, volume).iter().map(|it| node_name(metadata, it.node)).collect();
    nodes.extend(volume.local_node().map(|_| node.clone()));
    nodes.sort();
    VolumeView {
        name: volume.name.clone(),
        id: volume.id,
        state: state.into(),
        reason: reason.to_owned(),
        node,
        replicas: volume.replicas(),
        nodes,
        unreachable_ms: None,
        size_mib: volume.size_mib,
        vms: metadata
            .volume_users(volume.id)
            .map(|(vm, _)| vm.name.clone())
            .filter(|name| call.principal.sees(name) && !volume.is_leftover())
            .collect(),
        project: volume.project().map(str::to_owned),
        cache: volume.is_cache(),
        unclean: volume.unclean.is_some(),
        snapshot_count: volume.snapshots.len(),
        age_ms: age_ms(call, volume.created),
    }
}

/// The same, with what is known of the volume's nodes now. A change that waits for them keeps its name.
fn current_view(call: &Call<Ports>, metadata: &Metadata, volume: &VolumeRecord, reports: &Reports) -> VolumeView {
    let mut recorded = view(call, metadata, volume);
    if let Some(leader) = reports.leader(volume) {
        recorded.node = node_name(metadata, leader);
    } else if !recorded.nodes.contains(&recorded.node)
        && let Some(first) = recorded.nodes.first()
    {
        recorded.node = first.clone();
    }
    let problem = match volume.local_node() {
        Some(node) => reports.silent.get(metadata, node).map(|silence| ("unreachable", silence.reason, silence.ms)),
        None => reports.problem(metadata, volume).map(|(problem, reason)| (problem.as_str(), reason, None)),
    };
    let Some((problem, reason, unreachable_ms)) = problem else { return recorded };
    let state = match recorded.state.as_str() {
        "lost" | "failed" => return recorded,
        "ready" => problem,
        changing => changing,
    };
    VolumeView { state: state.into(), reason, unreachable_ms, ..recorded }
}

pub(crate) fn find<'a>(metadata: &'a Metadata, name: &str) -> Result<&'a VolumeRecord, OpError> {
    metadata.volumes.get(name).ok_or_else(|| {
        let error = OpError::not_found(format!("there is no volume {name}"));
        error
            .hint(format!("`muster volume create {name}` creates it"))
            .suggest(name, metadata.volumes.keys().map(String::as_str))
    })
}

/// Waits for VMs with this volume that are being deleted: people use it again right after `vm delete`.
pub(crate) async fn outwait_deleted_vms(call: &Call<Ports>, name: &str) -> Result<(), OpError> {
    let mut metadata = latest(call).await?;
    let give_up = crate::vm_lookup::deletion_deadline(call);
    let Some(id) = metadata.volumes.get(name).map(|volume| volume.id) else { return Ok(()) };
    while metadata.volume_users(id).any(|(vm, _)| vm.desired == VmDesired::Deleted) {
        match select(call.clock.sleep_until(give_up), call.context.core.metadata_after(metadata.applied)).await {
            Either::Left(_) => break,
            Either::Right((changed, _)) => metadata = changed,
        }
    }
    Ok(())
}

/// The field `size` in MiB, rounded up.
fn size_mib(size: &str) -> Result<u64, OpError> {
    let wrong = || OpError::field("size", format!("must be a size with a unit, such as 512M or 20G, not {size:?}"));
    rpc::parse_size(size).map(|bytes| bytes.div_ceil(1 << 20)).ok_or_else(wrong)
}

/// Such as `volume data is created: 10 GiB on node1`.
fn summary(volume: VolumeView, what: &str) -> String {
    let name = human::one_line(&volume.name);
    let nodes = if volume.replicas > 1 { volume.nodes.join(", ") } else { volume.node };
    let caveat = match usize::from(volume.replicas) {
        wanted if wanted > volume.nodes.len() => "; it is degraded until more nodes answer",
        2 => "; it stalls while either is down, so prefer 3 replicas",
        _ => "",
    };
    format!("volume {name} {what}: {} on {}{caveat}", human::mebibytes(volume.size_mib), human::one_line(&nodes))
}
