//! `cluster.consensus`: statistics of elections, heartbeats, commits and syncs, node by node.

use std::collections::BTreeMap;

use base::{Distribution, GroupId, Millis};
use engine::{ConsensusStats, GroupConsensus, Reply, Request};
use metadata::Metadata;
use ports::{Ports, node_name};
use rpc::human::{self, count};
use rpc::{Call, Example, Method, NoInput, OpError, Operation, READ_ERRORS, Scope};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{NodeAnswer, ask_every};
use crate::group::replicas::group_name;
use crate::limits::{CONSENSUS_GROUPS_LISTED_MAX, HEARTBEAT_LATE_AFTER};

/// Groups of a new cluster reach this term, and stay there unless leaders fail.
const TERM_EXPECTED_MAX: u64 = 2;
/// Groups that the human form shows.
const GROUPS_SHOWN_MAX: usize = 8;

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    /// The node that answered.
    answered_by: String,
    nodes: Vec<NodeEntry>,
    /// Up to 64 groups for which a node knows no leader, or whose term is above 2, worst first.
    groups: Vec<GroupEntry>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct NodeEntry {
    node: String,
    id: u64,
    /// Whether the node answered.
    reachable: bool,
    /// Why it did not answer; otherwise empty.
    reason: String,
    /// Its statistics; null if it did not answer.
    consensus: Option<Consensus>,
}

/// Totals since the node's process started, over all groups that have or had a replica on it.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Consensus {
    /// For how long it has been counting.
    counted_ms: u64,
    elections: Elections,
    ticks: Ticks,
    /// The configured time between heartbeats.
    heartbeat_interval_ms: u64,
    /// Time between heartbeats of groups that it leads.
    heartbeats_sent: Gaps,
    /// Time between heartbeats received from leaders.
    heartbeats_received: Gaps,
    /// Time from proposing an entry to its commit.
    commits: Spread,
    /// Time from writing to the log until the data is durable.
    syncs: Spread,
    queues: Queues,
    /// Input that waits to be processed; null if the node's release does not report it.
    arrivals: Option<Arrivals>,
    groups: GroupCounts,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Elections {
    /// How often a replica started a pre-vote.
    pre_votes: u64,
    /// How often a replica became a candidate.
    started: u64,
    won: u64,
    /// How often a replica moved to a higher term.
    term_changes: u64,
    /// How often a new leader became known.
    leader_changes: u64,
    /// Leaderships that ended, including those that were handed over.
    step_downs: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Ticks {
    passed: u64,
    /// Ticks that were missed.
    skipped: u64,
    /// How often the node did not run for longer than an election timeout.
    pauses: u64,
}

/// Times in microseconds. Quantiles are rounded up by at most 10 %; null if there are no values.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Spread {
    count: u64,
    p50_us: Option<u64>,
    p99_us: Option<u64>,
    p999_us: Option<u64>,
    max_us: Option<u64>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Gaps {
    #[serde(flatten)]
    spread: Spread,
    /// How many were more than 50 ms above the configured interval.
    late: u64,
}

/// Queue lengths at this moment.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Queues {
    /// Requests that are not answered yet.
    requests: u64,
    /// Those of them that wait for a leader, a session or recovery.
    requests_waiting: u64,
    /// Entries that are proposed but not committed.
    proposals: u64,
    /// Writes to the log that are not durable yet.
    rounds: u64,
    /// Entries that are committed but not applied: the apply lag.
    unapplied: u64,
    /// The largest apply lag of a single group.
    unapplied_max: u64,
    /// Reads of the log in progress.
    log_reads: u64,
    /// Requests from the core to its drivers that are not answered yet.
    questions: u64,
    /// Cluster events that are not published yet.
    outbox: u64,
}

