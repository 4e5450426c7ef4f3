//! The set of all ports, and the port to the node's core.

use std::sync::Arc;

use base::{Mono, NodeId};
use engine::{Reply, Request, RequestError, Target};
use futures::future::BoxFuture;
use metadata::Metadata;

use crate::{ConsoleLog, Tasks};

/// Everything that handlers work with.
pub struct Ports {
    pub core: Arc<dyn Core>,
    pub console: Arc<dyn ConsoleLog>,
    pub decoder: Arc<dyn crate::Decoder>,
    pub hosts: Arc<dyn crate::Hosts>,
    pub images: Arc<dyn crate::Images>,
    pub issuers: Arc<dyn crate::Issuers>,
    pub random: Arc<dyn Random>,
    pub tasks: Arc<dyn Tasks>,
    pub vault: Arc<dyn crate::Vault>,
    /// Where this node's HTTP entrance listens once an app needs it, without and with TLS.
    pub entrance_ports: [u16; 2],
}

/// The node's core.
pub trait Core: Send + Sync {
    /// This node.
    fn me(&self) -> NodeId;
    /// Asks; answered by the deadline. It is handed over at once: whoever drops the answer has asked all the same.
    fn request(
        &self,
        target: Target,
        deadline: Mono,
        request: Request,
    ) -> BoxFuture<'static, Result<Reply, RequestError>>;
    /// The cluster's state, as far as this node has applied it. Keys that changed within the last 25 ms may be missing, unless a
    /// [`Request::Barrier`] was answered since.
    fn metadata(&self) -> Arc<Metadata>;
    /// The same, once an index beyond `applied` has been applied; pending until then.
    fn metadata_after(&self, applied: u64) -> BoxFuture<'static, Arc<Metadata>>;
}

/// Secrets and ids.
pub trait Random: Send + Sync {
    /// Fills `bytes` from the operating system's generator.
    ///
    /// # Errors
    /// If it has none.
    fn fill(&self, bytes: &mut [u8]) -> Result<(), RequestError>;
}

/// A member's name; its id if it is not (or no longer) a member.
pub fn node_name(metadata: &Metadata, node: NodeId) -> String {
    metadata.nodes.get(&node).map_or_else(|| format!("#{node}"), |record| record.member.name.clone())
}
