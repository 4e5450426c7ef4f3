//! Lets groups go on that have lost their majority with nodes that were removed as dead: by itself one of two voters, and
//! otherwise the replica that an operator has chosen. See docs/contribute/design/membership.md.

use base::simulation::{Plant, planted};
use base::{GroupId, ReplicaId};
use metadata::NodeLifecycle;
use wire::{Membership, MembershipChange};

use crate::view::{Action, View};

pub(super) fn drive(view: &View<'_>) -> Vec<Action> {
    let is_removing = view.metadata.nodes.values().any(|node| node.lifecycle == NodeLifecycle::Removing);
    if !is_removing {
        return Vec::new();
    }
    let next_step = |group: GroupId, membership: &Membership| {
        if let Some(other) = next_given_up(view, group, membership) {
            return revive(view, group, other);
        }
        let removed =
            removed_one_of_two(view, group, membership).filter(|_| !planted(Plant::SurvivorWaitsForRemoved))?;
        if !view.raft.leads(group) {
            return Some(Action::Outlive { group, removed });
        }
        let change = MembershipChange { basis: view.metadata.applied, ..multiraft::demotion(removed) };
        let term = view.raft.status(group)?.term;
        view.raft.has_outlived(group).then_some(Action::ChangeMembers { group, term, change, marks: Vec::new() })
    };
    view.groups.iter().filter_map(|(group, replica)| next_step(*group, &replica.membership)).collect()
}

/// The member that this node's replica has to remove next, if it is the chosen survivor. Those on removed nodes go last, because
/// this work ends with the last of those nodes.
fn next_given_up(view: &View<'_>, group: GroupId, membership: &Membership) -> Option<ReplicaId> {
    let record = view.metadata.partitions.get(&group)?;
    let revival = record.revival.filter(|it| view.node_of(group, it.survivor) == Some(view.me()))?;
    let given_up = membership.voters.iter().chain(&membership.learners).copied().filter(|it| revival.gives_up(*it));
    given_up.min_by_key(|replica| view.node_of(group, *replica).is_some_and(|node| view.metadata.is_removing(node)))
}

fn revive(view: &View<'_>, group: GroupId, other: ReplicaId) -> Option<Action> {
    if !view.raft.is_revived(group) {
        // An image that is ahead of its log mixes moments, and only the lost entries could have settled it.
        let is_unfit = view.groups.get(&group)?.as_volume().is_some_and(|it| !it.replica.can_go_on_alone());
        return (!is_unfit && !planted(Plant::LostMajorityNeverRevived)).then_some(Action::Revive { group });
    }
    let term = view.raft.status(group).filter(|_| view.raft.leads(group))?.term;
    let change = MembershipChange { basis: view.metadata.applied, ..multiraft::removal(other) };
    Some(Action::ChangeMembers { group, term, change, marks: Vec::new() })
}

/// `__meta` has no record among the partitions, and never rests at two voters.
fn removed_one_of_two(view: &View<'_>, group: GroupId, membership: &Membership) -> Option<ReplicaId> {
    let record = view.metadata.partitions.get(&group).filter(|it| membership.voters.len() == 2 && !it.is_reviving())?;
    let other = record.replicas.iter().find(|it| it.node != view.me() && membership.voters.contains(&it.replica))?;
    let is_removed = view.metadata.nodes.get(&other.node)?.lifecycle == NodeLifecycle::Removing;
    let is_gone = !view.peers.reachable(other.node, view.now.mono) || view.raft.has_outlived(group);
    (is_removed && is_gone).then_some(other.replica)
}
