//! What runs inside the nodes. Each node measures, filters and ranks its own processes; they are merged here.

mod list;
mod text;
mod top;
mod tree;

use base::Millis;
use ports::{Activity, GetActivity, NodeLoad, Ports, Process};
use rpc::{Call, Limits, OpError, Operation, Scope};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::survey::survey;

/// How long a node may take beyond the time that it measures.
const ANSWER_WITHIN: Millis = Millis(5_000);

pub(crate) fn operations() -> Vec<Operation<Ports>> {
    let common = |operation: Operation<Ports>| {
        operation
            .scope(Scope::EveryNode)
            .errors(&[base::ErrorCode::NotFound, base::ErrorCode::NoLeader])
            .limits(Limits { concurrent: 16, per_second: 20, burst: 40, ..Limits::default() })
            .positional(&["name"])
    };
    [list::operation(), top::operation(), tree::operation()].map(common).into()
}

/// A node that is missing from the answer.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Silent {
    node: String,
    reason: String,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
struct Listing {
    /// The nodes that answered.
    nodes: Vec<NodeLoad>,
    processes: Vec<Process>,
    /// How many processes match, including those beyond the limit.
    total: u64,
    /// The nodes that did not answer, or do not support this.
    silent: Vec<Silent>,
}

async fn gather(call: &Call<Ports>, node: Option<&str>, request: GetActivity) -> Result<Listing, OpError> {
    if call.clock.now().mono.plus(Millis(request.window_ms)) >= call.deadline {
        return Err(OpError::field("window_ms", "must end before the deadline").hint("allow more time with --deadline"));
    }
    let (metadata, wait) = (call.context.core.metadata(), Millis(request.window_ms + ANSWER_WITHIN.0));
    let ask = |node, deadline| call.context.hosts.call(node, deadline, request.clone());
    let mut listing = Listing::default();
    for one in survey(call, &metadata, node, wait, ask).await? {
        let node = one.record.member.name;
        match one.answer {
            Ok(Activity { load, processes, total }) => {
                listing.processes.extend(processes.into_iter().map(|it| Process { node: node.clone(), ..it }));
                listing.nodes.push(NodeLoad { node, ..load });
                listing.total += total;
            }
            Err(silence) => listing.silent.push(Silent { node, reason: silence.to_string() }),
        }
    }
    request.rank(&mut listing.processes);
    Ok(listing)
}