/// Input that waited at the last tick.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Arrivals {
    /// Requests from clients of this node.
    requests: u64,
    /// Frames from other nodes on the control channel.
    control: u64,
    /// Frames from other nodes on the bulk channel.
    bulk: u64,
    /// Completed disk operations.
    disk: u64,
    /// Reports about VMs.
    vms: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct GroupCounts {
    all: u64,
    led: u64,
    /// Groups for which the node knows no leader.
    without_leader: u64,
    /// Groups that are being created or recovered.
    recovering: u64,
    term_max: u64,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
struct GroupEntry {
    group: u64,
    /// `__meta`, or `TOPIC/PARTITION`.
    name: String,
    /// The highest term that a node reports.
    term: u64,
    /// The leader in that term; null if none of the nodes that answered knows one.
    leader: Option<String>,
    /// Nodes that have a replica and know no leader.
    without_leader_on: Vec<String>,
    /// How often its replicas on the nodes that answered became candidates.
    elections: u64,
    /// The number of leader changes, from the replica that saw most.
    leader_changes: u64,
    /// The largest apply lag among its replicas.
    unapplied: u64,
}

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/consensus");
    Operation::new("cluster.consensus", "Show consensus statistics: elections, heartbeats, commits, syncs, queues", route, run)
        .docs(
            "Asks all nodes at once for what they have counted since their processes started. Nodes that do not answer are listed \
             as unreachable, with the reason. Each node also has these numbers, and more, at `GET /metrics`.",
        )
        .examples(&[
            Example { command: "muster status --consensus", says: "elections, heartbeats, latencies and queues of each node" },
            Example { command: "muster status --consensus --output json", says: "the same for programs" },
        ])
        .scope(Scope::EveryNode)
        .words(&["status", "--consensus"])
        .errors(READ_ERRORS)
        .text(text)
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    let core = &call.context.core;
    let metadata = core.metadata();
    let request = Request::ConsensusStats { listed_max: CONSENSUS_GROUPS_LISTED_MAX };
    let asked = ask_every(&call, &metadata, &request, |reply| match reply {
        Reply::ConsensusStats(stats) => Some(*stats),
        _ => None,
    });
    let asked = asked.await;
    if asked.is_empty() {
        return Err(crate::survey::not_a_member_yet(&call).await);
    }
    let groups = notable(&metadata, &asked);
    let nodes = asked.into_iter().map(|one| entry(one, metadata.is_large())).collect();
    Ok(Output { answered_by: node_name(&metadata, core.me()), nodes, groups })
}

fn entry(asked: NodeAnswer<ConsensusStats>, is_large: bool) -> NodeEntry {
    let member = asked.record.member;
    let (consensus, reason) = match asked.answer {
        Ok(stats) => (Some(consensus(&stats, is_large)), String::new()),
        Err(error) => (None, error.message),
    };
    NodeEntry { node: member.name, id: member.node.0, reachable: consensus.is_some(), reason, consensus }
}

fn consensus(stats: &ConsensusStats, is_large: bool) -> Consensus {
    let engine::Elections { pre_votes, started, won, term_changes, leader_changes, step_downs } = stats.elections;
    let engine::Ticks { passed, skipped, pauses } = stats.ticks;
    let queues = stats.queues;
    let engine::GroupTotals { all, led, without_leader, recovering, term_max, .. } = stats.groups;
    let interval = Millis(stats.heartbeat_interval_ms);
    // In a large cluster, heartbeats wait for the gossip, and learners get fewer.
    let receive_interval = if is_large { interval.max(base::limits::LEARNER_CONTACT_INTERVAL) } else { interval };
    Consensus {
        counted_ms: stats.counted_ms,
        elections: Elections { pre_votes, started, won, term_changes, leader_changes, step_downs },
        ticks: Ticks { passed, skipped, pauses },
        heartbeat_interval_ms: interval.0,
        heartbeats_sent: gaps(&stats.heartbeats_sent, interval),
        heartbeats_received: gaps(&stats.heartbeats_received, receive_interval),
        commits: spread(&stats.committed),
        syncs: spread(&stats.synced),
        queues: Queues {
            requests: queues.requests,
            requests_waiting: queues.requests_waiting,
            proposals: queues.proposals,
            rounds: queues.rounds,
            unapplied: queues.unapplied,
            unapplied_max: queues.unapplied_max,
            log_reads: queues.log_reads,
            questions: queues.questions,
            outbox: queues.outbox,
        },
        arrivals: stats.arrivals.map(arrivals),
        groups: GroupCounts { all, led, without_leader, recovering, term_max },
    }
}

fn arrivals(told: engine::Arrivals) -> Arrivals {
    let engine::Arrivals { control, bulk, disk, vms, requests } = told;
    Arrivals { requests, control, bulk, disk, vms }
}

