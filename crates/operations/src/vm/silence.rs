//! Nodes that do not answer. The tables hold their last reports on VMs and volumes, which may no longer be true.

use std::collections::{BTreeMap, BTreeSet};

use base::limits::NODE_UNREACHABLE_AFTER;
use base::{Millis, NodeId};
use compute::VmRecord;
use engine::{NodeStatus, Reply, Request, Target};
use futures::future::join_all;
use metadata::Metadata;
use ops::Call;

use crate::Ports;
use crate::common::{NodeAnswer, node_name, within};

/// How long a node that has not been heard of may take to answer after all.
const ANSWER_WITHIN: Millis = Millis(500);

/// The unreachable nodes, each with the milliseconds since this node heard of it, if it ever has.
#[derive(Default)]
pub(crate) struct SilentNodes(BTreeMap<NodeId, Option<u64>>);

/// Why the state of something on a node is unknown.
pub(crate) struct Silence {
    pub ms: Option<u64>,
    pub reason: String,
}

impl SilentNodes {
    /// Finds them among `nodes`. Only nodes that have not been heard of lately are asked.
    pub async fn among(call: &Call<Ports>, mut nodes: BTreeSet<NodeId>) -> SilentNodes {
        nodes.remove(&call.context.core.me());
        if nodes.is_empty() {
            return SilentNodes::default();
        }
        let heard = status(call, Target::Here).await.map(|own| own.peers).unwrap_or_default();
        nodes.retain(|node| heard.get(node).is_none_or(|ms| *ms >= NODE_UNREACHABLE_AFTER.0));
        let answers = join_all(nodes.iter().map(|node| status(call, Target::Node(*node)))).await;
        let silent = nodes.into_iter().zip(answers).filter(|(_, answer)| answer.is_none());
        SilentNodes(silent.map(|(node, _)| (node, heard.get(&node).copied())).collect())
    }

    /// The same for the node of one VM.
    pub async fn of_host(call: &Call<Ports>, vm: &VmRecord) -> SilentNodes {
        SilentNodes::among(call, vm.reporting_node().into_iter().collect()).await
    }

    /// For a call that has asked every node already.
    pub fn from_answers(answers: &[NodeAnswer]) -> SilentNodes {
        let heard = |node| answers.iter().filter_map(|one| one.answer.as_ref().ok()?.peers.get(&node).copied()).min();
        let silent = answers.iter().filter(|one| one.answer.is_err()).map(|one| one.record.member.node);
        SilentNodes(silent.map(|node| (node, heard(node))).collect())
    }

    pub fn get(&self, metadata: &Metadata, node: NodeId) -> Option<Silence> {
        let ms = *self.0.get(&node)?;
        let name = node_name(metadata, node);
        let reason = match ms {
            Some(ms) => format!("its node {name} has been unreachable for {}", ops::human::duration(ms)),
            None => format!("its node {name} is unreachable"),
        };
        Some(Silence { ms, reason })
    }
}

async fn status(call: &Call<Ports>, target: Target) -> Option<Box<NodeStatus>> {
    let deadline = call.clock.now().mono.plus(ANSWER_WITHIN);
    match within(call, deadline, call.context.core.request(target, deadline, Request::Status)).await {
        Ok(Reply::Status(status)) => Some(status),
        _ => None,
    }
}
