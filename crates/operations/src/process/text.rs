//! Processes as text for people.

use base::Mesh;
use itertools::Itertools;
use ports::{NodeLoad, Process};
use rpc::human::{self, paragraphs};

use super::{Listing, Silent};
use crate::beam::text::section;
use crate::common::some_names;

/// How many nodes of a large cluster get a row, so that the processes fit on the screen too.
const BUSIEST_NODES: usize = 5;

/// Silent nodes come early, because a screen shows only the first lines.
pub(super) fn top(listing: Listing) -> String {
    let count = format!("{} of {} processes", listing.processes.len(), listing.total);
    let load = match Mesh::of(listing.nodes.len() + listing.silent.len()) {
        Mesh::Full => [nodes(&listing.nodes), silent(&listing.silent)],
        Mesh::Sparse => [silent_names(&listing.silent), busiest(listing.nodes)],
    };
    paragraphs([paragraphs(load), processes(&listing.processes), count])
}

pub(super) fn list(listing: Listing) -> String {
    paragraphs([processes(&listing.processes), rest(listing.processes.len(), listing.total), silent(&listing.silent)])
}

pub(super) fn rest(shown: usize, total: u64) -> String {
    match total.saturating_sub(shown as u64) {
        _ if total == 0 => "no processes match".to_owned(),
        0 => String::new(),
        more => format!("... and {more} more: narrow the list with a name, --node or --kind"),
    }
}

pub(super) fn silent(nodes: &[Silent]) -> String {
    section("No answer from", nodes.iter().map(|Silent { node, reason }| format!("{node}: {reason}")))
}

fn silent_names(nodes: &[Silent]) -> String {
    match nodes {
        [] | [_] => silent(nodes),
        _ => format!("No answer from {}", some_names(&nodes.iter().map(|it| &it.node).collect_vec())),
    }
}

/// The nodes that use most CPU time, and the sum of the others.
fn busiest(mut all: Vec<NodeLoad>) -> String {
    all.sort_by(|a, b| b.cpu_percent.total_cmp(&a.cpu_percent));
    let (shown, others) = all.split_at(all.len().min(BUSIEST_NODES));
    if others.is_empty() {
        return nodes(shown);
    }
    let cpu = percent(others.iter().map(|it| it.cpu_percent).sum());
    let memory = bytes(others.iter().map(|it| it.memory_bytes).sum());
    format!("{}\n... and {} more, which use {cpu} CPU and {memory} together: see --node", nodes(shown), others.len())
}

/// Its details, and why it ended last.
pub(super) fn note(process: &Process) -> Option<String> {
    let cause = process.cause.as_ref().map(|cause| format!("last cause: {cause}"));
    [process.detail.clone(), cause].into_iter().flatten().reduce(|detail, cause| format!("{detail}; {cause}"))
}

fn nodes(nodes: &[NodeLoad]) -> String {
    let row = |it: &NodeLoad| {
        let mut row = vec![it.node.clone(), human::duration(it.uptime_ms), percent(it.cpu_percent)];
        row.extend([it.memory_bytes, it.bytes_in_per_second, it.bytes_out_per_second].map(bytes));
        row.extend([it.queue, it.restarts, it.replicas, it.connections].map(|count| count.to_string()));
        row
    };
    let header = ["NODE", "UP", "CPU", "MEMORY", "IN/S", "OUT/S", "QUEUE", "RESTARTS", "REPLICAS", "CONNECTIONS"];
    table(&header, nodes.iter().map(row).collect())
}

fn processes(processes: &[Process]) -> String {
    let row = |it: &Process| {
        let sizes = [it.memory_bytes, it.bytes_in_per_second, it.bytes_out_per_second].map(|size| size.map(bytes));
        let counts = [it.queue, it.restarts].map(|count| count.map(|count| count.to_string()));
        let figures = [it.cpu_percent.map(percent)].into_iter().chain(sizes).chain(counts);
        let mut row = vec![it.node.clone(), format!("{:?}", it.kind).to_lowercase(), it.name.clone(), it.state.clone()];
        row.extend(figures.map(|figure| figure.unwrap_or_else(|| "-".to_owned())).chain(note(it)));
        row
    };
    let header = ["NODE", "KIND", "NAME", "STATE", "CPU", "MEMORY", "IN/S", "OUT/S", "QUEUE", "RESTARTS", "DETAILS"];
    table(&header, processes.iter().map(row).collect())
}

fn table(header: &[&str], rows: Vec<Vec<String>>) -> String {
    if rows.is_empty() { String::new() } else { human::table(header, &rows) }
}

fn percent(percent: f64) -> String {
    format!("{percent:.1}%")
}

fn bytes(bytes: u64) -> String {
    if bytes < 1 << 10 { format!("{bytes} B") } else { rpc::human::size(bytes) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_cluster_shows_its_silent_and_its_busiest_nodes() {
        let load =
            |number: u32| NodeLoad { node: format!("n{number}"), cpu_percent: number.into(), ..NodeLoad::default() };
        let silent = |number: u32| Silent { node: format!("n{number}"), reason: "it does not answer".into() };
        let text = top(Listing {
            nodes: (1..=90).map(load).collect(),
            silent: (91..=100).map(silent).collect(),
            ..Listing::default()
        });
        let lines = text.lines().collect_vec();
        assert_eq!(lines[0], "No answer from n91, n92, n93, n94, n95, n96, n97, n98 and 2 more");
        assert!(lines[3].starts_with("n90 ") && lines[7].starts_with("n86 "), "{text}");
        assert!(lines[8].starts_with("... and 85 more, which use 3655.0% CPU"), "{text}");
    }
}
