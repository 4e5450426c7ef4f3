//! Only the holder of an attachment acts on its Erlang cluster.

use std::collections::BTreeMap;

use base::NodeId;
use metadata::Metadata;

pub const ONE_HOLDER: &str = "an attachment has one holder";

/// The holder of each epoch of the run's one attachment.
#[derive(Default)]
pub struct Holders(BTreeMap<u64, NodeId>);

impl Holders {
    pub fn committed(&mut self, state: &Metadata) {
        self.0.extend(state.attachments.values().map(|attachment| (attachment.epoch, attachment.holder)));
    }

    /// `node` has carried out a request that a client made during `epoch`.
    ///
    /// # Errors
    /// If the node has not been the holder since then.
    pub fn acted(&self, node: NodeId, epoch: u64) -> Result<(), String> {
        if self.0.range(epoch..).any(|(_, holder)| *holder == node) {
            return Ok(());
        }
        Err(format!("node {node} carried out a request of epoch {epoch}; the holders by epoch are {:?}", self.0))
    }
}
