//! Keeps this node's [condition](NodeCondition) in the cluster's state, and tells other workers what its replicas are like now.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::{ClusterVersion, GroupId, Millis, NodeId};
use engine::{GroupView, Reply, Request, Target};
use futures::future::join_all;
use metadata::{Command, Metadata, NodeCondition};
use minicbor::{Decode, Encode};
use ports::{HostCall, Hosts};
use volume::Trouble;
use volume::limits::RESERVE_BYTES;

use crate::ports::{Gauges, Ports};
use crate::volumes::failed::FailedReplicas;
use crate::{Context, Failure, Result, Services, Tiers};

const ANSWER_WITHIN: Millis = Millis(2_000);
/// A node without replicas of volumes looks only after this many intervals.
const INTERVALS_WITHOUT_VOLUMES: u64 = 5;
/// The room is reported again when it has changed by a quarter and by this much, or is used up.
const ROOM_STEP_MIB: u64 = 64;
/// One report names at most this many replicas. The others follow when those have moved.
const FULL_REPLICAS_MAX: usize = 256;

/// Has a node report its condition, if that has changed, before it answers.
#[derive(Clone, Copy, Encode, Decode)]
pub(crate) struct ObserveNode;

impl HostCall for ObserveNode {
    const SERVICE: &'static str = "conditions.observe";
    const IS_QUESTION: bool = true;
    type Answer = Observation;
}

#[derive(Clone, Default, Encode, Decode)]
pub(crate) struct Observation {
    #[n(0)]
    pub room_mib: u64,
    /// Its replicas of volumes, unless they are still starting.
    #[n(1)]
    pub replicas: BTreeMap<GroupId, ObservedReplica>,
}

#[derive(Clone, Copy, Encode, Decode)]
pub(crate) struct ObservedReplica {
    /// It takes writes, and is not catching up.
    #[n(0)]
    pub works: bool,
    #[n(1)]
    pub is_full: bool,
    #[n(2)]
    pub mib: u64,
    /// It needs another replica for some blocks.
    #[n(3)]
    pub is_repairing: bool,
    #[n(4)]
    pub has_failed: bool,
    #[n(5)]
    pub applied: u64,
}

/// What those nodes see now that answer. Afterwards, the cluster's state has their conditions.
pub(crate) async fn observe(services: &Services, nodes: Vec<NodeId>) -> BTreeMap<NodeId, Observation> {
    let context = &services.context;
    if context.metadata().cluster_version < ClusterVersion::V6 {
        return BTreeMap::new();
    }
    let deadline = context.deadline(ANSWER_WITHIN);
    let ask = |node| async move { Some((node, <dyn Hosts>::call(services, node, deadline, ObserveNode).await.ok()?)) };
    join_all(nodes.into_iter().filter(|node| context.is_up(*node)).map(ask)).await.into_iter().flatten().collect()
}

pub(crate) struct Conditions {
    context: Context,
    gauges: Arc<dyn Gauges>,
    tiers: Arc<Tiers>,
}

impl Conditions {
    pub fn serve(services: &Services, ports: &Ports, tiers: &Arc<Tiers>) -> Arc<Conditions> {
        let context = services.context.clone();
        let conditions = Arc::new(Conditions { context, gauges: ports.gauges.clone(), tiers: tiers.clone() });
        services.answer_with(&conditions, |it, ObserveNode| async move { it.refresh(true).await });
        conditions
    }

    pub async fn run(self: Arc<Self>, services: Services, interval: Millis) {
        let mut failed = FailedReplicas::default();
        loop {
            let intervals = if self.has_volumes(&self.context.metadata()) { 1 } else { INTERVALS_WITHOUT_VOLUMES };
            self.context.sleep(Millis(intervals * interval.0)).await;
            match self.refresh(false).await {
                Ok(own) => failed.replace(&services, &own).await,
                Err(failure) => {
                    tracing::debug!(reason = failure.message, "cannot report this node's condition; trying again")
                }
            }
        }
    }

    fn has_volumes(&self, state: &Metadata) -> bool {
        state.partitions.range(GroupId::of_volume(0)..).any(|(_, it)| it.replica_on(self.context.me()).is_some())
    }

