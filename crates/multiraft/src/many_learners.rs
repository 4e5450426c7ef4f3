//! `__meta` has a learner on every node that does not vote. In a large cluster, its leader would spend most of its time on
//! them. So learners get few heartbeats, none of them for reads, and their entries in batches that grow while answers are late.

use base::limits::{LEARNER_CONTACT_INTERVAL, TICK};
use base::{GroupId, Mesh};
use wire::{RaftMessage, RaftMessageKind};

use crate::group::Group;

impl Group {
    pub(crate) fn has_many_learners(&self) -> bool {
        let members = self.membership.voters.len() + self.membership.learners.len();
        self.id == GroupId::META && Mesh::of(members) == Mesh::Sparse
    }

    /// Whether this is a heartbeat that a learner can do without. The learners take turns, so that their answers are spread.
    pub(crate) fn is_needless_heartbeat(&self, message: &RaftMessage, is_beat: bool) -> bool {
        let votes =
            self.membership.voters.contains(&message.to) || self.membership.voters_outgoing.contains(&message.to);
        if message.kind != RaftMessageKind::Heartbeat || votes || !self.has_many_learners() {
            return false;
        }
        let beat_ticks = self.raw.raft.heartbeat_timeout() as u64;
        let turns = (LEARNER_CONTACT_INTERVAL.0 / TICK.0 / beat_ticks).max(1);
        !is_beat || !(self.led_ticks as u64 / beat_ticks + message.to.0).is_multiple_of(turns)
    }
}
