//! Groups whose positions a recovery has lost. Most consumers without a position begin at the end, and would skip their backlog.
//! The names of those groups are lost too, so for a while every group of their coordinator begins at the oldest record instead.

use base::{GroupId, Wall};
use minicbor::{Decode, Encode};

use crate::{CoordinatorKind, Metadata};

/// A recovery found no voter of a coordinator of consumer groups.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct LostPositions {
    #[n(0)]
    pub at: Wall,
    /// Partitions with a higher id were created later, so nobody had a position in them.
    #[n(1)]
    pub last_partition: GroupId,
}

impl Metadata {
    /// Whether a group that has no position in `partition` may have had one. That ends when the position would have expired.
    #[must_use]
    pub fn may_have_lost_position(&self, group: &str, partition: GroupId, now: Wall) -> bool {
        let coordinator = self.coordinator(CoordinatorKind::ConsumerGroups, group);
        let Some(lost) = coordinator.and_then(|it| self.partitions.get(&it)?.lost_positions) else { return false };
        partition <= lost.last_partition && now < lost.at.plus(self.offsets_retention())
    }
}
