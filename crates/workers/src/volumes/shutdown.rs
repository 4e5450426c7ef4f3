//! Keeps a stopping node's replicas of volumes at work while guests of other stopping nodes write out their last data.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::simulation::{Plant, planted};
use base::{Millis, Mono, NodeId};
use compute::VmPhase;
use futures::future::join_all;
use metadata::{Metadata, PartitionRecord};
use minicbor::{Decode, Encode};
use parking_lot::Mutex;
use ports::{HostCall, Hosts};

use crate::Services;

/// Hosts that are told to shut down together begin within this time.
const TOGETHER_WITHIN: Millis = Millis(3_000);
/// A guest may take ten minutes to write out its cache.
const WRITE_OUT_MAX: Millis = Millis(600_000);
const ANSWER_WITHIN: Millis = Millis(2_000);
const LOOK_EVERY: Millis = Millis(100);

#[derive(Clone, Copy, Encode, Decode)]
struct GetStage;

impl HostCall for GetStage {
    const SERVICE: &'static str = "shutdown.stage";
    const IS_QUESTION: bool = true;
    type Answer = Stage;
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
#[cbor(index_only)]
enum Stage {
    #[n(0)]
    Running,
    #[n(1)]
    StoppingGuests,
    /// Its guests have ended, or run on without it. A node that is down counts as this too.
    #[n(2)]
    Leaving,
}

/// How far this node has come with its stop.
pub struct Shutdown {
    services: Services,
    stage: Mutex<Stage>,
}

impl Shutdown {
    pub(crate) fn serve(services: &Services) -> Arc<Shutdown> {
        let shutdown = Arc::new(Shutdown { services: services.clone(), stage: Mutex::new(Stage::Running) });
        services.answer_with(&shutdown, |it, GetStage| async move { Ok(*it.stage.lock()) });
        shutdown
    }

    /// Awaits `stop_guests`, and then waits while guests elsewhere cannot end without this node.
    pub async fn run(&self, stop_guests: impl Future<Output = ()>) {
        let context = &self.services.context;
        let began = context.now().mono;
        *self.stage.lock() = Stage::StoppingGuests;
        stop_guests.await;
        *self.stage.lock() = Stage::Leaving;
        let mut stages = BTreeMap::new();
        let mut has_told = false;
        while context.elapsed(began) < WRITE_OUT_MAX
            && !planted(Plant::ReplicasLeaveBeforeGuests)
            && let Some(host) = self.dependent_host(began, &mut stages).await
        {
            if !std::mem::replace(&mut has_told, true) {
                tracing::info!("serving volumes to the guests of {}", context.metadata().member_name(host));
            }
            context.sleep(LOOK_EVERY).await;
        }
    }

    /// A node that does not answer keeps its last stage. One of an older release never does, and is soon down if it stops.
    async fn dependent_host(&self, began: Mono, stages: &mut BTreeMap<NodeId, Stage>) -> Option<NodeId> {
        let context = &self.services.context;
        let state = context.metadata();
        let writers = writers_elsewhere(&state, context.me());
        let nodes =
            BTreeSet::from_iter(writers.iter().flat_map(|(host, group)| group.nodes().into_iter().chain([*host])));
        let ask = |node| async move {
            if !context.is_up(node) {
                return (node, Some(Stage::Leaving));
            }
            let stage = <dyn Hosts>::call(&self.services, node, context.deadline(ANSWER_WITHIN), GetStage).await;
            (node, stage.ok())
        };
        for (node, told) in join_all(nodes.into_iter().map(ask)).await {
            let known = stages.entry(node).or_insert(Stage::Running);
            *known = told.unwrap_or(*known);
        }
        let is_early = context.elapsed(began) < TOGETHER_WITHIN;
        let depends = |(host, group): &&(NodeId, &PartitionRecord)| {
            let voters = Vec::from_iter(group.replicas.iter().filter(|it| it.voter).map(|it| stages[&it.node]));
            is_needed(stages[host], &voters, is_early)
        };
        writers.iter().find(depends).map(|(host, _)| *host)
    }
}

/// The other hosts whose guests write to volumes with a replica on this node, each with such a volume's group.
fn writers_elsewhere(state: &Metadata, me: NodeId) -> Vec<(NodeId, &PartitionRecord)> {
    let held = state.volumes.values().filter_map(|volume| Some((volume.id, state.partitions.get(&volume.group()?)?)));
    let writers = held.filter(|(_, group)| group.replica_on(me).is_some()).flat_map(|(id, group)| {
        let writers = state.volume_users(id).filter(|(vm, mount)| !mount.read_only && vm.phase != VmPhase::Stopped);
        writers.filter_map(move |(vm, _)| Some((vm.assignment?.node, group)))
    });
    writers.filter(|(host, _)| *host != me).collect()
}

/// A voter that is stopping may leave at any time, so only the running ones count.
fn is_needed(host: Stage, voters: &[Stage], is_early: bool) -> bool {
    let lacks_majority = 2 * voters.iter().filter(|voter| **voter == Stage::Running).count() <= voters.len();
    lacks_majority && (host == Stage::StoppingGuests || host == Stage::Running && is_early)
}

#[cfg(test)]
mod tests {
    use super::Stage::*;
    use super::*;

    #[test]
    fn a_node_stays_only_for_guests_that_are_ending() {
        for (host, voters, is_early, stays) in [
            (Running, [Running, Running, Leaving], true, false),
            (Running, [Running, Leaving, Leaving], true, true),
            (Running, [Running, Leaving, Leaving], false, false),
            (StoppingGuests, [StoppingGuests, Running, Leaving], false, true),
            (StoppingGuests, [Running, Running, Leaving], false, false),
            (Leaving, [Leaving, Leaving, Leaving], true, false),
        ] {
            assert_eq!(is_needed(host, &voters, is_early), stays, "{host:?} {voters:?} {is_early}");
        }
    }
}
