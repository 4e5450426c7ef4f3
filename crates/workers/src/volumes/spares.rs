//! Retires the spare replicas of volumes, each only after those that stay have just been seen to be sound.

use std::collections::{BTreeMap, BTreeSet};

use base::simulation::{Plant, planted};
use base::{ClusterVersion, GroupId, Millis, NodeId};
use engine::{Request, Target};
use futures::future::join_all;
use metadata::{Command, Metadata, NodeCondition, PartitionRecord, ReplicaRecord};

use crate::Services;
use crate::conditions::{Observation, observe};

/// A command that takes longer must not count on what was seen before it.
const COMMIT_WITHIN: Millis = Millis(1_000);

/// Runs on the leader of `__meta`.
pub(crate) async fn run(services: &Services, interval: Millis) {
    let context = &services.context;
    loop {
        context
            .until(|state| state.cluster_version >= ClusterVersion::V6 && volume_groups(state).next().is_some())
            .await;
        context.sleep(interval).await;
        let state = context.metadata();
        let crowded = Vec::from_iter(volume_groups(&state).filter(|it| !state.replica_plan(it).spare.is_empty()));
        let nodes = BTreeSet::from_iter(crowded.iter().flat_map(|record| record.nodes()));
        let nodes = nodes.into_iter().filter(|_| !planted(Plant::SpareRetiredUnseen));
        let seen = observe(services, nodes.collect()).await;
        let state = context.metadata();
        let records = crowded.iter().filter_map(|record| state.partitions.get(&record.group));
        let commands = records.flat_map(|record| decide(&state, record, &seen, |node| context.is_up(node)));
        // A former leader's decision must not be forwarded to the next one. If a command fails, the next round
        // decides again.
        join_all(commands.map(|command| context.request(COMMIT_WITHIN, Target::Here, Request::Command(command)))).await;
    }
}

fn volume_groups(state: &Metadata) -> impl Iterator<Item = &PartitionRecord> {
    state.partitions.range(GroupId::of_volume(0)..).map(|(_, record)| record)
}

/// Retires the spare replicas that can go. Where a node that is down would keep its replica instead, that is reported, so that
/// the plan changes.
fn decide(
    state: &Metadata,
    record: &PartitionRecord,
    seen: &BTreeMap<NodeId, Observation>,
    is_up: impl Fn(NodeId) -> bool,
) -> Vec<Command> {
    let (group, plan) = (record.group, state.replica_plan(record));
    let observed = |replica: &ReplicaRecord| seen.get(&replica.node)?.replicas.get(&group);
    let is_sound =
        |replica: &ReplicaRecord| replica.voter && observed(replica).is_some_and(|it| it.works && !it.is_repairing);
    let is_useless = |replica: &ReplicaRecord| !is_up(replica.node) || observed(replica).is_some_and(|it| !it.works);
    let can_go = |spare: &&ReplicaRecord| {
        plan.keep.iter().all(is_sound)
            || is_useless(spare) && plan.keep.iter().any(is_sound)
            || planted(Plant::SpareRetiredUnseen)
    };
    let spares = record.replicas.iter().filter(|replica| plan.spare.contains(&replica.replica));
    let retirements = spares.filter(can_go).map(|spare| Command::RetireReplica { group, replica: spare.replica });
    let silent = plan.keep.iter().filter(|kept| !is_up(kept.node) && !plan.spare.is_empty()).filter_map(|kept| {
        let known = state.conditions.get(&kept.node).cloned().unwrap_or_default();
        let condition = (!known.is_silent).then_some(NodeCondition { is_silent: true, ..known })?;
        Some(Command::ReportNode { node: kept.node, condition })
    });
    retirements.chain(silent).collect()
}
