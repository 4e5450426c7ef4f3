//! The control API of a lab: its requests and its answer. docs/reference/erlang.md lists the routes.

pub(crate) mod server;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// Groups of node names, with or without their hosts.
pub type Groups = Vec<Vec<String>>;

/// Cuts the links between nodes of different groups. Nodes in no group reach all others.
#[derive(Clone, Debug, Serialize, Deserialize, derive_more::Display)]
#[display("{}partition: {}", if *silent { "silent " } else { "" }, describe(groups))]
#[serde(deny_unknown_fields)]
pub struct Partition {
    pub groups: Groups,
    /// Holds data back instead of closing connections.
    #[serde(default)]
    pub silent: bool,
}

/// Delays each direction of the links between nodes of different groups, or of all links if there are no groups.
#[derive(Clone, Debug, Serialize, Deserialize, derive_more::Display)]
#[display("delay of {delay_ms} ms: {}", describe(groups))]
#[serde(deny_unknown_fields)]
pub struct Delay {
    #[serde(default)]
    pub groups: Groups,
    pub delay_ms: u64,
}

/// The node to kill or restart.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Target {
    pub node: String,
}

/// The answer to every request.
#[derive(Serialize, Deserialize)]
pub struct Status {
    pub nodes: Vec<NodeStatus>,
    pub partition: Option<Partition>,
    pub delays: Vec<Delay>,
    pub epmd_port: u16,
    pub cookie_file: String,
    /// The directory with the logs.
    pub logs: String,
    /// A node that is started with these variables joins the network.
    pub environment: BTreeMap<String, String>,
}

/// A node that is registered with the lab's EPMD.
#[derive(Debug, Serialize, Deserialize)]
pub struct NodeStatus {
    /// Without its host.
    pub name: String,
    /// If the lab has started it.
    pub pid: Option<i32>,
    /// The nodes with which it has an open connection.
    pub connected: BTreeSet<String>,
}

fn describe(groups: &Groups) -> String {
    let groups: Vec<String> = groups.iter().map(|group| group.join(",")).collect();
    if groups.is_empty() { "all links".into() } else { groups.join(" | ") }
}
