//! Refuses to move a node's partitions to disks that they would fill. A departure cannot be taken back, and a full node takes no
//! writes, in a small cluster not even those that admit a larger one.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use base::{GroupId, NodeId};
use futures::future::join_all;
use metadata::Metadata;
use ports::{GetLoad, Ports, node_name};
use rpc::{Call, OpError, human};

use crate::common::{fan_out_deadline, status_of};

/// A target keeps this much for its own log.
const MARGIN_BYTES: u64 = 32 << 20;

/// The check passes if a size is unknown, as when the node does not answer.
pub(super) async fn check(
    call: &Call<Ports>,
    metadata: &Metadata,
    node: NodeId,
    successor: Option<NodeId>,
) -> Result<(), OpError> {
    let Ok(status) = status_of(call, node, call.clock.now().mono.plus(super::ALIVE_WAIT)).await else { return Ok(()) };
    let sizes = Vec::from_iter(status.groups.iter().filter_map(|view| Some((view.group, view.bytes?))));
    let deadline = fan_out_deadline(call);
    let free_on = async |other| {
        let load = call.context.hosts.call(other, deadline, GetLoad).await;
        (other, load.map_or(u64::MAX, |load| load.now.disk_free_bytes))
    };
    let others = metadata.staying().map(|other| other.member.node).filter(|other| *other != node);
    let free = BTreeMap::from_iter(join_all(others.map(free_on)).await);
    let Some((target, needed)) = overfilled(metadata, sizes, &free, successor) else { return Ok(()) };
    let message = format!(
        "the partitions of {} do not fit: {} would need {}, and has {} free",
        node_name(metadata, node),
        node_name(metadata, target),
        human::mebibytes(needed >> 20),
        human::mebibytes(free[&target] >> 20)
    );
    Err(OpError::failed_precondition(message).hint("add a larger node, free some space, or use `--force` to override"))
}

/// Gives each partition to the successor, or else to the roomiest node without it. Returns a node that lacks room, and what it needs.
fn overfilled(
    metadata: &Metadata,
    mut sizes: Vec<(GroupId, u64)>,
    free: &BTreeMap<NodeId, u64>,
    successor: Option<NodeId>,
) -> Option<(NodeId, u64)> {
    let mut given = BTreeMap::<NodeId, u64>::new();
    sizes.sort_by_key(|(_, bytes)| Reverse(*bytes));
    for (group, bytes) in sizes {
        let Some(partition) = metadata.partitions.get(&group) else { continue };
        let rank = |node: &&NodeId| {
            (Some(**node) == successor, free[node].saturating_sub(given.get(node).copied().unwrap_or(0)))
        };
        if let Some(&target) = free.keys().filter(|node| partition.replica_on(**node).is_none()).max_by_key(rank) {
            *given.entry(target).or_default() += bytes;
        }
    }
    let mut needs = given.into_iter().filter(|(_, bytes)| *bytes > 0).map(|(node, bytes)| (node, bytes + MARGIN_BYTES));
    needs.find(|(node, needed)| *needed > free[node])
}
