//! An Erlang cluster at one moment. Samples are stored as JSON, so a field that is added needs a default.

use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Silent;

/// An Erlang cluster at one moment.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Sample {
    /// The nodes that answered, by name.
    pub nodes: Vec<NodeSample>,
    /// Those that did not.
    pub silent: Vec<Silent>,
    /// Global names that stand for different processes on different nodes.
    pub duplicate_names: Vec<String>,
}

/// An Erlang node at one moment.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct NodeSample {
    /// Its name.
    pub node: String,
    /// Its OTP release.
    pub otp: String,
    /// Its version of Elixir.
    pub elixir: Option<String>,
    /// Differs after each start of the node.
    pub incarnation: String,
    /// Time since its start.
    pub uptime_ms: u64,
    /// The visible nodes that it is connected to.
    pub sees: Vec<String>,
    /// What it has allocated.
    pub memory: Memory,
    /// Schedulers online.
    pub schedulers: u64,
    /// Processes and ports that wait for a scheduler.
    pub run_queue: u64,
    /// Work done since its start.
    pub reductions: u64,
    /// Its process table.
    pub processes: Usage,
    /// Its port table.
    pub ports: Usage,
    /// Its atom table.
    pub atoms: Usage,
    /// The number of ETS tables.
    pub ets_tables: u64,
    /// Its longest message queues, longest first.
    pub queues: Vec<Queue>,
    /// The pids of registered processes and supervised children, to notice restarts. Too large to be stored.
    #[serde(skip)]
    pub watched: BTreeMap<String, String>,
    /// The running applications that have processes.
    #[serde(default)]
    pub applications: Vec<String>,
    /// Loaded applications that do not run, although they ran here before or run on another node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stopped_applications: Vec<String>,
    /// Registered children that have ended and that their supervisor still lists, each as `supervisor/id`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stopped_children: Vec<String>,
    /// Too large to be stored.
    #[serde(skip)]
    pub inventory: Inventory,
}

/// The facts from which muster concludes that something has stopped on a node. Children are written `supervisor/id`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize)]
pub struct Inventory {
    /// Applications that are loaded and would have processes, but do not run.
    pub idle_applications: BTreeSet<String>,
    /// Those of them that ended without being stopped.
    pub crashed_applications: BTreeSet<String>,
    /// Running children that have a registered name.
    pub named_children: BTreeSet<String>,
    /// Children that have no process.
    pub idle_children: BTreeSet<String>,
    /// Whether [`NodeSample::watched`] has every registered and global name of the node.
    pub has_all_names: bool,
}

/// The memory of an Erlang node. All zero if its allocators are disabled.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Memory {
    /// Everything, including the kinds below.
    pub total_bytes: u64,
    /// Heaps, stacks and messages.
    pub processes_bytes: u64,
    /// Shared binaries.
    pub binary_bytes: u64,
    /// ETS tables.
    pub ets_bytes: u64,
    /// Atoms.
    pub atom_bytes: u64,
    /// Loaded modules.
    pub code_bytes: u64,
}

/// How full a table of an Erlang node is.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Usage {
    /// Entries in use.
    pub used: u64,
    /// Entries at most.
    pub limit: u64,
}

/// The message queue of a process.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Queue {
    /// The process.
    pub pid: String,
    /// Its registered name.
    pub name: Option<String>,
    /// Messages in the queue.
    pub length: u64,
}

impl Sample {
    pub(crate) fn node(&self, name: &str) -> Option<&NodeSample> {
        self.nodes.iter().find(|node| node.node == name)
    }

    /// Pairs of answering nodes of which neither sees the other.
    pub(crate) fn missing_links(&self) -> BTreeSet<[String; 2]> {
        let pairs = self.nodes.iter().flat_map(|a| self.nodes.iter().map(move |b| (a, b)));
        let missing = pairs.filter(|(a, b)| a.node < b.node && !a.is_linked(b));
        missing.map(|(a, b)| [a.node.clone(), b.node.clone()]).collect()
    }

    /// The answering nodes, in groups that have no connection to each other. Largest first.
    pub(crate) fn groups(&self) -> Vec<Vec<String>> {
        let mut groups: Vec<Vec<&NodeSample>> = Vec::new();
        for node in &self.nodes {
            let linked = groups.extract_if(.., |group| group.iter().any(|member| member.is_linked(node)));
            let merged = linked.flatten().chain([node]).collect();
            groups.push(merged);
        }
        let names = groups.iter().map(|group| group.iter().map(|node| node.node.clone()).sorted().collect_vec());
        names.sorted_by(|a, b| b.len().cmp(&a.len()).then(a.cmp(b))).collect()
    }
}

impl NodeSample {
    /// One side suffices: the nodes do not answer at the same instant, so the connection may just be opening or closing.
    fn is_linked(&self, other: &Self) -> bool {
        self.sees.contains(&other.node) || other.sees.contains(&self.node)
    }
}
