//! Nodes of the cluster: their state, and how they leave.

use std::collections::BTreeSet;

use base::{ClusterVersion, ErrorCode, Millis, NodeId};
use itertools::Itertools;
use metadata::{Command, Metadata};
use ports::{GetHealth, Ports, ProbeTierStore, node_name};
use rpc::human::{self, count};
use rpc::{Call, OpError};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{command, fan_out_deadline, find_node, status_of};
use crate::moves::moving_live;

mod addresses;
pub(crate) mod drain;
mod inspect;
pub(crate) mod leave;
pub(crate) mod list;
mod outgoing;
pub(crate) mod peers;
mod plan;
pub(crate) mod remove;
pub(crate) mod replace;
pub(crate) mod report;
pub(crate) mod resume;
mod revive;
mod room;
mod wait;

pub use addresses::Addresses;

pub(crate) fn operations() -> Vec<rpc::Operation<ports::Ports>> {
    vec![
        addresses::operation(),
        drain::operation(),
        inspect::operation(),
        leave::operation(),
        list::operation(),
        outgoing::operation(),
        peers::operation(),
        remove::operation(),
        replace::operation(),
        report::operation(),
        resume::operation(),
        wait::operation(),
    ]
}

/// How long a node may take to answer before it counts as dead.
const ALIVE_WAIT: Millis = Millis(1_000);
/// How long a node may take to try the store of tiered topics.
const PROBE_WAIT: Millis = Millis(5_000);
/// How far the clock of the last node may be ahead. Its records expire that much too early.
const LAST_CLOCK_AHEAD_MAX: Millis = base::limits::RECORD_TIMESTAMP_AHEAD_MAX;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ByNode {
    /// The node's name or id.
    #[schemars(length(min = 1, max = 63))]
    pub node: String,
}

/// A node and what is still on it.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct NodeRemovalStatus {
    pub id: u64,
    pub name: String,
    /// `active`, `draining`, `lost`, `leaving`, `removing` or `gone`.
    pub lifecycle: String,
    /// How many replicas of partitions are on it.
    pub replicas: usize,
    /// How many VMs are assigned to it.
    pub vms: usize,
    /// Those of them that cannot run elsewhere, each with the reason.
    pub unmovable: Vec<String>,
    /// What becomes of each VM that should run there.
    #[serde(default)]
    pub plan: Vec<plan::PlannedVm>,
    /// The local volumes on it. No other node has a copy.
    pub volumes: Vec<String>,
    /// The partitions and volumes that `--allow-data-loss` has let go on from a single replica.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revived: Vec<String>,
}

/// A node as the tables have it.
pub(crate) fn going(metadata: &Metadata, node: NodeId) -> NodeRemovalStatus {
    let lifecycle = metadata.nodes.get(&node).map_or("gone", |record| record.lifecycle.as_str());
    let departed = metadata.departed.get(&node).map(|departed| departed.name.clone());
    let (replicas, vms) = load(metadata, node);
    let name = departed.unwrap_or_else(|| node_name(metadata, node));
    let volumes =
        metadata.volumes_on(node).filter(|volume| !volume.is_leftover()).map(|volume| volume.name.clone()).collect();
    let handing_over = metadata.nodes.get(&node).map(|it| it.lifecycle).filter(|it| it.hands_over());
    let plan::Plan { vms: plan, unmovable } =
        handing_over.map(|it| plan::plan(metadata, node, it, |_| true)).unwrap_or_default();
    NodeRemovalStatus {
        id: node.0,
        name,
        lifecycle: lifecycle.into(),
        replicas,
        vms,
        unmovable,
        plan,
        volumes,
        revived: Vec::new(),
    }
}

/// Replicas and VMs on a node.
pub(crate) fn load(metadata: &Metadata, node: NodeId) -> (usize, usize) {
    let replicas = metadata.partitions.values().flat_map(|p| &p.replicas).filter(|r| r.node == node).count();
    let vms = metadata.vms.values().filter(|vm| vm.assignment.is_some_and(|at| at.node == node)).count();
    (replicas, vms)
}

fn without_majority(metadata: &Metadata, group: &metadata::PartitionRecord, node: NodeId) -> String {
    let volume = metadata.volume_of(group);
    let snapshot = volume.and_then(|volume| volume.snapshots.iter().find(|it| it.group == Some(group.group)));
    let (what, kind) = match snapshot {
        Some(snapshot) => (format!("snapshot {} of {}", snapshot.name, group.title()), "snapshot"),
        None if volume.is_some() => (group.title(), "volume"),
        None => (format!("partition {}", group.title()), "topic"),
    };
    let has_survivor = metadata.surviving_voters(group).next().is_some();
    let is_needed = group.coordinates.is_some() || metadata::OwnTopic::of(&group.topic).is_some();
    let remedy = if has_survivor && metadata.cluster_version >= ClusterVersion::V6 {
        let name = node_name(metadata, node);
        format!(
            "`muster node remove {name} --allow-data-loss` keeps the replica that is left, which may lack the last writes"
        )
    } else if is_needed {
        "stop all nodes, and run `muster recover` on one".to_owned()
    } else {
        format!("delete that {kind}, or keep it with `muster recover` on a node that has a replica")
    };
    format!("{what} has no majority without it: {remedy}")
}

