//! The use of each node's processors, memory and disk: now, and over the last week.

pub(crate) mod disk;
pub(crate) mod history;
#[cfg(test)]
mod tests;
pub(crate) mod timeline;

use std::collections::BTreeMap;

use base::{ClusterVersion, Millis, NodeId};
use futures::future::join_all;
use metadata::Metadata;
use ports::{HostCall, Ports};
use rpc::Call;

use crate::common::fan_out_deadline;

/// Figures only add to an answer, so a dead node must not hold it up for long.
const ANSWER_WITHIN: Millis = Millis(700);

/// The answers of those among `nodes` that measure their use, and answer in time.
pub(crate) async fn ask<C: HostCall + Copy + Sync>(
    call: &Call<Ports>,
    metadata: &Metadata,
    nodes: Vec<NodeId>,
    request: C,
) -> BTreeMap<NodeId, C::Answer> {
    let deadline = fan_out_deadline(call).min(call.clock.now().mono.plus(ANSWER_WITHIN));
    let one = |node: NodeId| async move {
        if metadata.nodes.get(&node)?.member.versions.max < ClusterVersion::V4 && node != call.context.core.me() {
            return None;
        }
        Some((node, call.context.hosts.call(node, deadline, request).await.ok()?))
    };
    join_all(nodes.into_iter().map(one)).await.into_iter().flatten().collect()
}
