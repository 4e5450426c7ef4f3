//! Lists the supervised tasks of nodes.

use base::{Mono, NodeId};
use engine::RequestError;
use futures::future::BoxFuture;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One task of a node's supervision tree.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct TaskView {
    /// Its place in the tree, such as `transport/peer/2`.
    pub path: String,
    /// `running`, `restarting`, `ended`, `failed`.
    pub state: String,
    /// How long it has been in that state, in milliseconds.
    pub since_ms: u64,
    /// Starts after the first.
    pub restarts: u64,
    /// Why it was restarted or ended last.
    pub cause: Option<String>,
}

/// The supervision trees of all nodes.
pub trait Tasks: Send + Sync {
    /// The tasks of one node, this one or another; fails if it does not answer.
    fn list(&self, node: NodeId, deadline: Mono) -> BoxFuture<'static, Result<Vec<TaskView>, RequestError>>;
}
