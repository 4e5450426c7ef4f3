//! `cluster.version`: shows the cluster version, and what keeps it from rising.

use metadata::Metadata;
use ports::Ports;
use rpc::{Call, Example, Guard, Method, OpError, Operation, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::listing::ReadInput;

#[derive(Deserialize, JsonSchema)]
struct Input {
    #[serde(flatten)]
    state: ReadInput,
}

/// The version of formats and features that all nodes use together.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct VersionView {
    /// The active cluster version. It never falls.
    active: u16,
    /// The highest version that all nodes support.
    possible: u16,
    /// The version at which `cluster hold` keeps it; null if it is not held.
    pub(super) held_at: Option<u16>,
    /// Nodes that support less than others, and so keep it from rising.
    waits_for: Vec<String>,
}

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/cluster/version");
    Operation::new("cluster.version", "Show the cluster version and what keeps it from rising", route, run)
        .docs(
            "The cluster version decides which formats and features all nodes use together. It is not the release that runs on \
             each node, which `node list` shows. Once every node supports a newer version, it is activated automatically, unless \
             `cluster hold` prevents that.",
        )
        .examples(&[
            Example { command: "muster cluster version", says: "is the upgrade complete, and which nodes are missing?" },
            Example { command: "muster cluster version --output json", says: "the same for programs" },
        ])
        .guard(Guard::Handler)
        .reads_state()
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<VersionView, OpError> {
    let metadata = input.state.read(&call).await?;
    if metadata.nodes.is_empty() {
        return Err(crate::survey::not_a_member_yet(&call).await);
    }
    Ok(view(&metadata))
}

pub(super) fn view(metadata: &Metadata) -> VersionView {
    let nodes = || metadata.nodes.values().map(|node| &node.member);
    let most = nodes().map(|member| member.versions.max).max().unwrap_or_default();
    VersionView {
        active: metadata.cluster_version.0,
        possible: nodes().map(|member| member.versions.max).min().unwrap_or_default().0,
        held_at: metadata.version_hold.map(|hold| hold.0),
        waits_for: nodes().filter(|member| member.versions.max < most).map(|member| member.name.clone()).collect(),
    }
}

/// `cluster version: 2`, and why it does not rise.
pub(super) fn text(version: VersionView) -> String {
    let older = human::one_line(&version.waits_for.join(", "));
    let why = match version.held_at {
        None if older.is_empty() => String::new(),
        None => format!(" (rises once {older} support a newer one: upgrade muster there)"),
        Some(held_at) if older.is_empty() => format!(" (held at {held_at})"),
        Some(held_at) => format!(" (held at {held_at}; older than the others: {older})"),
    };
    format!("cluster version: {}{why}", version.active)
}
