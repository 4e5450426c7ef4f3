//! Groups whose positions a recovery has lost. Most consumers without a position begin at the end, and would skip their backlog.
//! The names of those groups are lost too, so every group of their coordinators begins at the oldest record instead.

use std::collections::BTreeSet;

use base::{GroupId, NodeId, Wall};
use minicbor::{Decode, Encode};

use crate::{CoordinatorKind, Metadata};

/// Says which groups may have lost their positions in a recovery, and when. Since cluster version 6.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct LostPositions {
    #[n(0)]
    pub at: Wall,
    /// Partitions with a higher id were created later, so nobody had a position in them.
    #[n(1)]
    pub last_partition: GroupId,
    /// The numbers of the coordinators of consumer groups, also those of earlier recoveries.
    #[n(2)]
    pub coordinators: BTreeSet<u32>,
}

impl Metadata {
    /// The numbers of the coordinators whose positions a recovery on `node` loses, if that has replicas of the groups `kept`.
    /// A learner may have nothing yet.
    #[must_use]
    pub fn coordinators_lost(&self, node: NodeId, kept: &BTreeSet<GroupId>) -> BTreeSet<u32> {
        let all = self.partitions.values().filter(|it| it.coordinates == Some(CoordinatorKind::ConsumerGroups));
        all.filter(|it| !kept.contains(&it.group) || !it.replicas.iter().any(|it| it.node == node && it.voter))
            .map(|it| it.partition)
            .collect()
    }

    pub(crate) fn note_lost_positions(&mut self, mut coordinators: BTreeSet<u32>, at: Wall) {
        if !coordinators.is_empty() {
            coordinators.extend(self.lost_positions.take().into_iter().flat_map(|earlier| earlier.coordinators));
            self.lost_positions = Some(LostPositions { at, last_partition: GroupId(self.next.group), coordinators });
        }
    }

    /// Whether a consumer group that has no position in `partition` may have had one. That ends when it would have expired.
    #[must_use]
    pub fn may_have_lost_position(&self, group: &str, partition: GroupId, now: Wall) -> bool {
        self.loss_of(group, partition).is_some_and(|lost| now < lost.at.plus(self.offsets_retention()))
    }

    /// The same for a queue. Its positions never expire, so only a setting of where it begins ends the doubt.
    #[must_use]
    pub fn queue_may_have_lost_position(&self, group: &str, partition: GroupId, now: Wall) -> bool {
        let has_start = || self.group_settings.get(group).is_some_and(|it| it.contains_key("share.auto.offset.reset"));
        self.loss_of(group, partition).is_some() && (!has_start() || self.may_have_lost_position(group, partition, now))
    }

    fn loss_of(&self, group: &str, partition: GroupId) -> Option<&LostPositions> {
        let lost = self.lost_positions.as_ref().filter(|lost| partition <= lost.last_partition)?;
        let coordinator = self.partitions.get(&self.coordinator(CoordinatorKind::ConsumerGroups, group)?)?;
        lost.coordinators.contains(&coordinator.partition).then_some(lost)
    }
}