fn spread(values: &Distribution) -> Spread {
    Spread {
        count: values.count(),
        p50_us: values.quantile_us(500),
        p99_us: values.quantile_us(990),
        p999_us: values.quantile_us(999),
        max_us: values.max_us(),
    }
}

fn gaps(values: &Distribution, interval: Millis) -> Gaps {
    let in_time_us = (interval.0 + HEARTBEAT_LATE_AFTER.0) * 1_000;
    Gaps { spread: spread(values), late: values.count().saturating_sub(values.at_most(in_time_us)) }
}

/// The groups that deserve attention, from the answers of all nodes.
fn notable(metadata: &Metadata, asked: &[NodeAnswer<ConsensusStats>]) -> Vec<GroupEntry> {
    let mut groups: BTreeMap<GroupId, GroupEntry> = BTreeMap::new();
    for one in asked {
        let name = &one.record.member.name;
        for view in one.answer.iter().flat_map(|stats| &stats.listed) {
            let entry = groups.entry(view.group).or_insert_with(|| GroupEntry {
                group: view.group.0,
                name: group_name(metadata, view.group),
                ..GroupEntry::default()
            });
            add(metadata, entry, name, view);
        }
    }
    let worth = |entry: &GroupEntry| !entry.without_leader_on.is_empty() || entry.term > TERM_EXPECTED_MAX;
    let mut entries: Vec<GroupEntry> = groups.into_values().filter(worth).collect();
    entries.sort_by_key(|it| (it.leader.is_some(), std::cmp::Reverse(it.term), it.group));
    entries.truncate(CONSENSUS_GROUPS_LISTED_MAX as usize);
    entries
}

fn add(metadata: &Metadata, entry: &mut GroupEntry, node: &str, view: &GroupConsensus) {
    let leader = view.leader.map(|node| node_name(metadata, node));
    if leader.is_none() {
        entry.without_leader_on.push(node.to_owned());
    }
    if view.term > entry.term {
        (entry.term, entry.leader) = (view.term, None);
    }
    if view.term == entry.term {
        entry.leader = entry.leader.take().or(leader);
    }
    entry.elections += view.elections.started;
    entry.leader_changes = entry.leader_changes.max(view.elections.leader_changes);
    entry.unapplied = entry.unapplied.max(view.commit.saturating_sub(view.applied));
}

fn text(output: Output) -> String {
    let answered: Vec<&NodeEntry> = output.nodes.iter().filter(|node| node.reachable).collect();
    let mut text = format!("consensus statistics of {} of {}\n", answered.len(), count(output.nodes.len(), "node"));
    for node in output.nodes.iter().filter(|node| !node.reachable) {
        text += &format!("{}: unreachable: {}\n", human::one_line(&node.node), human::one_line(&node.reason));
    }
    let statistics: Vec<_> =
        answered.iter().filter_map(|node| Some((node.node.as_str(), node.consensus.as_ref()?))).collect();
    text += &node_table(ELECTIONS, &statistics);
    text += &latency_table(&statistics);
    text += &node_table(QUEUES, &statistics);
    text += &node_table(ARRIVALS, &statistics);
    if !answered.is_empty() {
        text += &group_table(&output.groups);
    }
    text.trim_end().to_owned()
}

fn section(header: &[&str], rows: &[Vec<String>]) -> String {
    if rows.is_empty() { String::new() } else { format!("\n{}\n", human::table(header, rows)) }
}

