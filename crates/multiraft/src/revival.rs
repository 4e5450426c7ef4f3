//! One voter goes on alone although the group has lost its majority, because an operator has accepted the loss.
//!
//! Unlike [one of two](crate::survivor), it may lack committed entries, and will write others in their place. So no other replica
//! may ever take part again, not even one that is alive. The survivor counts only its own vote, ignores all messages, and skips
//! more terms than the others can have used. As leader, it removes them one by one with ordinary entries, from which new replicas
//! learn the membership. Until the last is committed, it shows the membership as the log has it, so a restart only has to begin again.

use base::ReplicaId;
use wire::{Membership, MembershipChange, MembershipOp, MembershipStep};

use crate::convert;
use crate::group::Group;
use crate::membership::changed;

/// The change that takes one given-up replica out of a revived group.
#[must_use]
pub fn removal(replica: ReplicaId) -> MembershipChange {
    MembershipChange { steps: vec![MembershipStep { op: MembershipOp::Remove, replica }], basis: 0 }
}

/// Whether single removals can follow these changes. They cannot end a joint configuration.
fn stays_simple_voter(survivor: ReplicaId, membership: &Membership, pending: &[MembershipChange]) -> bool {
    let later = pending.iter().scan(membership.clone(), |membership, change| {
        *membership = changed(membership, change).unwrap_or_else(|| membership.clone());
        Some(membership.clone())
    });
    later.chain([membership.clone()]).all(|it| it.voters_outgoing.is_empty() && it.voters.contains(&survivor))
}

impl Group {
    /// Whether its log lets it go on alone.
    pub(crate) fn is_revivable(&self) -> bool {
        let log = &self.raw.raft.raft_log;
        let pending = self.log().memberships_after(log.applied, log.last_index());
        pending.is_some_and(|pending| stays_simple_voter(ReplicaId(self.replica), &self.membership, &pending))
    }

    /// Does nothing unless it is possible now.
    pub(crate) fn revive(&mut self, terms_skipped: u64) {
        let log = &self.raw.raft.raft_log;
        let is_settled = log.applied == log.committed && self.is_quiet();
        if self.is_revived || self.outlived.is_some() || !is_settled || !self.is_revivable() {
            return;
        }
        let me = ReplicaId(self.replica);
        self.step_down();
        for other in Vec::from_iter(convert::members(&self.membership).filter(|member| *member != me)) {
            self.raw.apply_conf_change(&convert::conf_change(&removal(other))).expect("one voter is left");
        }
        let term = self.raw.raft.term + terms_skipped;
        self.raw.raft.become_follower(term, raft::INVALID_ID);
        self.settle();
        self.is_revived = true;
        self.campaign_wanted = true;
    }

    /// Whether a revived group takes this change.
    pub(crate) fn is_removal_of_other(&self, change: &MembershipChange) -> bool {
        let mut others = convert::members(&self.membership).filter(|member| member.0 != self.replica);
        others.any(|other| change.steps == removal(other).steps)
    }

    /// Follows a committed change in the place of the crate, which knows of no other replica any more.
    pub(crate) fn change_revived(&mut self, change: &MembershipChange) -> Option<Membership> {
        let membership = changed(&self.membership, change)?;
        self.is_revived = convert::members(&membership).count() > 1;
        Some(membership)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_voter_outside_of_joint_configurations_is_revived() {
        let me = ReplicaId(1);
        let three = Membership { voters: [1, 2, 3].map(ReplicaId).into(), ..Membership::default() };
        let mut joint = removal(ReplicaId(2));
        joint.steps.extend(removal(ReplicaId(3)).steps);
        assert!(stays_simple_voter(me, &three, &[]));
        assert!(stays_simple_voter(me, &three, &[removal(ReplicaId(2))]));
        assert!(!stays_simple_voter(me, &three, &[removal(me)]));
        assert!(!stays_simple_voter(me, &three, &[joint]));
        assert!(!stays_simple_voter(ReplicaId(4), &three, &[]));
    }
}
