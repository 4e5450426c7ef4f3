//! Turns to restart: one node at a time, and only if no Raft group needs it (docs/contribute/design/encodings-and-versions.md).
//!
//! The turn is a key that names a process of a node. It does not expire, so a release that does not start takes down
//! one node and no more.

mod check;
mod end;
mod majority;
mod take;

use base::{Incarnation, Millis, NodeId};
use metadata::{KeyExpect, Metadata};
use ports::{Ports, node_name};
use rpc::human::{self, count};
use rpc::{Call, OpError};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::majority::Survey;
use crate::common::{ask_every_node, find_node, statuses};

const KEY: &str = "muster/restart-turn";
/// A replica is in sync if it has what was committed this long ago.
const LAG_MAX: Millis = Millis(500);

pub(crate) fn operations() -> Vec<rpc::Operation<Ports>> {
    vec![check::operation(), end::operation(), take::operation()]
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The node's name or id; by default the node that is asked.
    #[schemars(length(min = 1, max = 63))]
    node: Option<String>,
}

impl Input {
    fn node(&self, call: &Call<Ports>, metadata: &Metadata) -> Result<NodeId, OpError> {
        self.node.as_ref().map_or(Ok(call.context.core.me()), |name| find_node(metadata, name))
    }
}

/// A node that may restart.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Clearance {
    node: String,
    /// Groups with fewer than three voters, which are unavailable while it restarts: `__meta` or `TOPIC/PARTITION`.
    pauses: Vec<String>,
}

/// The value of [`KEY`]. Nodes of different releases read it.
#[derive(Serialize, Deserialize)]
struct Holder {
    node: u64,
    /// The process that is to be replaced.
    incarnation: u64,
}

/// The member that has the turn, and its process.
fn holder(metadata: &Metadata) -> Option<(NodeId, Incarnation)> {
    let Holder { node, incarnation } = serde_json::from_slice(&metadata.kv.key(KEY)?.value).ok()?;
    let stays = metadata.nodes.get(&NodeId(node))?.lifecycle != metadata::NodeLifecycle::Removing;
    stays.then_some((NodeId(node), Incarnation(incarnation)))
}

/// The condition that nobody has taken the turn since.
fn unchanged(metadata: &Metadata) -> KeyExpect {
    metadata.kv.key(KEY).map_or(KeyExpect::Absent, |key| KeyExpect::Revision(key.modified))
}

/// The node that has the turn and is not back yet.
fn restarting(metadata: &Metadata, asked: &[crate::common::NodeAnswer]) -> Option<NodeId> {
    let (node, before) = holder(metadata)?;
    let is_back = statuses(asked).any(|status| status.node == node && status.incarnation > before && status.ready);
    (!is_back).then_some(node)
}

/// For `status`.
pub(crate) fn warning(metadata: &Metadata, asked: &[crate::common::NodeAnswer]) -> Option<String> {
    let name = node_name(metadata, restarting(metadata, asked)?);
    Some(format!(
        "{name} has the turn to restart, and other nodes wait until it is back; to continue without it, run \
         `muster node end-turn {name}`"
    ))
}

/// Whether `node` may restart now, and which of its processes runs.
async fn clear(call: &Call<Ports>, metadata: &Metadata, node: NodeId) -> Result<(Clearance, Holder), OpError> {
    let name = node_name(metadata, node);
    let refuse = |reason| OpError::failed_precondition(format!("{name} cannot restart yet: {reason}"));
    let earlier = ask_every_node(call, metadata).await;
    if let Some(reason) = warning(metadata, &earlier).filter(|_| restarting(metadata, &earlier) != Some(node)) {
        return Err(refuse(reason));
    }
    if metadata.nodes.len() > 1 {
        call.clock.sleep_until(call.clock.now().mono.plus(LAG_MAX)).await;
    }
    let asked = ask_every_node(call, metadata).await;
    let survey = Survey::new(metadata, &earlier, &asked);
    let status = survey.status(node).ok_or_else(|| refuse("it does not answer".to_owned()))?;
    let pauses = survey.without(node).map_err(|risk| refuse(risk.to_string()))?;
    Ok((Clearance { node: name, pauses }, Holder { node: node.0, incarnation: status.incarnation.0 }))
}

fn text(clearance: Clearance) -> String {
    let mut text = format!("{} can restart now", human::one_line(&clearance.node));
    if let Some(first) = clearance.pauses.first() {
        text += &format!(
            "; {} with fewer than three voters will be unavailable meanwhile, such as {}",
            count(clearance.pauses.len(), "group"),
            human::one_line(first)
        );
    }
    text
}