/// The title of a column, and its cell for one node.
type Figure = (&'static str, fn(&Consensus) -> String);

const ELECTIONS: &[Figure] = &[
    ("SINCE", |it| human::duration(it.counted_ms)),
    ("GROUPS", |it| it.groups.all.to_string()),
    ("LED", |it| it.groups.led.to_string()),
    ("NO LEADER", |it| it.groups.without_leader.to_string()),
    ("TERM MAX", |it| it.groups.term_max.to_string()),
    ("ELECTIONS", |it| it.elections.started.to_string()),
    ("WON", |it| it.elections.won.to_string()),
    ("PRE-VOTES", |it| it.elections.pre_votes.to_string()),
    ("TERMS", |it| it.elections.term_changes.to_string()),
    ("LEADERS", |it| it.elections.leader_changes.to_string()),
    ("STEP-DOWNS", |it| it.elections.step_downs.to_string()),
    ("SKIPPED TICKS", |it| it.ticks.skipped.to_string()),
    ("PAUSES", |it| it.ticks.pauses.to_string()),
];

const QUEUES: &[Figure] = &[
    ("REQUESTS", |it| it.queues.requests.to_string()),
    ("WAITING", |it| it.queues.requests_waiting.to_string()),
    ("PROPOSALS", |it| it.queues.proposals.to_string()),
    ("ROUNDS", |it| it.queues.rounds.to_string()),
    ("UNAPPLIED", |it| it.queues.unapplied.to_string()),
    ("WORST", |it| it.queues.unapplied_max.to_string()),
    ("LOG READS", |it| it.queues.log_reads.to_string()),
    ("QUESTIONS", |it| it.queues.questions.to_string()),
    ("OUTBOX", |it| it.queues.outbox.to_string()),
];

const ARRIVALS: &[Figure] = &[
    ("NEW REQUESTS", |it| human::optional(it.arrivals.as_ref().map(|waiting| waiting.requests), "-")),
    ("FROM PEERS", |it| human::optional(it.arrivals.as_ref().map(|waiting| waiting.control), "-")),
    ("IN BULK", |it| human::optional(it.arrivals.as_ref().map(|waiting| waiting.bulk), "-")),
    ("FROM DISK", |it| human::optional(it.arrivals.as_ref().map(|waiting| waiting.disk), "-")),
    ("FROM VMS", |it| human::optional(it.arrivals.as_ref().map(|waiting| waiting.vms), "-")),
];

/// A table with one row for each node.
fn node_table(figures: &[Figure], nodes: &[(&str, &Consensus)]) -> String {
    let mut header = vec!["NODE"];
    header.extend(figures.iter().map(|(title, _)| *title));
    let mut rows = Vec::new();
    for (node, consensus) in nodes {
        let mut row = vec![node.to_string()];
        row.extend(figures.iter().map(|(_, cell)| cell(consensus)));
        rows.push(row);
    }
    section(&header, &rows)
}

fn latency_table(nodes: &[(&str, &Consensus)]) -> String {
    let mut rows = Vec::new();
    for (node, Consensus { heartbeats_sent: sent, heartbeats_received: received, commits, syncs, .. }) in nodes {
        let measured = [
            ("between heartbeats sent", &sent.spread, Some(sent.late)),
            ("between heartbeats received", &received.spread, Some(received.late)),
            ("propose to commit", commits, None),
            ("write to synced", syncs, None),
        ];
        for (what, spread, late) in measured {
            let mut row = vec![node.to_string(), what.to_owned(), spread.count.to_string()];
            row.extend([spread.p50_us, spread.p99_us, spread.p999_us, spread.max_us].map(millis));
            row.push(human::optional(late, ""));
            rows.push(row);
        }
    }
    section(&["NODE", "TIME", "COUNT", "P50", "P99", "P99.9", "MAX", "LATE"], &rows)
}

/// Microseconds as milliseconds.
fn millis(us: Option<u64>) -> String {
    match us {
        None => "-".to_owned(),
        Some(us @ ..100_000) => format!("{}.{:02}ms", us / 1_000, us % 1_000 / 10),
        Some(us) => format!("{}ms", us / 1_000),
    }
}

fn group_table(groups: &[GroupEntry]) -> String {
    if groups.is_empty() {
        return "\nall groups have a leader and a term of at most 2\n".to_owned();
    }
    let row = |group: &GroupEntry| {
        vec![
            group.name.clone(),
            group.term.to_string(),
            human::optional(group.leader.as_ref(), "-"),
            human::list(&group.without_leader_on),
            group.elections.to_string(),
            group.leader_changes.to_string(),
            group.unapplied.to_string(),
        ]
    };
    let rows: Vec<_> = groups.iter().take(GROUPS_SHOWN_MAX).map(row).collect();
    let header = ["GROUP", "TERM", "LEADER", "NO LEADER ON", "ELECTIONS", "LEADERS", "UNAPPLIED"];
    let mut text = section(&header, &rows);
    if groups.len() > rows.len() {
        text += &format!("... and {} more: `muster status --consensus --output json`\n", groups.len() - rows.len());
    }
    text
}
