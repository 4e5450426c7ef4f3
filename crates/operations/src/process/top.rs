//! `process.top`: the busiest processes of all nodes.

use ports::{GetActivity, Ports, ProcessKind, Rank};
use rpc::{Call, Example, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{Listing, gather, text};
use crate::limits::{PROCESS_WINDOW_MAX, PROCESSES_MAX};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Only processes whose name contains this.
    #[schemars(length(max = 256))]
    name: Option<String>,
    /// Only this node, by name or id.
    node: Option<String>,
    /// Only processes of this kind.
    kind: Option<ProcessKind>,
    /// What to rank by; `load` combines CPU, traffic and queue.
    #[serde(default)]
    by: Rank,
    /// How many processes to show; 20 by default.
    #[schemars(range(min = 1, max = PROCESSES_MAX))]
    limit: Option<u32>,
    /// How long to measure; 1 s by default, and 500 ms from ten nodes on.
    #[schemars(range(min = 100, max = PROCESS_WINDOW_MAX.0))]
    window_ms: Option<u64>,
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("process.top", "Show the load of all nodes, and what causes it", (Method::Get, "/v1/top"), run)
        .docs(
            "Each node watches its threads, tasks, replicas, VMs, peers and Kafka connections for a second. Nodes that do \
             not answer are listed with the reason.",
        )
        .examples(&[
            Example { command: "muster top", says: "what is busy; refreshes in a terminal" },
            Example { command: "muster top --kind connection --by traffic", says: "the busiest Kafka clients" },
            Example { command: "muster top --by restarts -n 5", says: "what fails most often, and why" },
        ])
        .words(&["top"])
        .short(&[("limit", 'n')])
        .escaped_text(text::top)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Listing, OpError> {
    let Input { name, node, kind, by, limit, window_ms } = input;
    let window_ms = window_ms.unwrap_or(if crate::common::is_large(&call) { 500 } else { 1_000 });
    let limit = limit.unwrap_or(20);
    gather(&call, node.as_deref(), GetActivity { window_ms, kind, name, by: Some(by), limit }).await
}
