//! The series that come from the core.

use base::{Distribution, GroupId};
use engine::{ConsensusStats, GroupConsensus};
use metadata::Metadata;
use runtime::{Exposition, Kind};

/// Bounds for the time between heartbeats, in microseconds: dense around the interval of 150 ms and 50 ms above it. Like all
/// bounds here of two significant digits, so that they are bounds of [`base::Histogram`], too.
const GAP_BUCKETS_US: &[u64] = &[
    10_000, 50_000, 100_000, 120_000, 140_000, 150_000, 160_000, 170_000, 180_000, 190_000, 200_000, 250_000, 300_000,
    500_000, 750_000, 1_000_000, 2_000_000, 5_000_000, 10_000_000,
];

/// Bounds for latencies, in microseconds.
const LATENCY_BUCKETS_US: &[u64] = &[
    50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000,
    5_000_000, 10_000_000,
];

pub(super) fn write(out: &mut Exposition, stats: &ConsensusStats, metadata: &Metadata) {
    node(out, stats);
    elections(out, stats);
    times(out, stats);
    queues(out, stats);
    groups(out, stats, metadata);
}

fn node(out: &mut Exposition, stats: &ConsensusStats) {
    out.gauge("muster_ready", "1 while the node is a member of the cluster and takes requests.", stats.ready.into());
    out.gauge("muster_uptime_seconds", "Time since the node started.", stats.counted_ms as f64 / 1e3);
    let help = "1 while the disk is full: the node refuses writes except deletions.";
    out.gauge("muster_disk_full", help, stats.disk_full.into());
    let help = "Size of the write-ahead log's files, spare ones included.";
    out.gauge("muster_journal_log_bytes", help, stats.log_bytes as f64);
    let help = "Size of the archive: older records that have left the write-ahead log.";
    out.gauge("muster_archive_bytes", help, stats.archive_bytes.unwrap_or(0) as f64);
    out.gauge("muster_vms_running", "Virtual machines running on this node.", f64::from(stats.vms_running));
    out.family("muster_peer_silence_seconds", Kind::Gauge, "Time since another node was last heard from.")
        .samples_by("peer", stats.peers.iter().map(|(peer, ms)| (peer.to_string(), *ms as f64 / 1e3)));
}

fn elections(out: &mut Exposition, stats: &ConsensusStats) {
    let elections = stats.elections;
    let help = "Pre-votes started by replicas on this node.";
    out.counter("muster_raft_pre_votes_total", help, elections.pre_votes as f64);
    let help = "Elections started by replicas on this node.";
    out.counter("muster_raft_elections_total", help, elections.started as f64);
    let help = "Elections won by replicas on this node.";
    out.counter("muster_raft_elections_won_total", help, elections.won as f64);
    let help = "Times that a replica on this node moved to a higher term.";
    out.counter("muster_raft_term_changes_total", help, elections.term_changes as f64);
    let help = "Times that a replica on this node learned of a new leader.";
    out.counter("muster_raft_leader_changes_total", help, elections.leader_changes as f64);
    let help = "Leaderships of this node that ended, including those handed over.";
    out.counter("muster_raft_step_downs_total", help, elections.step_downs as f64);
    let help = "Ticks of the Raft clock, one each 50 ms.";
    out.counter("muster_raft_ticks_total", help, stats.ticks.passed as f64);
    let help = "Ticks that were skipped because the core did not get CPU time.";
    out.counter("muster_raft_ticks_skipped_total", help, stats.ticks.skipped as f64);
    let help = "Times that the core stood still for longer than an election timeout.";
    out.counter("muster_raft_pauses_total", help, stats.ticks.pauses as f64);
}

fn times(out: &mut Exposition, stats: &ConsensusStats) {
    let interval = stats.heartbeat_interval_ms as f64 / 1e3;
    out.gauge("muster_raft_heartbeat_interval_seconds", "Configured time between heartbeats.", interval);
    let help = "Time between two heartbeats of a group that this node leads, when sent.";
    histogram(out, "muster_raft_heartbeat_send_gap_seconds", help, &stats.heartbeats_sent, GAP_BUCKETS_US);
    let help = "Time between two heartbeats from the leader of a group, when received.";
    histogram(out, "muster_raft_heartbeat_receive_gap_seconds", help, &stats.heartbeats_received, GAP_BUCKETS_US);
    let help = "Time from proposing an entry, as leader, until it is committed.";
    histogram(out, "muster_raft_commit_seconds", help, &stats.committed, LATENCY_BUCKETS_US);
    let help = "Time from handing entries to the write-ahead log until they are on disk.";
    histogram(out, "muster_journal_sync_seconds", help, &stats.synced, LATENCY_BUCKETS_US);
}

