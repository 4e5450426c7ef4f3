//! Leaderships that this node gives away because it stops, drains, or cannot write.

use base::simulation::{Mark, mark};
use base::{GroupId, NodeId, ReplicaId};
use multiraft::GroupStatus;

use super::membership::caught_up;
use crate::view::{Action, View};

/// Moves every leadership to the voter that is furthest, because this node stops or its disk is stuck.
pub(crate) fn of_all(view: &View<'_>) -> Vec<Action> {
    let successor = |group: GroupId| {
        let best = view.raft.status(group).and_then(|status| furthest_voter(&status, |_| true));
        mark(if best.is_some() { Mark::LeadershipHandedOver } else { Mark::NobodyToHandOverTo });
        Some(Action::TransferLeader { group, to: best? })
    };
    view.led().filter_map(successor).collect()
}

/// A node that drains, or goes, leads nothing that others can lead. It stays electable: it may be the only one that can
/// be elected, and then it hands over again.
pub(crate) fn when_drained(view: &View<'_>) -> Vec<Action> {
    let serves = |node: NodeId| view.metadata.nodes.get(&node).is_none_or(|record| !record.lifecycle.hands_over());
    if serves(view.me()) {
        return Vec::new();
    }
    let successor = |group: GroupId| {
        let status = view.raft.status(group)?;
        let to = ready_voter(&status, |replica| view.node_of(group, *replica).is_some_and(serves))?;
        mark(Mark::DrainedNodeHandedOver);
        Some(Action::TransferLeader { group, to })
    };
    view.led().filter_map(successor).collect()
}

/// A node without the store leads no tiered partition that another one can serve.
pub(crate) fn without_store(view: &View<'_>) -> Vec<Action> {
    let metadata = view.metadata;
    if !metadata.conditions.get(&view.me()).is_some_and(|condition| condition.lacks_store) {
        return Vec::new();
    }
    let successor = |group: GroupId| {
        let partition = metadata.partitions.get(&group).filter(|partition| !metadata.can_lead(view.me(), partition))?;
        // A node that drains, or whose disk is full, would hand it back.
        let serves = |node| {
            metadata.can_lead(node, partition)
                && metadata.takes_replicas(node)
                && view.peers.has_space(node, view.now.mono)
        };
        let to = ready_voter(&view.raft.status(group)?, |replica| view.node_of(group, *replica).is_some_and(serves))?;
        Some(Action::TransferLeader { group, to })
    };
    view.led().filter_map(successor).collect()
}

/// Moves leaderships to voters whose disks take writes, where these are enough to commit: elsewhere a new leader
/// would take writes to no end, which this one refuses with the reason.
pub(crate) fn to_space(view: &View<'_>) -> Vec<Action> {
    let successor = |group: GroupId| {
        let has_space = |replica: &ReplicaId| {
            view.node_of(group, *replica).is_some_and(|node| view.peers.has_space(node, view.now.mono))
        };
        let status = view.raft.status(group)?;
        let enough = |voters: &[ReplicaId]| {
            voters.is_empty() || voters.iter().filter(|voter| has_space(voter)).count() > voters.len() / 2
        };
        if !enough(&status.membership.voters) || !enough(&status.membership.voters_outgoing) {
            return None;
        }
        let to = furthest_voter(&status, has_space)?;
        mark(Mark::LeadershipLeftFullDisk);
        Some(Action::TransferLeader { group, to })
    };
    view.led().filter_map(successor).collect()
}

/// A volume whose image takes no writes here is led elsewhere. Replicas with the same trouble decline, so they are tried in turn.
pub(crate) fn of_troubled_volumes(view: &View<'_>) -> Vec<Action> {
    let turn = view.now.mono.since(base::Mono(0)).0 / view.config.election_timeout.0;
    let successor = |(&group, replica): (&GroupId, &crate::replicas::Group)| {
        // A transfer blocks proposals, such as those that replace this replica. So two of three turns are left out.
        replica.as_volume().filter(|_| replica.active && turn.is_multiple_of(3))?.replica.trouble()?;
        let status = view.raft.status(group)?;
        let voters = &status.membership.voters;
        let able: Vec<_> = voters.iter().filter_map(|voter| furthest_voter(&status, |it| it == voter)).collect();
        Some(Action::TransferLeader { group, to: able[(turn as usize / 3).checked_rem(able.len())?] })
    };
    view.groups.range(GroupId::of_volume(0)..).filter_map(successor).collect()
}

/// As [`furthest_voter`], if that one has caught up. A transfer blocks proposals until it has, and it may never do so.
pub(super) fn ready_voter(status: &GroupStatus, fits: impl Fn(&ReplicaId) -> bool) -> Option<ReplicaId> {
    let follows =
        |replica: &ReplicaId| status.progress.iter().any(|p| p.replica == *replica && caught_up(p, status.commit));
    furthest_voter(status, |replica| fits(replica) && follows(replica))
}

/// The voter among those that `fits` that has most of the log, of a group that this node leads.
pub(super) fn furthest_voter(status: &GroupStatus, fits: impl Fn(&ReplicaId) -> bool) -> Option<ReplicaId> {
    let voters = &status.membership.voters;
    let others = status.progress.iter().filter(|p| p.replica != status.replica && p.active);
    let fitting = others.filter(|p| voters.contains(&p.replica) && fits(&p.replica));
    fitting.max_by_key(|p| p.matched).map(|p| p.replica)
}
