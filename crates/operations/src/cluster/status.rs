//! `cluster.status`: the cluster in one screen.

pub(crate) mod hosts;
mod text;

use std::collections::{BTreeMap, BTreeSet};

use base::{GroupId, NodeId};
use metadata::{Metadata, PartitionRecord};
use ports::{Ports, node_name};
use rpc::{Call, Example, Guard, Method, NoInput, OpError, Operation, READ_ERRORS, Scope};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use wire::RaftTiming;

use super::tolerance::{self, Voters};
use super::version::{self, VersionView};
use crate::common::{NodeAnswer, ask_every_node, leaders, some_names, statuses};
use crate::node::list::{NodeView, best_informed, views_with_usage};
use crate::rights;
use crate::survey::not_a_member_yet;
use crate::vm::VmView;

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Output {
    /// The cluster's id, in hexadecimal.
    pub cluster: String,
    /// How often the cluster was recovered after losing its majority.
    incarnation: u64,
    /// The node that answered.
    pub answered_by: String,
    /// How many nodes can fail, or what is missing already. Counts the voters that `answered_by` can reach.
    fault_tolerance: String,
    /// What an operator has to look after, the critical ones first; normally empty.
    alerts: Vec<crate::alert::AlertView>,
    /// Problems with the setup, and what to do about them; normally empty.
    warnings: Vec<String>,
    version: VersionView,
    meta: MetaView,
    pub nodes: Vec<NodeView>,
    vms: Vec<VmView>,
    topics: Vec<TopicStatus>,
}