/// A volume gives up a sound replica only if those that stay are sound too.
fn kept_for(metadata: &Metadata, group: &metadata::PartitionRecord) -> Option<String> {
    let full = group.replicas.iter().find(|it| !it.retired && metadata.is_replica_full(group.group, it.node))?;
    let name = metadata.member_name(full.node);
    let stays = metadata.replica_plan(group).keep.contains(full);
    stays.then(|| format!("the replica of {} on {name} waits for space: free some there, or add a node", group.title()))
}

/// Why a node that is to leave cannot: VMs that are tied to it, or partitions whose replicas fit on no other node.
pub(crate) fn kept_by(metadata: &Metadata, node: NodeId) -> Option<String> {
    if !goes_already(metadata, node) {
        return None;
    }
    let live = if metadata.is_removing(node) { BTreeSet::new() } else { moving_live(metadata, node, |_| true) };
    let mut staying = metadata.vms.values().filter(|vm| vm.is_on(node) && !live.contains(&vm.id));
    if let Some((vm, tie)) = staying.find_map(|vm| Some((vm, vm.tie()?))) {
        return Some(format!("VM {} cannot move, because {tie}: update or delete it", vm.name));
    }
    let on = |partition: &metadata::PartitionRecord, node: NodeId| partition.replicas.iter().any(|r| r.node == node);
    let lacks_majority = |group: &&metadata::PartitionRecord| on(group, node) && metadata.has_lost_majority(group);
    if let Some(group) = metadata.partitions.values().find(lacks_majority) {
        return Some(without_majority(metadata, group, node));
    }
    let reviving = |group| Some((group, metadata.reviver(group).filter(|_| on(group, node))?));
    if let Some((group, survivor)) = metadata.partitions.values().find_map(reviving) {
        return Some(format!(
            "{} waits for its replica on {} to go on alone",
            group.title(),
            node_name(metadata, survivor)
        ));
    }
    if let Some(reason) = metadata.partitions.values().filter(|it| on(it, node)).find_map(|it| kept_for(metadata, it)) {
        return Some(reason);
    }
    let nowhere = |partition: &&metadata::PartitionRecord| {
        let is_fit = |other| {
            if partition.group.is_volume() {
                metadata.can_take(other, partition)
            } else {
                metadata.takes_replicas(other)
            }
        };
        let room = metadata.nodes.keys().any(|other| is_fit(*other) && !on(partition, *other));
        on(partition, node) && metadata.replica_plan(partition).missing > 0 && !room
    };
    let stuck = metadata.partitions.values().filter(nowhere).count();
    let away: Vec<&str> = metadata
        .staying()
        .filter(|record| !record.lifecycle.holds_replicas())
        .map(|record| record.member.name.as_str())
        .collect();
    let remedy = match away.is_empty() {
        true if metadata.conditions.values().any(|it| it.room_mib == Some(0)) => {
            "add a node, or free space on a full one".to_owned()
        }
        true => "add a node".to_owned(),
        false => format!("add a node, or bring back or remove {}", away.join(", ")),
    };
    let images = metadata.images_to_hand_over(node);
    if stuck == 0 && images > 0 {
        return Some(format!("{} must still be copied to other nodes", count(images, "image")));
    }
    (stuck > 0).then(|| format!("no other node can take {}: {remedy}", count(stuck, "replica")))
}

/// Applies a command about a node, and returns what is left on it.
async fn change(call: &Call<Ports>, node: NodeId, order: Command) -> Result<NodeRemovalStatus, OpError> {
    let (_, metadata) = command(call, order).await?;
    Ok(going(&metadata, node))
}

/// Whether a node answers.
async fn is_alive(call: &Call<Ports>, node: NodeId) -> bool {
    node == call.context.core.me() || status_of(call, node, call.clock.now().mono.plus(ALIVE_WAIT)).await.is_ok()
}

/// Topics whose replication factor is higher than the number of other nodes.
fn short_topics(metadata: &Metadata, node: NodeId) -> Vec<String> {
    let others = metadata.staying().filter(|other| other.member.node != node).count();
    let assigned = |group| Some(metadata.partitions.get(&group)?.assignment.as_ref()?.nodes.len());
    let wants = |topic: &&metadata::TopicRecord| {
        let factor = topic.replication_factor.map(usize::from);
        topic.partitions.iter().any(|group| assigned(*group).or(factor) > Some(others))
    };
    metadata.topics.values().filter(wants).map(|topic| topic.name.clone()).collect()
}