fn histogram(out: &mut Exposition, name: &'static str, help: &str, values: &Distribution, bounds_us: &[u64]) {
    let buckets = bounds_us.iter().map(|us| (*us as f64 / 1e6, values.at_most(*us)));
    let sum = values.sum_us() as f64 / 1e6;
    out.family(name, Kind::Histogram, help).histogram(&[], buckets, sum, values.count());
}

fn queues(out: &mut Exposition, stats: &ConsensusStats) {
    let queues = stats.queues;
    let help = "Entries that are committed and not applied yet, over all groups.";
    out.gauge("muster_raft_unapplied_entries", help, queues.unapplied as f64);
    let help = "Entries that are committed and not applied yet, in the group with the most.";
    out.gauge("muster_raft_unapplied_entries_max", help, queues.unapplied_max as f64);
    let mut family = out.family("muster_core_queue_depth", Kind::Gauge, "Work in progress in the core, by kind.");
    for (queue, depth) in [
        ("requests", queues.requests),
        ("requests_waiting", queues.requests_waiting),
        ("proposals", queues.proposals),
        ("rounds", queues.rounds),
        ("log_reads", queues.log_reads),
        ("questions", queues.questions),
        ("outbox", queues.outbox),
    ] {
        family.sample(&[("queue", queue)], depth as f64);
    }
}

fn groups(out: &mut Exposition, stats: &ConsensusStats, metadata: &Metadata) {
    let totals = stats.groups;
    let help = "Raft groups with a replica on this node, by state.";
    let mut family = out.family("muster_raft_groups", Kind::Gauge, help);
    for (state, count) in [
        ("all", totals.all),
        ("led", totals.led),
        ("without_leader", totals.without_leader),
        ("recovering", totals.recovering),
    ] {
        family.sample(&[("state", state)], count as f64);
    }
    out.gauge("muster_raft_term_max", "Highest term of any group on this node.", totals.term_max as f64);
    let left_out = totals.all.saturating_sub(stats.listed.len() as u64) as f64;
    let help = "Groups on this node without series of their own, because there are too many.";
    out.gauge("muster_groups_left_out", help, left_out);

    // In the order of their numbers, so that equal states give equal texts.
    let mut listed: Vec<_> = stats.listed.iter().map(|one| (one, partition_of(one.group, metadata))).collect();
    listed.sort_unstable_by_key(|(one, _)| one.group);
    let mut each = |name, kind, help: &str, value: fn(&GroupConsensus) -> u64| {
        let mut family = out.family(name, kind, help);
        for (one, (topic, partition)) in &listed {
            let labels = [("group", &*one.group.to_string()), ("topic", topic), ("partition", partition)];
            family.sample(&labels, value(one) as f64);
        }
    };
    let help = "Current term of a group, as its replica on this node sees it.";
    each("muster_group_term", Kind::Gauge, help, |one| one.term);
    let help = "Elections started by a group's replica on this node.";
    each("muster_group_elections_total", Kind::Counter, help, |one| one.elections.started);
    let help = "Times that a group's replica on this node learned of a new leader.";
    each("muster_group_leader_changes_total", Kind::Counter, help, |one| one.elections.leader_changes);
}

/// A group's topic and partition. They are empty for a partition that was deleted, or is not known yet.
fn partition_of(group: GroupId, metadata: &Metadata) -> (&str, String) {
    match metadata.partitions.get(&group) {
        _ if group == GroupId::META => ("__meta", "0".to_owned()),
        Some(record) => (&record.topic, record.partition.to_string()),
        None => Default::default(),
    }
}

#[cfg(test)]
mod tests {
    use base::Histogram;

    use super::*;

    #[test]
    fn every_bound_is_one_that_the_core_counts_exactly() {
        for bound in GAP_BUCKETS_US.iter().chain(LATENCY_BUCKETS_US) {
            let mut histogram = Histogram::default();
            histogram.observe_us(*bound);
            histogram.observe_us(*bound + 1);
            assert_eq!(histogram.distribution().at_most(*bound), 1, "{bound} us");
        }
        assert!(GAP_BUCKETS_US.is_sorted() && LATENCY_BUCKETS_US.is_sorted());
    }
}
