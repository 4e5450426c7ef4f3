//! Refuses a copy of a volume for which its nodes have no room. It would take the space that running guests need.

use std::collections::BTreeMap;

use base::simulation::{Plant, planted};
use base::{ErrorCode, GroupId, NodeId};
use metadata::Metadata;
use rpc::human::mebibytes;

use crate::conditions::Observation;
use crate::{Failure, Result};

/// Guests keep at least this much for their own writes.
const MARGIN_MIB: u64 = 16;

/// Fails unless a majority of the target's nodes has room for so much.
pub(super) fn check(
    state: &Metadata,
    seen: &BTreeMap<NodeId, Observation>,
    data_mib: u64,
    target: GroupId,
) -> Result<()> {
    let needed_mib = data_mib + MARGIN_MIB;
    let nodes = state.partitions.get(&target).map(|record| record.nodes()).unwrap_or_default();
    let rooms = nodes.iter().filter_map(|node| Some((*node, seen.get(node)?.room_mib)));
    let lacking = Vec::from_iter(rooms.filter(|(_, room_mib)| *room_mib < needed_mib));
    if lacking.is_empty() || 2 * lacking.len() < nodes.len() || planted(Plant::CopyIgnoresRoom) {
        return Ok(());
    }
    let each =
        lacking.iter().map(|(node, room_mib)| format!("{} has {}", state.member_name(*node), mebibytes(*room_mib)));
    let message = format!(
        "it needs {} on each node beyond the reserve of {}, but {}; free some space there",
        mebibytes(needed_mib),
        mebibytes(volume::limits::RESERVE_BYTES >> 20),
        Vec::from_iter(each).join(", and ")
    );
    Err(Failure::new(ErrorCode::DiskFull, message))
}