/// The Raft group that holds the cluster's state.
#[derive(Serialize, Deserialize, JsonSchema)]
struct MetaView {
    /// The node that leads it; null if none of the nodes that answered does.
    leader: Option<String>,
    /// The highest Raft term that a node reports; null while unknown.
    term: Option<u64>,
    /// The committed index; null while unknown.
    commit: Option<u64>,
    voters: Vec<String>,
    learners: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct TopicStatus {
    name: String,
    partitions: usize,
    /// The replication factor it was created with; null if it gets up to three replicas as nodes join.
    replication_factor: Option<u16>,
    /// How many voters the partition with the fewest has.
    voters_min: usize,
    /// The leader of each partition, in order; null where none of the nodes that answered leads.
    leaders: Vec<Option<String>>,
    /// How many records were written so far: the sum of the partitions' high watermarks; null if one is unknown.
    records: Option<i64>,
    /// How many of them retention has left; null if that is unknown. The end of a transaction counts as a record.
    records_kept: Option<i64>,
    /// Whether the topic is compacted. It may then have fewer records than `records_kept`.
    compacted: bool,
    /// The size of one copy of its record batches; null if that is unknown.
    size_bytes: Option<u64>,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("cluster.status", "Show the cluster: health, nodes, VMs, topics", (Method::Get, "/v1/status"), run)
        .docs(
            "Asks all nodes at once for up to 2 s. Nodes that do not answer are listed as unreachable, with the reason. \
             Everything else comes from this node's own copy of the cluster's state, so the command works without a leader too.",
        )
        .examples(&[
            Example { command: "muster status", says: "the cluster on one screen" },
            Example { command: "muster status --verbose", says: "also versions, terms and epochs" },
Example { command: "muster status --output json", says: "the same for programs" },
        ])
        .guard(Guard::Handler)
        .scope(Scope::EveryNode)
        .words(&["status"])
        .errors(READ_ERRORS)
        .text(text::brief).verbose_text(text::verbose)
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    let core = &call.context.core;
    let metadata = core.metadata();
    let asked = ask_every_node(&call, &metadata).await;
    if asked.is_empty() {
        return Err(not_a_member_yet(&call).await);
    }
    let reports = hosts::ask(&call, &metadata, &asked).await;

    let mut warnings = Vec::from_iter(uneven_timing(&asked));
    warnings.extend(crate::access::report::warnings(&call, &metadata, reports.access));
    warnings.extend(crate::tls::warnings(&call, &metadata, reports.certificates));
    warnings.extend(crate::turn::warning(&metadata, &asked));
    warnings.extend(lost_records(&call, &metadata, &asked));

    Ok(Output {
        cluster: metadata.cluster.to_string(),
        incarnation: metadata.cluster_incarnation.0,
        answered_by: node_name(&metadata, core.me()),
        fault_tolerance: fault_tolerance(&call, &metadata, &asked),
        alerts: crate::alert::views(&call, &metadata, &asked, reports.health),
        warnings,
        version: version::view(&metadata),
        meta: meta_view(&metadata, &asked),
        nodes: views_with_usage(&metadata, &asked, &reports.loads),
        vms: vm_views(&call, &metadata, &asked),
        topics: topic_statuses(&call, &metadata, &asked),
    })
}

/// The VMs that the caller may see, by name.
fn vm_views(call: &Call<Ports>, metadata: &Metadata, asked: &[NodeAnswer]) -> Vec<VmView> {
    let silent = crate::silent_nodes::SilentNodes::from_answers(asked);
    metadata
        .vm_names
        .values()
        .filter_map(|id| metadata.vms.get(id))
        .filter(|vm| call.principal.sees(vm.owner_name()))
        .map(|vm| crate::vm::view(call, metadata, vm, &silent))
        .collect()
}

/// The topics that the caller may see, with what the leaders of their partitions report.
fn topic_statuses(call: &Call<Ports>, metadata: &Metadata, asked: &[NodeAnswer]) -> Vec<TopicStatus> {
    let leaders = leaders(asked);
    let leader_name = |group: &GroupId| leaders.get(group).map(|(node, _)| node_name(metadata, *node));
    let records_written = |group: &GroupId| leaders.get(group).and_then(|(_, replica)| replica.high_watermark);
    let records_kept = |group: &GroupId| {
        let (_, replica) = leaders.get(group)?;
        Some(replica.high_watermark? - replica.log_start_offset?)
    };

    let replicas = crate::topic::Replicas::new(asked);
    let mut statuses = Vec::new();
    for topic in metadata.topics.values().filter(|topic| rights::sees_topic(call, &topic.name)) {
        let view = crate::topic::view(metadata, topic, 0);
        statuses.push(TopicStatus {
            name: view.name,
            partitions: view.partitions,
            replication_factor: view.replication_factor,
            voters_min: view.voters_min,
            leaders: topic.partitions.iter().map(leader_name).collect(),
            // A sum is `None` if any partition's number is.
            records: topic.partitions.iter().map(records_written).sum(),
            records_kept: topic.partitions.iter().map(records_kept).sum(),
            size_bytes: replicas.kept(&topic.partitions).size_bytes,
            compacted: stream::topic::Compaction::of(&metadata.topic_config(topic)).is_some(),
        });
    }
    statuses
}

fn meta_view(metadata: &Metadata, asked: &[NodeAnswer]) -> MetaView {
    let replicas: Vec<_> =
        statuses(asked).flat_map(|status| &status.groups).filter(|replica| replica.group == GroupId::META).collect();
    let names = |nodes: &[NodeId]| nodes.iter().map(|node| node_name(metadata, *node)).collect::<Vec<_>>();
    let best_informed = best_informed(asked);
    MetaView {
        leader: leaders(asked).get(&GroupId::META).map(|(node, _)| node_name(metadata, *node)),
        term: replicas.iter().map(|replica| replica.term).max(),
        commit: replicas.iter().map(|replica| replica.commit).max(),
        voters: best_informed.map(|status| names(&status.meta_voters)).unwrap_or_default(),
        learners: best_informed.map(|status| names(&status.meta_learners)).unwrap_or_default(),
    }
}

/// Says how many nodes can fail before a Raft group loses its majority, or what is missing already.
fn fault_tolerance(call: &Call<Ports>, metadata: &Metadata, asked: &[NodeAnswer]) -> String {
    // Count running replicas instead of ready nodes. Without a majority no node is ready, however many could vote.
    let mut running: BTreeSet<(GroupId, NodeId)> = BTreeSet::new();
    for status in statuses(asked) {
        for replica in status.groups.iter().filter(|replica| replica.role != "recovering") {
            running.insert((replica.group, status.node));
        }
    }
    let voters = |name, group, nodes: Vec<NodeId>| {
        let reachable = nodes.iter().copied().filter(|node| running.contains(&(group, *node))).collect();
        Voters { name, nodes, reachable }
    };

    let names: Vec<String> = metadata.partitions.values().map(|partition| partition_name(call, partition)).collect();
    let meta_voters = best_informed(asked).map(|status| status.meta_voters.clone()).unwrap_or_default();
    let mut groups = vec![voters("__meta", GroupId::META, meta_voters)];
    for ((group, partition), name) in metadata.partitions.iter().zip(&names) {
        let nodes = partition.replicas.iter().filter(|replica| replica.voter).map(|replica| replica.node);
        groups.push(voters(name, *group, nodes.collect()));
    }

    let zones = metadata.nodes.values().filter_map(|record| Some((record.member.node, record.zone()?))).collect();
    let has_leader = statuses(asked).any(|status| status.ready);
    tolerance::describe(metadata.nodes.len(), has_leader, &zones, &groups)
}

/// Its title, unless the caller may not see the topic.
fn partition_name(call: &Call<Ports>, partition: &PartitionRecord) -> String {
    if rights::sees_topic(call, &partition.topic) { partition.title() } else { "a partition".to_owned() }
}

/// A warning if the nodes that answer do not all have the same heartbeat interval and election timeout.
fn uneven_timing(asked: &[NodeAnswer]) -> Option<String> {
    let mut names_by_timing: BTreeMap<RaftTiming, Vec<&str>> = BTreeMap::new();
    for node in asked {
        if let Ok(status) = &node.answer
            && let Some(timing) = status.timing
        {
            names_by_timing.entry(timing).or_default().push(&node.record.member.name);
        }
    }
    if names_by_timing.len() <= 1 {
        return None;
    }
    let timings: Vec<String> =
        names_by_timing.iter().map(|(timing, names)| format!("{} with {timing}", some_names(names))).collect();
    Some(format!(
        "nodes have different Raft timing: {}; start all of them with the same --heartbeat-interval-ms and \
         --election-timeout-ms, or working leaders may be replaced",
        timings.join("; ")
    ))
}

/// A warning for each partition whose only replica has damaged records.
fn lost_records(call: &Call<Ports>, metadata: &Metadata, asked: &[NodeAnswer]) -> Vec<String> {
    let mut warnings = Vec::new();
    for node in asked {
        let Ok(status) = &node.answer else { continue };
        for replica in status.groups.iter().filter(|it| it.lost.is_some() || it.lost_in_wal.is_some()) {
            let Some(partition) = metadata.partitions.get(&replica.group) else { continue };
            if !rights::sees_topic(call, &partition.topic) {
                continue;
            }
            if replica.lost_in_wal.is_some() {
                warnings.push(format!(
                    "{}/{}: the log of {} is damaged, so that node could not start again. Keep it running. Start any node \
                     that is down, and finish any upgrade. Otherwise make a backup, and delete the topic",
                    partition.topic, partition.partition, node.record.member.name,
                ));
            }
            let Some(lost) = &replica.lost else { continue };
            let ranges: Vec<_> = lost.iter().map(|range| format!("{} to {}", range.first, range.next - 1)).collect();
            let next_offset = lost.last().map_or(0, |range| range.next);
            let segment_end = lost.last().map_or(0, |range| range.segment_end);
            warnings.push(format!(
                "{}/{}: the records at offsets {} are damaged on {}, and no replica that answers has them. Start \
                 any node that is down. Otherwise no replica can be added until the records below {segment_end} are \
                 deleted, and consumers have to continue at {next_offset}",
                partition.topic,
                partition.partition,
                ranges.join(", "),
                node.record.member.name,
            ));
        }
    }
    warnings
}