    /// Reports the condition if it has changed. The sizes of sound replicas are measured only `with_sizes`.
    pub async fn refresh(&self, with_sizes: bool) -> Result<Observation> {
        let room_mib = self.gauges.read_volume_space().await?.saturating_sub(RESERVE_BYTES) >> 20;
        // A node that has just joined may be asked before it knows the cluster's version.
        if self.context.metadata().cluster_version < ClusterVersion::V6 {
            return Ok(Observation { room_mib, ..Observation::default() });
        }
        let lacks_store = !self.tiers.reaches_store().await;
        let replicas = self.replicas(with_sizes).await?;
        let full = replicas.iter().filter(|(_, it)| it.is_full).map(|(group, it)| (*group, it.mib));
        let full_replicas = full.take(FULL_REPLICAS_MAX).collect();
        let node = self.context.me();
        let state = self.context.metadata();
        let misfits = misfits(&state, node, &full_replicas, room_mib);
        let condition =
            NodeCondition { room_mib: Some(room_mib), lacks_store, is_silent: false, full_replicas, misfits };
        let has_replicated_volumes = state.volumes.values().any(|it| it.replication.is_some() || it.is_converting());
        if is_news(&condition, state.conditions.get(&node), has_replicated_volumes) {
            self.context.commit(ANSWER_WITHIN, Command::ReportNode { node, condition }).await?;
        }
        Ok(Observation { room_mib, replicas })
    }

    async fn replicas(&self, with_sizes: bool) -> Result<BTreeMap<GroupId, ObservedReplica>> {
        if !self.has_volumes(&self.context.metadata()) {
            return Ok(BTreeMap::new());
        }
        let Reply::Status(status) = self.context.request(ANSWER_WITHIN, Target::Here, Request::Status).await? else {
            return Err(Failure::unexpected_reply());
        };
        let is_full = |status: &volume::Status| status.trouble == Some(Trouble::Full);
        let sizes = match with_sizes || status.volumes().any(|(_, status)| is_full(status)) {
            true => self.gauges.read_replicas().await?,
            false => BTreeMap::new(),
        };
        let observed = |view: &GroupView, status: &volume::Status| ObservedReplica {
            has_failed: matches!(status.trouble, Some(Trouble::Failed(_))),
            applied: view.applied,
            is_repairing: status.is_repairing.is_some(),
            works: status.trouble.is_none() && status.catch_up_percent.is_none(),
            is_full: is_full(status),
            mib: sizes.get(&view.group).map_or(0, |counters| counters.bytes.div_ceil(1 << 20)),
        };
        Ok(status.volumes().map(|(view, status)| (view.group, observed(view, status))).collect())
    }
}

/// Remembers the new replicas that have filled the disk before they were complete, until the node has clearly more room than
/// they took. Otherwise each would be built here again as soon as it is deleted.
fn misfits(
    state: &Metadata,
    node: NodeId,
    full: &BTreeMap<GroupId, u64>,
    room_mib: u64,
) -> Option<BTreeMap<GroupId, u64>> {
    let is_new = |group| {
        state
            .partitions
            .get(group)
            .and_then(|record| record.replica_on(node))
            .is_some_and(|it| !it.voter && !it.retired)
    };
    let mut misfits = state.conditions.get(&node).and_then(|condition| condition.misfits.clone()).unwrap_or_default();
    for (group, mib) in full.iter().filter(|(group, _)| is_new(*group)) {
        misfits.entry(*group).or_insert(mib + ROOM_STEP_MIB);
    }
    misfits.retain(|group, needed_mib| room_mib < *needed_mib && state.partitions.contains_key(group));
    Some(BTreeMap::from_iter(misfits.into_iter().take(FULL_REPLICAS_MAX))).filter(|misfits| !misfits.is_empty())
}

/// Whether planners would decide otherwise by the new condition. How much room there is matters only to replicated volumes.
fn is_news(new: &NodeCondition, old: Option<&NodeCondition>, has_replicated_volumes: bool) -> bool {
    let old = &old.cloned().unwrap_or_default();
    let room_differs = match (old.room_mib, new.room_mib.unwrap_or(0)) {
        (old, 0) => old != Some(0),
        (Some(old), new) => old.abs_diff(new) >= ROOM_STEP_MIB.max(old / 4),
        (None, _) => has_replicated_volumes,
    };
    room_differs
        || (old.lacks_store, old.is_silent) != (new.lacks_store, new.is_silent)
        || old.misfits != new.misfits
        || !old.full_replicas.keys().eq(new.full_replicas.keys())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_that_matters_is_reported() {
        let with_room = |mib| NodeCondition { room_mib: Some(mib), ..NodeCondition::default() };
        for (old, new, is_reported) in
            [(1_000, 800, false), (1_000, 700, true), (10, 0, true), (0, 10, false), (0, 64, true)]
        {
            assert_eq!(is_news(&with_room(new), Some(&with_room(old)), true), is_reported, "{old} to {new} MiB");
        }
        assert!(!is_news(&with_room(1_000), None, false), "a cluster without volumes stays quiet");
        assert!(is_news(&with_room(1_000), None, true) && is_news(&with_room(0), None, false));
        assert!(is_news(&with_room(5), Some(&NodeCondition { is_silent: true, ..with_room(5) }), true));
    }
}
