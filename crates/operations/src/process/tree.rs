//! `process.tree`: the processes of all nodes, grouped by node, kind and the parts of their names.

use ports::{Ports, Process, ProcessKind};
use rpc::human::{self, paragraphs};
use rpc::{Call, Example, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::list::Filter;
use super::{Silent, text};
use crate::beam::tree::branches;

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    /// Each parent comes before its children.
    entries: Vec<Entry>,
    /// How many more processes match.
    omitted: u64,
    /// The nodes that did not answer, or do not support this.
    silent: Vec<Silent>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Entry {
    /// 0 for a node.
    depth: u32,
    label: String,
    /// Null for an entry that only groups others.
    process: Option<Process>,
}

pub(super) fn operation() -> Operation<Ports> {
    let summary = "Show what runs in all nodes as a tree, with restarts and their causes";
    Operation::new("process.tree", summary, (Method::Get, "/v1/tree"), run)
        .docs("Measures no load, so it answers at once. Nodes that do not answer are listed with the reason.")
        .examples(&[Example { command: "muster tree --kind task", says: "the supervision tree of every node" }])
        .words(&["tree"])
        .escaped_text(render)
}

async fn run(call: Call<Ports>, filter: Filter) -> Result<Output, OpError> {
    let listing = filter.list(&call, 0).await?;
    let omitted = listing.total.saturating_sub(listing.processes.len() as u64);
    Ok(Output { entries: entries(listing.processes), omitted, silent: listing.silent })
}

fn path(process: &Process) -> Vec<String> {
    let (group, parts) = match process.kind {
        ProcessKind::Thread => ("threads", 1),
        ProcessKind::Task => ("tasks", usize::MAX),
        ProcessKind::Replica => ("replicas", 2),
        ProcessKind::Vm => ("VMs", 1),
        ProcessKind::Peer => ("peers", 1),
        ProcessKind::Connection => ("connections", 1),
    };
    [process.node.as_str(), group].into_iter().chain(process.name.splitn(parts, '/')).map(str::to_owned).collect()
}

/// `processes` are sorted by their paths.
fn entries(processes: Vec<Process>) -> Vec<Entry> {
    let (mut entries, mut previous) = (Vec::new(), Vec::new());
    for process in processes {
        let path = path(&process);
        let shared = path.iter().zip(&previous).take_while(|(a, b)| a == b).count().min(path.len() - 1);
        let new = (0..).zip(&path).skip(shared);
        entries.extend(new.map(|(depth, label)| Entry { depth, label: label.clone(), process: None }));
        if let Some(leaf) = entries.last_mut() {
            leaf.process = Some(process);
        }
        previous = path;
    }
    entries
}

fn render(output: Output) -> String {
    let lines = branches(output.entries.iter().map(|entry| (entry.depth, label(entry))));
    let shown = output.entries.iter().filter(|entry| entry.process.is_some()).count();
    paragraphs([lines.join("\n"), text::rest(shown, shown as u64 + output.omitted), text::silent(&output.silent)])
}

fn label(entry: &Entry) -> String {
    let Some(process) = &entry.process else { return human::one_line(&entry.label) };
    let counts = [("queue", process.queue), ("restarts", process.restarts)].into_iter();
    let counts = counts.filter_map(|(what, count)| Some(format!("{what} {}", count.filter(|count| *count > 0)?)));
    let facts = [process.state.clone()].into_iter().chain(counts).chain(text::note(process));
    human::one_line(&format!("{}  {}", entry.label, facts.collect::<Vec<_>>().join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_share_their_branches_and_causes_are_shown() {
        let task = |node: &str, name: &str| Process {
            node: node.into(),
            name: name.into(),
            state: "running".into(),
            ..Process::default()
        };
        let failing =
            Process { restarts: Some(2), cause: Some("failed:\nno route".into()), ..task("a", "vms/images/x") };
        let entries = entries(vec![task("a", "vms/images"), failing, task("a", "webhooks"), task("b", "webhooks")]);
        let expect = "a
└─ tasks
   ├─ vms
   │  └─ images  running
   │     └─ x  running, restarts 2, last cause: failed:\\nno route
   └─ webhooks  running
b
└─ tasks
   └─ webhooks  running";
        assert_eq!(render(Output { entries, omitted: 0, silent: Vec::new() }), expect);
    }
}
