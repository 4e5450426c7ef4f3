//! Reading from a follower in the consumer's rack (KIP-392). The leader names the replica, and the consumer fetches there.

use base::{ClusterVersion, GroupId, NodeId};
use stream::FetchPlan;

use super::RequestedPartition;
use crate::api::metadata::is_in_sync;
use crate::call::Call;
use crate::topics::{View, broker_id};

/// Who reads a partition for a consumer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Served {
    /// This node if it leads, otherwise nobody.
    AsLeader,
    AsFollower,
    /// The consumer is sent to this broker.
    By(i32),
}

pub(super) fn choose(call: &Call, view: View, rack: &str, asked: &mut [RequestedPartition]) {
    // Followers of older releases serve no fetches.
    if rack.is_empty() || view.metadata.cluster_version < ClusterVersion::V3 {
        return;
    }
    let session = call.broker.session().and_then(|session| view.metadata.sessions.get(&session));
    let Some(me) = session.map(|session| session.node) else { return };
    let in_rack = |node: &NodeId| view.broker(*node).and_then(|broker| broker.rack).is_some_and(|its| *its == *rack);
    let near: Vec<NodeId> = view.metadata.nodes.keys().copied().filter(in_rack).collect();
    for one in asked {
        let Ok((group, reader)) = &one.source else { continue };
        // A follower that is cut off knows no leader, and must not keep consumers waiting.
        let Some(leader) = call.leader(&view, *group) else { continue };
        let candidates = in_sync(call, &view, *group, &near);
        if leader.node != me {
            let epoch = one.partition.current_leader_epoch;
            if candidates.contains(&me) && (epoch < 0 || epoch == leader.epoch) {
                one.served = Served::AsFollower;
            }
        } else if call.config.follower_fetching
            && !near.contains(&me)
            && matches!(one.plan(reader, 0, false), FetchPlan::Wait | FetchPlan::Tail(_) | FetchPlan::ReadLog { .. })
            && let Some(follower) = candidates.first().and_then(|node| broker_id(*node))
        {
            one.served = Served::By(follower);
        }
    }
}

fn in_sync(call: &Call, view: &View, group: GroupId, among: &[NodeId]) -> Vec<NodeId> {
    let Some(partition) = view.metadata.partitions.get(&group) else { return Vec::new() };
    among.iter().copied().filter(|node| is_in_sync(call, partition, *node)).collect()
}
