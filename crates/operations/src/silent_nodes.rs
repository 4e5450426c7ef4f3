//! Nodes that do not answer. The tables hold their last reports on VMs and volumes, which may no longer be true.

use std::collections::{BTreeMap, BTreeSet};

use base::limits::NODE_UNREACHABLE_AFTER;
use base::{Millis, NodeId};
use compute::{LEASE_NODES_MIN, VmRecord};
use engine::NodeStatus;
use futures::future::join_all;
use metadata::Metadata;
use ports::{Ports, node_name};
use rpc::Call;

use crate::common::{NodeAnswer, status_of, statuses};

/// How long a node that has not been heard of may take to answer after all.
const ANSWER_WITHIN: Millis = Millis(500);

/// The nodes that this node cannot reach.
#[derive(Default)]
pub(crate) struct SilentNodes {
    /// Each with the milliseconds since this node heard of it, if it ever has.
    nodes: BTreeMap<NodeId, Option<u64>>,
    /// Too few voters are left to renew the leases of VMs.
    lacks_majority: bool,
}

/// Why the state of something on a node is unknown.
pub(crate) struct Silence {
    pub ms: Option<u64>,
    pub reason: String,
}

impl SilentNodes {
    /// Finds them among `nodes`. Only nodes that have not been heard of lately are asked.
    pub async fn among(call: &Call<Ports>, mut nodes: BTreeSet<NodeId>) -> SilentNodes {
        let is_local = nodes.remove(&call.context.core.me());
        let may_have_lease = is_local && call.context.core.metadata().nodes.len() >= LEASE_NODES_MIN;
        if nodes.is_empty() && !may_have_lease {
            return SilentNodes::default();
        }
        let own = status(call, call.context.core.me()).await;
        let heard = |node: &NodeId| own.as_ref()?.peers.get(node).copied();
        nodes.retain(|node| heard(node).is_none_or(|ms| ms >= NODE_UNREACHABLE_AFTER.0));
        let answers = join_all(nodes.iter().map(|node| status(call, *node))).await;
        let silent = nodes.into_iter().zip(answers).filter(|(_, answer)| answer.is_none());
        SilentNodes {
            nodes: silent.map(|(node, _)| (node, heard(&node))).collect(),
            lacks_majority: own.as_ref().is_some_and(lacks_majority),
        }
    }

    /// The same for the node of one VM.
    pub async fn of_host(call: &Call<Ports>, vm: &VmRecord) -> SilentNodes {
        SilentNodes::among(call, vm.reporting_node().into_iter().collect()).await
    }

    /// For a call that has asked every node already.
    pub fn from_answers(answers: &[NodeAnswer]) -> SilentNodes {
        let heard = |node| answers.iter().filter_map(|one| one.answer.as_ref().ok()?.peers.get(&node).copied()).min();
        let silent = answers.iter().filter(|one| one.answer.is_err()).map(|one| one.record.member.node);
        SilentNodes {
            nodes: silent.map(|node| (node, heard(node))).collect(),
            lacks_majority: statuses(answers).all(lacks_majority),
        }
    }

    /// Why the last report on a VM may be out of date.
    pub fn of_vm(&self, metadata: &Metadata, vm: &VmRecord) -> Option<Silence> {
        let node = vm.reporting_node()?;
        let reason = "its node reaches no majority, which pauses VMs that fail over";
        let paused = || (self.lacks_majority && vm.is_fenced()).then(|| Silence { ms: None, reason: reason.into() });
        self.get(metadata, node).or_else(paused)
    }

    pub fn has(&self, node: NodeId) -> bool {
        self.nodes.contains_key(&node)
    }

    pub fn get(&self, metadata: &Metadata, node: NodeId) -> Option<Silence> {
        let ms = *self.nodes.get(&node)?;
        let name = node_name(metadata, node);
        let reason = match ms {
            Some(ms) => format!("its node {name} has been unreachable for {}", rpc::human::duration(ms)),
            None => format!("its node {name} is unreachable"),
        };
        Some(Silence { ms, reason })
    }
}

/// Whether a node has no leader, and hears too few voters to elect one.
fn lacks_majority(status: &NodeStatus) -> bool {
    let is_heard = |node: &&NodeId| {
        **node == status.node || status.peers.get(node).is_some_and(|ms| *ms < NODE_UNREACHABLE_AFTER.0)
    };
    !status.ready && 2 * status.meta_voters.iter().filter(is_heard).count() <= status.meta_voters.len()
}

async fn status(call: &Call<Ports>, node: NodeId) -> Option<NodeStatus> {
    status_of(call, node, call.clock.now().mono.plus(ANSWER_WITHIN)).await.ok()
}