/// Refuses to leave topics with fewer replicas than their replication factor.
fn check_topics(metadata: &Metadata, node: NodeId) -> Result<(), OpError> {
    let short = short_topics(metadata, node);
    if short.is_empty() {
        return Ok(());
    }
    let shown: Vec<&str> = short.iter().take(3).map(String::as_str).collect();
    let message = format!(
        "{} would have fewer replicas than their replication factor without {}, such as {}",
        count(short.len(), "topic"),
        node_name(metadata, node),
        shown.join(", ")
    );
    Err(OpError::failed_precondition(message).hint("add a node first, or use `--force` to override"))
}

/// The same for volumes.
fn check_volumes(metadata: &Metadata, node: NodeId) -> Result<(), OpError> {
    let others = metadata.staying().filter(|other| other.member.node != node).count();
    let Some(volume) =
        metadata.volumes.values().find(|it| it.replication.is_some() && usize::from(it.replicas()) > others)
    else {
        return Ok(());
    };
    let message = format!(
        "volume {} would have fewer than {} replicas without {}",
        volume.name,
        volume.replicas(),
        node_name(metadata, node)
    );
    Err(OpError::failed_precondition(message).hint("add a node first, or use `--force` to override"))
}

/// Refuses to leave a node alone whose clock is far ahead. Nothing would correct its time, so it would delete records early.
async fn check_last_clock(call: &Call<Ports>, metadata: &Metadata, node: NodeId) -> Result<(), OpError> {
    let others = metadata.staying().map(|other| other.member.node).filter(|other| *other != node);
    let Ok(last) = others.exactly_one() else { return Ok(()) };
    let report = call.context.hosts.call(last, fan_out_deadline(call), GetHealth).await;
    let time = report.ok().and_then(|report| report.system_time);
    let ahead_ms = time.and_then(|time| u64::try_from(time.0.saturating_sub(call.clock.now().wall.0)).ok());
    let Some(ahead_ms) = ahead_ms.filter(|ahead_ms| *ahead_ms > LAST_CLOCK_AHEAD_MAX.0) else { return Ok(()) };
    let name = node_name(metadata, last);
    let message = format!("{name} would be the only node, and its clock is {} ahead", human::duration(ahead_ms));
    Err(OpError::failed_precondition(message)
        .hint("set that clock first, because records expire by it, or use `--force` to override"))
}

/// Refuses to give up the only node that can read the offloaded records. They may be in a directory on its own disk.
async fn check_store(call: &Call<Ports>, metadata: &Metadata, node: NodeId) -> Result<(), OpError> {
    let Some(store) = metadata.tiers.store.as_ref().filter(|_| !metadata.is_store_replaceable()) else { return Ok(()) };
    let probe = async |node| {
        let probe = ProbeTierStore { store: store.clone(), sets_up: false };
        call.context.hosts.call(node, call.clock.now().mono.plus(PROBE_WAIT), probe).await
    };
    let mut refusal = None;
    for other in Vec::from_iter(metadata.staying().map(|other| other.member.node).filter(|other| *other != node)) {
        match probe(other).await {
            Err(error) if error.code == ErrorCode::FailedPrecondition => refusal = Some((other, error.message)),
            _ => return Ok(()),
        }
    }
    let Some((other, reason)) = refusal else { return Ok(()) };
    if probe(node).await.is_err() {
        return Ok(());
    }
    let [name, other] = [node, other].map(|node| node_name(metadata, node));
    let message = format!("only {name} can use the store of tiered topics; on {other}: {reason}");
    Err(OpError::failed_precondition(message)
        .hint("give the other nodes the store first, or use `--force` to override"))
}

/// Whether a node is being removed already.
fn goes_already(metadata: &Metadata, node: NodeId) -> bool {
    metadata.nodes.get(&node).is_some_and(|record| !record.lifecycle.stays())
}

/// A member, or one that was removed recently: a caller that missed the answer may ask again.
fn find_going(metadata: &Metadata, wanted: &str) -> Result<NodeId, OpError> {
    find_node(metadata, wanted).or_else(|missing| {
        if missing.code != ErrorCode::NotFound {
            return Err(missing);
        }
        let departed = |node: &&metadata::DepartedNode| node.name == wanted || node.node.to_string() == wanted;
        metadata.departed.values().rev().find(departed).map(|node| node.node).ok_or(missing)
    })
}

fn left(node: &NodeRemovalStatus) -> String {
    format!("{} and {} are still on it", count(node.replicas, "replica"), count(node.vms, "VM"))
}
