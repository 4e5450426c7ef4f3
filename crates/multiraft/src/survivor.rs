//! One of two voters goes on alone, after the other's node has been removed as dead.
//!
//! With two voters, every decision needs both. So the survivor has every committed entry, and the other replica can decide nothing
//! further, even if it still runs. The survivor therefore counts only its own vote, and ignores the other's messages. As leader, it
//! first commits an ordinary change that makes the other a learner. Until then its membership is shown as the log has it, so a
//! restart only has to begin again.
//!
//! That reasoning fails if the survivor's log has a further voter, because that one and the removed one may have decided without it.

use base::ReplicaId;
use raft::StateRole;
use wire::{Membership, MembershipChange, MembershipOp, MembershipStep};

use crate::convert;
use crate::group::Group;
use crate::membership::changed;

/// The change that ends a survivor's time alone.
#[must_use]
pub fn demotion(removed: ReplicaId) -> MembershipChange {
    MembershipChange { steps: vec![MembershipStep { op: MembershipOp::AddLearner, replica: removed }], basis: 0 }
}

/// Whether no membership, from this one through all `pending` changes, can decide without `survivor`.
fn is_indispensable(
    survivor: ReplicaId,
    removed: ReplicaId,
    membership: &Membership,
    pending: &[MembershipChange],
) -> bool {
    let needs_survivor = |it: &Membership| {
        it.voters_outgoing.is_empty()
            && it.voters.contains(&survivor)
            && it.voters.iter().all(|voter| [survivor, removed].contains(voter))
    };
    let mut memberships = pending.iter().scan(membership.clone(), |membership, change| {
        *membership = changed(membership, change).unwrap_or_else(|| membership.clone());
        Some(membership.clone())
    });
    membership.voters.contains(&removed) && needs_survivor(membership) && memberships.all(|it| needs_survivor(&it))
}

impl Group {
    /// Does nothing unless it is safe now.
    pub(crate) fn outlive(&mut self, removed: ReplicaId) {
        let raft = &self.raw.raft;
        let is_settled = raft.raft_log.applied == raft.raft_log.committed && self.is_quiet();
        if self.outlived.is_some() || raft.state == StateRole::Leader || !is_settled {
            return;
        }
        let Some(pending) = self.log().memberships_after(raft.raft_log.applied, raft.raft_log.last_index()) else {
            return;
        };
        if is_indispensable(ReplicaId(self.replica), removed, &self.membership, &pending) {
            self.step_down();
            self.raw.apply_conf_change(&convert::conf_change(&demotion(removed))).expect("one voter is left");
            self.outlived = Some(removed);
            self.campaign_wanted = true;
        }
    }

    /// The crate's membership after a committed change, as the log has it.
    pub(crate) fn as_logged(&mut self, mut membership: Membership, change: &MembershipChange) -> Membership {
        self.outlived.take_if(|removed| change.steps.iter().any(|step| step.replica == *removed));
        if let Some(removed) = self.outlived {
            membership.learners.retain(|learner| *learner != removed);
            membership.voters.push(removed);
            membership.voters.sort();
        }
        membership
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_survivor_goes_on_only_if_nothing_can_have_been_decided_without_it() {
        let (me, removed, other) = (ReplicaId(1), ReplicaId(2), ReplicaId(3));
        let of = |voters: &[ReplicaId]| Membership { voters: voters.to_vec(), ..Membership::default() };
        let step = |op, replica| MembershipChange { steps: vec![MembershipStep { op, replica }], basis: 0 };
        for (voters, pending, goes_on) in [
            (&[me, removed][..], vec![], true),
            (&[me, removed], vec![step(MembershipOp::AddLearner, other)], true),
            (&[me, removed], vec![demotion(removed)], true),
            (&[me, removed], vec![demotion(me)], false),
            (&[me, removed], vec![step(MembershipOp::AddVoter, other)], false),
            (&[me, removed, other], vec![], false),
            (&[removed], vec![], false),
        ] {
            assert_eq!(is_indispensable(me, removed, &of(voters), &pending), goes_on, "{voters:?} {pending:?}");
        }
    }
}
