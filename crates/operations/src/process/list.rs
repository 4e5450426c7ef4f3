//! `process.list`: everything that runs in the nodes.

use ports::{GetActivity, Ports, ProcessKind};
use rpc::{Call, Example, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{Listing, gather, text};
use crate::limits::PROCESSES_MAX;

const WINDOW_MS: u64 = 500;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Filter {
    /// Only processes whose name contains this.
    #[schemars(length(max = 256))]
    name: Option<String>,
    /// Only this node, by name or id.
    node: Option<String>,
    /// Only processes of this kind.
    kind: Option<ProcessKind>,
}

impl Filter {
    pub async fn list(self, call: &Call<Ports>, window_ms: u64) -> Result<Listing, OpError> {
        let Filter { name, node, kind } = self;
        gather(call, node.as_deref(), GetActivity { window_ms, kind, name, by: None, limit: PROCESSES_MAX }).await
    }
}

pub(super) fn operation() -> Operation<Ports> {
    let summary = "List the tasks, replicas, VMs and connections of all nodes";
    Operation::new("process.list", summary, (Method::Get, "/v1/processes"), run)
        .docs("Sorted by node, kind and name, with the load of half a second. Nodes that do not answer are listed with the reason.")
        .examples(&[
            Example { command: "muster ps --node node2", says: "everything on one node" },
            Example { command: "muster ps orders", says: "the replicas of a topic" },
        ])
        .words(&["ps"])
        .escaped_text(text::list)
}

async fn run(call: Call<Ports>, filter: Filter) -> Result<Listing, OpError> {
    filter.list(&call, WINDOW_MS).await
}
