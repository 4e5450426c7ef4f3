//! Chooses the replicas from which groups go on that have lost their majority with removed nodes.

use base::{ClusterVersion, ErrorCode};
use engine::NodeStatus;
use metadata::{Command, Metadata, PartitionRecord, ReplicaRecord};
use ports::Ports;
use rpc::{Call, OpError};

use crate::common::{ask_heard_nodes, command, latest, statuses};

/// Revives all such groups, and returns their titles. If one cannot be revived, the others still are.
pub(super) async fn all(call: &Call<Ports>) -> Result<Vec<String>, OpError> {
    let metadata = latest(call).await?;
    let lost = Vec::from_iter(metadata.partitions.values().filter(|it| metadata.has_lost_majority(it)));
    if lost.is_empty() {
        return Ok(Vec::new());
    }
    if let Some(reason) = metadata.too_early(ClusterVersion::V6) {
        return Err(OpError::new(ErrorCode::UnsupportedVersion, reason));
    }
    let asked = ask_heard_nodes(call, &metadata).await;
    let statuses = Vec::from_iter(statuses(&asked));
    let mut revived = Vec::new();
    let mut refusal = None;
    for partition in lost {
        match survivor(&metadata, partition, &statuses) {
            Ok(survivor) => {
                command(call, Command::ReviveGroup { group: partition.group, survivor: survivor.replica }).await?;
                revived.push(partition.title());
            }
            Err(reason) => _ = refusal.get_or_insert_with(|| format!("{} cannot go on: {reason}", partition.title())),
        }
    }
    let Some(refusal) = refusal else { return Ok(revived) };
    let others = if revived.is_empty() { String::new() } else { format!("; these go on: {}", revived.join(", ")) };
    Err(OpError::failed_precondition(refusal + &others).hint("mend that, and run this command again"))
}

/// The surviving voter with the most recent log, as in an election. All must answer, because the others are given up.
fn survivor(
    metadata: &Metadata,
    partition: &PartitionRecord,
    statuses: &[&NodeStatus],
) -> Result<ReplicaRecord, String> {
    metadata.check_unused_for_revival(partition).map_err(|refusal| refusal.message)?;
    let status_of = |node| statuses.iter().find(|status| status.node == node);
    // Removed nodes that run could still confirm writes among themselves.
    if let Some(node) =
        partition.nodes().into_iter().find(|node| metadata.is_removing(*node) && status_of(*node).is_some())
    {
        return Err(format!("{} is removed, but still runs: switch it off", metadata.member_name(node)));
    }
    let mut candidates = Vec::new();
    for voter in metadata.surviving_voters(partition) {
        let name = metadata.member_name(voter.node);
        let view =
            status_of(voter.node).and_then(|status| status.groups.iter().find(|view| view.group == partition.group));
        let view = view.ok_or_else(|| format!("{name} has a replica, and does not answer: start or remove it"))?;
        candidates.extend(view.revivable_term.map(|term| ((term, view.last_index), *voter)));
    }
    let best = candidates.into_iter().max_by_key(|(log, _)| *log);
    let reason =
        "no voter is left that can go on alone; if that stays so, restore it from a backup, or use `muster recover`";
    best.map(|(_, voter)| voter).ok_or_else(|| reason.into())
}
