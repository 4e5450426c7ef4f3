//! In the end, every member has each key for secrets that any running member has.

use base::NodeId;
use metadata::Metadata;

pub const SHARED: &str = "every member gets the cluster's keys";

/// Describes the first copy that is missing.
#[must_use]
pub fn unshared(state: &Metadata, running: &[NodeId]) -> Option<String> {
    state.cluster_keys.iter().find_map(|(number, key)| {
        let has_it = |node: &NodeId| key.copies.contains_key(&state.nodes[node].member.address.endpoint);
        let holder = running.iter().find(|node| has_it(node))?;
        let lacking = running.iter().find(|node| !has_it(node))?;
        Some(format!("node {holder} does not give key {number} to node {lacking}"))
    })
}
