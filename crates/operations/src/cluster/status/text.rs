//! The status for people: health and what to do first, then the nodes, VMs and topics.

use std::collections::BTreeMap;

use itertools::Itertools;
use rpc::Column;
use rpc::human::{self, count};

use super::{Output, TopicStatus};
use crate::cluster::version;
use crate::common::some_names;
use crate::node::list::{CPU_USED, DISK_USED, MEMORY_USED, NodeView};

/// Rows of one kind that the human form shows, so that everything fits one screen.
const ROWS_SHOWN_MAX: usize = 8;
/// How much of the cluster's id the human form shows.
const CLUSTER_DIGITS: usize = 8;

const NODE_COLUMNS: &[Column] = &[
    Column::plain("NODE", "/name"),
    Column::plain("STATE", "/state"),
    Column::plain("LIFECYCLE", "/lifecycle"),
    Column::plain("META", "/meta_role"),
    Column::plain("KAFKA", "/kafka"),
    Column::plain("API", "/api"),
    Column::plain("CORES", "/cores"),
    Column { title: "MEMORY", pointer: "/memory_mib", cell: rpc::Cell::Mebibytes },
    CPU_USED,
    MEMORY_USED,
    DISK_USED,
    Column::plain("RUNNING VMS", "/vms_running"),
    Column::plain("VERSION", "/version"),
    Column::plain("REASON", "/reason"),
];

const TOPIC_HEADER: &[&str] = &["TOPIC", "PARTITIONS", "MIN VOTERS", "WRITTEN", "KEPT", "SIZE", "LEADERS"];
/// The columns that only `--verbose` shows.
const DETAILS: &[&str] = &["META", "VERSION", "CORES", "EPOCH", "INCARNATION"];

pub(super) fn brief(status: Output) -> String {
    text(status, false)
}

pub(super) fn verbose(status: Output) -> String {
    text(status, true)
}

/// Only the voters matter, and in a large cluster they are few of the nodes.
fn way_to_a_leader(status: &Output) -> String {
    let voters = &status.meta.voters;
    let answers = |name: &str| status.nodes.iter().any(|node| node.name == name && node.state != "unreachable");
    let silent: Vec<&str> = voters.iter().map(String::as_str).filter(|name| !answers(name)).collect();
    match (voters.len() / 2 + 1).saturating_sub(voters.len() - silent.len()) {
        _ if voters.is_empty() => "start a majority of its nodes".to_owned(),
        0 => "enough voters answer to elect one; if this lasts, see `muster doctor`".to_owned(),
        lacking => {
            format!(
                "start {lacking} of the voters {}. If they run, or have moved to other addresses, see `muster doctor`; only if \
                 they are gone for good, use `muster recover`",
                silent.join(", ")
            )
        }
    }
}

/// One word for the whole cluster, and the troubles for which there is no alert.
fn health(status: &Output) -> (&'static str, Vec<String>) {
    let mut troubles = Vec::new();
    if status.meta.leader.is_none() {
        troubles.push(format!("the cluster has no leader, so nothing can be changed: {}", way_to_a_leader(status)));
    }
    let mut leaderless = status.topics.iter().filter(|topic| topic.leaders.contains(&None));
    if let Some(first) = leaderless.next() {
        let topics = count(1 + leaderless.count(), "topic");
        troubles.push(format!(
            "partitions of {topics} have no leader: if that lasts, see `muster topic describe {}`",
            first.name
        ));
    }
    if status.alerts.is_empty()
        && let Some(node) = status.nodes.iter().find(|node| !node.is_ready())
    {
        troubles.push(format!("{0} is {1}: see `muster node inspect {0}`", node.name, node.state));
    }
    let word = if status.meta.leader.is_none() {
        "unavailable"
    } else if !troubles.is_empty() || status.alerts.iter().any(|alert| alert.severity == "critical") {
        "degraded"
    } else if !status.alerts.is_empty() || !status.warnings.is_empty() {
        "needs attention"
    } else {
        "healthy"
    };
    (word, troubles)
}

