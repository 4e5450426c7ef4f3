//! Lets a group of two voters go on when one of them is on a node that was removed as dead. See
//! docs/contribute/design/membership.md.

use base::simulation::{Plant, planted};
use base::{GroupId, ReplicaId};
use metadata::NodeLifecycle;
use wire::{Membership, MembershipChange};

use crate::view::{Action, View};

pub(super) fn drive(view: &View<'_>) -> Vec<Action> {
    let is_removing = view.metadata.nodes.values().any(|node| node.lifecycle == NodeLifecycle::Removing);
    if !is_removing || planted(Plant::SurvivorWaitsForRemoved) {
        return Vec::new();
    }
    let next_step = |group: GroupId, membership: &Membership| {
        let removed = removed_one_of_two(view, group, membership)?;
        if !view.raft.leads(group) {
            return Some(Action::Outlive { group, removed });
        }
        let change = MembershipChange { basis: view.metadata.applied, ..multiraft::demotion(removed) };
        let term = view.raft.status(group)?.term;
        view.raft.has_outlived(group).then_some(Action::ChangeMembers { group, term, change, marks: Vec::new() })
    };
    view.groups.iter().filter_map(|(group, replica)| next_step(*group, &replica.membership)).collect()
}

/// `__meta` has no record among the partitions, and never rests at two voters.
fn removed_one_of_two(view: &View<'_>, group: GroupId, membership: &Membership) -> Option<ReplicaId> {
    let record = view.metadata.partitions.get(&group).filter(|_| membership.voters.len() == 2)?;
    let other = record.replicas.iter().find(|it| it.node != view.me() && membership.voters.contains(&it.replica))?;
    let is_removed = view.metadata.nodes.get(&other.node)?.lifecycle == NodeLifecycle::Removing;
    let is_gone = !view.peers.reachable(other.node, view.now.mono) || view.raft.has_outlived(group);
    (is_removed && is_gone).then_some(other.replica)
}
