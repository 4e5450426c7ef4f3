//! Host calls to every member that can answer them.

use std::pin::pin;

use base::{ClusterVersion, Millis, Mono, NodeId};
use engine::{NodeStatus, Request};
use futures::FutureExt;
use futures::future::{join_all, select, try_join};
use itertools::Itertools;
use metadata::{Metadata, NodeRecord};
use ports::{GetTime, Ports, node_name};
use rpc::{Call, OpError, human};

use crate::common::{Deadlines, before_deadline, fan_out_deadline, find_node, is_large, status_of};
use crate::stragglers::Stragglers;

/// How much of a call's time is kept for putting the answer together.
const ANSWER_RESERVE: Millis = Millis(200);
/// How often a node of a large cluster has to show that it still runs while it works on its answer.
const PROBE_INTERVAL: Millis = Millis(400);

/// What one member said.
pub(crate) struct Surveyed<T> {
    pub record: NodeRecord,
    /// None if its core did not answer.
    pub status: Option<NodeStatus>,
    pub answer: Result<T, Silence>,
}

/// Why a member gave no answer.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Silence {
    #[error("it does not support this: it runs an older release, or is limited by cluster_version_max")]
    Unsupported,
    #[error("{0}")]
    Failed(String),
}

/// Asks all members at once, or `only` the one with that name or id. `ask` gets up to `wait`, and is not called for nodes of
/// releases without host calls. The answers are sorted by name.
pub(crate) async fn survey<T, F>(
    call: &Call<Ports>,
    metadata: &Metadata,
    only: Option<&str>,
    wait: Millis,
    ask: impl Fn(NodeId, Mono) -> F,
) -> Result<Vec<Surveyed<T>>, OpError>
where
    F: Future<Output = Result<T, engine::RequestError>>,
{
    if metadata.nodes.is_empty() {
        return Err(not_a_member_yet(call).await);
    }
    let only = only.map(|wanted| find_node(metadata, wanted)).transpose()?;
    let ask = &ask;
    let asked = only.map_or(metadata.nodes.len(), |_| 1);
    let deadlines = &Deadlines::new(call, asked).await;
    let stragglers = &Stragglers::among(asked);
    // A node that is asked alone holds no other answer up.
    let probed = (only.is_none() && is_large(call)).then_some(stragglers);
    let one = |record: NodeRecord| async move {
        let node = record.member.node;
        let answer = async {
            let deadline = call.clock.now().mono.plus(wait).min(before_deadline(call, ANSWER_RESERVE));
            let answer = pin!(ask(node, deadline));
            let hang = pin!(until_it_hangs(call, node, probed));
            let (answer, _) = select(answer, hang).await.factor_first();
            answer.map_err(|error| Silence::Failed(error.message))
        };
        let both = async {
            let status = deadlines.status_of(call, node);
            if metadata.is_large() {
                // Every node of such a cluster supports host calls, so its version need not be known first.
                return try_join(status, answer.map(Ok)).await;
            }
            let status = status.await?;
            let is_supported = status.versions.max >= ClusterVersion::V3 || node == call.context.core.me();
            Ok((status, if is_supported { answer.await } else { Err(Silence::Unsupported) }))
        };
        match both.await {
            Ok((status, answer)) => Surveyed { record, status: Some(status), answer },
            Err(error) => {
                let answer = Err(Silence::Failed(error.message + &last_heard(call, metadata, node).await));
                Surveyed { record, status: None, answer }
            }
        }
    };
    let wanted = metadata.nodes.values().filter(|record| only.is_none_or(|node| node == record.member.node));
    let wanted = wanted.cloned().sorted_by(|a, b| a.member.name.cmp(&b.member.name));
    Ok(join_all(wanted.map(|record| stragglers.count(one(record)))).await)
}

/// Fails once the node is among the last few and answers nothing at all. Without probes it never ends, and a slow node gets its
/// full time.
async fn until_it_hangs<T>(
    call: &Call<Ports>,
    node: NodeId,
    probed: Option<&Stragglers>,
) -> Result<T, engine::RequestError> {
    let Some(stragglers) = probed.filter(|_| node != call.context.core.me()) else {
        return std::future::pending().await;
    };
    loop {
        call.clock.sleep_until(call.clock.now().mono.plus(PROBE_INTERVAL)).await;
        if stragglers.are_few() {
            call.context.hosts.call(node, fan_out_deadline(call), GetTime).await?;
        }
    }
}

/// The end of a sentence about a node that does not answer.
async fn last_heard(call: &Call<Ports>, metadata: &Metadata, node: NodeId) -> String {
    let me = call.context.core.me();
    let own = if node == me { None } else { status_of(call, me, fan_out_deadline(call)).await.ok() };
    let name = node_name(metadata, me);
    own.map_or_else(String::new, |status| match status.peers.get(&node) {
        // In a large cluster, a silence counts as 0 at first.
        Some(0) => String::new(),
        Some(ms) => format!("; {name} last heard from it {} ago", human::duration(*ms)),
        None => format!("; {name} has not heard from it since its own start"),
    })
}

/// The failure of a node that is not a member yet, with the reason.
pub(crate) async fn not_a_member_yet(call: &Call<Ports>) -> OpError {
    let status = call.context.core.request(engine::Target::Here, call.deadline, Request::Status).await;
    let reason = match status {
        Ok(engine::Reply::Status(status)) => status.reason,
        Ok(_) => String::new(),
        Err(error) => error.message,
    };
    OpError::new(base::ErrorCode::NoLeader, format!("this node has not joined a cluster yet: {reason}"))
        .hint("wait until it has joined; its log says what it is waiting for")
}