fn text(status: Output, is_verbose: bool) -> String {
    let (health, troubles) = health(&status);
    let Output {
        cluster,
        incarnation,
        fault_tolerance,
        alerts,
        warnings,
        version,
        meta,
        mut nodes,
        mut vms,
        mut topics,
        ..
    } = status;
    let size = count(nodes.len(), "node");
    let tolerance = fault_tolerance.strip_suffix(&format!(": {size}")).unwrap_or(&fault_tolerance);
    let mut text = format!("{health}: {size}, {}\n", human::one_line(tolerance));
    text.extend(troubles.iter().map(|trouble| format!("problem: {}\n", human::one_line(trouble))));
    text.extend(alerts.iter().take(ROWS_SHOWN_MAX).map(crate::alert::text));
    text += &rows_left_out(alerts.len(), "muster status --output yaml");
    for warning in warnings.iter().take(ROWS_SHOWN_MAX) {
        text += &format!("warning: {}\n", human::one_line(warning));
    }
    text += &rows_left_out(warnings.len(), "muster status --output yaml");
    if is_verbose {
        let cluster: String = human::one_line(&cluster).chars().take(CLUSTER_DIGITS).collect();
        let recovered = if incarnation == 0 { String::new() } else { format!(", incarnation {incarnation}") };
        text += &format!(
            "cluster {cluster}{recovered}\n__meta: leader {}, term {}, commit {}\n",
            human::optional(meta.leader, "unknown"),
            human::optional(meta.term, "unknown"),
            human::optional(meta.commit, "unknown")
        );
    }
    if is_verbose
        || version.held_at.is_some()
        || nodes.iter().any(|node| node.cluster_version.is_some_and(|active| active < node.cluster_version_max))
    {
        text += &format!("{}\n", version::text(version));
    }
    let columns =
        |all: &[Column]| all.iter().filter(|it| is_verbose || !DETAILS.contains(&it.title)).copied().collect_vec();
    if nodes.len() > ROWS_SHOWN_MAX {
        text += &format!("nodes: {}\n", human::one_line(&summarize_nodes(&nodes)));
    }
    problems_first(&mut nodes, |node| !node.is_ready() || node.lifecycle != "active");
    problems_first(&mut vms, |vm| vm.unreachable_ms.is_some() || vm.desired == "running" && vm.state != "Running");
    problems_first(&mut topics, |topic| topic.leaders.contains(&None));
    text += &section(&nodes, |shown| human::table_of(&columns(NODE_COLUMNS), shown), "muster node list");
    text += &section(&vms, |shown| human::table_of(&columns(crate::vm::list::COLUMNS), shown), "muster vm list");
    text += &section(&topics, topic_table, "muster topic list");
    text.trim_end().to_owned()
}

/// Makes sure that no problem is among the rows left out.
fn problems_first<T>(rows: &mut [T], is_problem: impl Fn(&T) -> bool) {
    if rows.len() > ROWS_SHOWN_MAX {
        rows.sort_by_key(|row| !is_problem(row));
    }
}

/// `1 draining (c), 2 unreachable (a, b), 97 ready`.
fn summarize_nodes(nodes: &[NodeView]) -> String {
    let mut names: BTreeMap<(bool, &str), Vec<&str>> = BTreeMap::new();
    for node in nodes {
        let state = if node.is_ready() && node.lifecycle != "active" { &node.lifecycle } else { &node.state };
        names.entry((state == "ready", state)).or_default().push(&node.name);
    }
    let part = |((is_ready, state), names): (&(bool, &str), &Vec<&str>)| match is_ready {
        true => format!("{} {state}", names.len()),
        false => format!("{} {state} ({})", names.len(), some_names(names)),
    };
    names.iter().map(part).join(", ")
}

/// A table of the first rows, and the command that lists all of them. Empty without rows.
fn section<T>(rows: &[T], table: impl Fn(&[T]) -> String, list_command: &str) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let shown = &rows[..rows.len().min(ROWS_SHOWN_MAX)];
    format!("\n{}\n{}", table(shown), rows_left_out(rows.len(), list_command))
}

/// A line that says how many of `total` rows are not shown. Empty if all are.
fn rows_left_out(total: usize, list_command: &str) -> String {
    if total <= ROWS_SHOWN_MAX {
        return String::new();
    }
    format!("... and {} more: `{list_command}`\n", total - ROWS_SHOWN_MAX)
}

fn topic_table(topics: &[TopicStatus]) -> String {
    let mut rows = Vec::new();
    for topic in topics {
        let kept = match topic.records_kept {
            // Offsets do not tell how many records compaction has removed, so this is an upper bound.
            Some(kept @ 1..) if topic.compacted => format!("<={kept}"),
            kept => human::optional(kept, ""),
        };
        rows.push(vec![
            topic.name.clone(),
            topic.partitions.to_string(),
            topic.voters_min.to_string(),
            human::optional(topic.records, ""),
            kept,
            human::optional(topic.size_bytes.map(human::size), ""),
            summarize_leaders(&topic.leaders),
        ]);
    }
    human::table(TOPIC_HEADER, &rows)
}

/// `node1×3,node2` instead of a name per partition; partitions without a known leader are counted too.
fn summarize_leaders(leaders: &[Option<String>]) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for leader in leaders {
        *counts.entry(leader.as_deref().unwrap_or("none known")).or_default() += 1;
    }
    if counts.len() > ROWS_SHOWN_MAX {
        let unknown = leaders.iter().filter(|leader| leader.is_none()).count();
        let nodes = count(counts.len() - usize::from(unknown > 0), "node");
        return if unknown == 0 { nodes } else { format!("none known×{unknown},{nodes}") };
    }
    let shown = |(name, count): (&str, usize)| if count == 1 { name.to_owned() } else { format!("{name}×{count}") };
    human::one_line(&counts.into_iter().map(shown).join(","))
}
