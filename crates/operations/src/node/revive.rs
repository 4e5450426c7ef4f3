//! Chooses the replicas from which groups go on that have lost their majority with removed nodes.

use std::collections::BTreeMap;

use base::{ClusterVersion, ErrorCode, GroupId, Millis};
use engine::NodeStatus;
use metadata::{Command, CoordinatorKind, Metadata, PartitionRecord, ReplicaRecord};
use ports::Ports;
use rpc::{Call, OpError};

use crate::common::{NodeAnswer, ask_heard_nodes, command, fan_out_deadline, latest, statuses};

const ASK_EVERY: Millis = Millis(200);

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
    let mut revived = Vec::new();
    let mut refusal = None;
    // Coordinators go first, because they know where the topics have to resume.
    let (topics, others): (Vec<_>, Vec<_>) = lost.into_iter().partition(|it| has_records(it));
    for partitions in [others, topics] {
        let asked = ask(call, &metadata, partitions.iter().any(|it| has_records(it))).await;
        let statuses = Vec::from_iter(statuses(&asked));
        for partition in partitions {
            match revival(&metadata, partition, &statuses) {
                Ok(revival) => {
                    command(call, revival).await?;
                    revived.push(partition.title());
                }
                Err(reason) => {
                    _ = refusal.get_or_insert_with(|| format!("{} cannot go on: {reason}", partition.title()))
                }
            }
        }
    }
    let Some(refusal) = refusal else { return Ok(revived) };
    let others = if revived.is_empty() { String::new() } else { format!("; these go on: {}", revived.join(", ")) };
    Err(OpError::failed_precondition(refusal + &others).hint("mend that, and run this command again"))
}

fn has_records(partition: &PartitionRecord) -> bool {
    partition.coordinates.is_none() && !partition.group.is_volume()
}

/// Asks for the nodes' status. If positions are needed, coordinators that were just revived get a while to elect a leader.
async fn ask(call: &Call<Ports>, metadata: &Metadata, needs_positions: bool) -> Vec<NodeAnswer> {
    let deadline = fan_out_deadline(call);
    loop {
        let asked = ask_heard_nodes(call, metadata).await;
        let again = call.clock.now().mono.plus(ASK_EVERY);
        if !needs_positions || again >= deadline || positions(metadata, &Vec::from_iter(statuses(&asked))).is_some() {
            return asked;
        }
        call.clock.sleep_until(again).await;
    }
}

/// How far groups have read in the lost partitions. It is unknown while one of their coordinators has no leader.
fn positions<'a>(metadata: &Metadata, statuses: &[&'a NodeStatus]) -> Option<Vec<&'a BTreeMap<GroupId, i64>>> {
    // A node with older tables may not know yet which partitions are lost.
    let informed = || statuses.iter().filter(|status| status.meta_applied >= metadata.applied);
    let views = || informed().flat_map(|status| &status.groups);
    let told_by = |coordinator: &GroupId| {
        let leaders = views().filter(|view| view.group == *coordinator && view.positions_in_lost.is_some());
        leaders.max_by_key(|view| view.term)?.positions_in_lost.as_ref()
    };
    // The positions of a coordinator without any replica are lost too.
    let has_replica = |group: &&GroupId| {
        metadata.partitions.get(*group).is_some_and(|it| metadata.surviving_voters(it).next().is_some())
    };
    let coordinators = metadata.coordinators.get(&CoordinatorKind::ConsumerGroups).into_iter().flatten();
    coordinators.filter(has_replica).map(told_by).collect()
}

fn revival(metadata: &Metadata, partition: &PartitionRecord, statuses: &[&NodeStatus]) -> Result<Command, String> {
    let (group, survivor) = (partition.group, survivor(metadata, partition, statuses)?.replica);
    let positions = if has_records(partition) { positions(metadata, statuses) } else { Some(Vec::new()) };
    let positions = positions
        .ok_or("the consumer groups cannot say how far they have read, because a coordinator has no leader yet")?;
    let resumes_at = positions.iter().filter_map(|it| it.get(&group)).max().copied();
    Ok(Command::ReviveGroup { group, survivor, resumes_at })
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
