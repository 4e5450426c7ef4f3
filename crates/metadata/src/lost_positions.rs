//! Groups whose positions a recovery, a revival or an incomplete backup may have lost. Most consumers without a position begin at
//! the end, and would skip their backlog. The names of those groups are lost too, so every group of their coordinators begins at
//! the oldest record instead.

use std::collections::BTreeSet;
use std::fmt;

use base::{ClusterVersion, GroupId, NodeId, Wall};
use itertools::Itertools;
use minicbor::{Decode, Encode};

use crate::{CoordinatorKind, Metadata, TopicRecord};

const DAY_MS: i64 = 86_400_000;

/// Says which groups may have lost their positions in a topic, and when. Restores and links copy it with the topic.
/// Since cluster version 6.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct LostPositions {
    #[n(0)]
    pub at: Wall,
    /// The number of partitions at the time of the loss. No group had a position in those that were added later.
    #[n(1)]
    pub partitions: u32,
    /// The numbers of the coordinators of consumer groups, also those of earlier losses.
    #[n(2)]
    pub coordinators: BTreeSet<u32>,
}

impl LostPositions {
    /// A link asks its source for this setting of a topic. Its value is the text of [`fmt::Display`].
    pub const SETTING: &str = "muster.lost.positions";

    fn new(topic: &TopicRecord, coordinators: BTreeSet<u32>, at: Wall) -> LostPositions {
        LostPositions { at, partitions: topic.partitions.len() as u32, coordinators }
    }

    #[must_use]
    pub fn parse(text: &str) -> Option<LostPositions> {
        let (at, partitions, coordinators) = text.split(';').collect_tuple()?;
        let number = |text: &str| text.parse().ok().filter(|number| *number < base::limits::COORDINATOR_PARTITIONS);
        Some(LostPositions {
            at: Wall(at.parse().ok()?),
            partitions: partitions.parse().ok()?,
            coordinators: coordinators.split(',').map(number).collect::<Option<_>>()?,
        })
    }

    /// Covers the `other` loss too.
    #[must_use]
    pub fn and(mut self, other: Option<&LostPositions>) -> LostPositions {
        if let Some(other) = other {
            self.at = self.at.max(other.at);
            self.partitions = self.partitions.max(other.partitions);
            self.coordinators.extend(&other.coordinators);
        }
        self
    }
}

impl fmt::Display for LostPositions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{};{};{}", self.at.0, self.partitions, self.coordinators.iter().format(","))
    }
}

impl Metadata {
    /// The numbers of the coordinators of which a recovery on `node` may lose all positions, if that has replicas of the groups
    /// `kept`. A learner may have nothing yet.
    #[must_use]
    pub fn coordinators_lost(&self, node: NodeId, kept: &BTreeSet<GroupId>) -> BTreeSet<u32> {
        let all = self.partitions.values().filter(|it| it.coordinates == Some(CoordinatorKind::ConsumerGroups));
        all.filter(|it| !kept.contains(&it.group) || !it.replicas.iter().any(|it| it.node == node && it.voter))
            .map(|it| it.partition)
            .collect()
    }

    pub(crate) fn note_lost_positions(&mut self, coordinators: &BTreeSet<u32>, at: Wall) {
        for (name, topic) in self.topics.clone().into_iter().filter(|_| !coordinators.is_empty()) {
            let lost = LostPositions::new(&topic, coordinators.clone(), at);
            self.topics[&name].lost_positions = Some(lost.and(topic.lost_positions.as_ref()));
        }
    }

    /// Whether a consumer group that has no position in `partition` may have had one. That ends when it would have expired.
    #[must_use]
    pub fn may_have_lost_position(&self, group: &str, partition: GroupId, now: Wall) -> bool {
        self.topic_with_loss(group, partition).is_some_and(|(topic, lost)| {
            self.partitions[&partition].partition < lost.partitions
                && self.has_recent_loss(topic, self.seen_at(topic, now))
        })
    }

    /// The positions that a link has copied do not expire, so neither does the doubt of that time.
    fn seen_at(&self, topic: &TopicRecord, now: Wall) -> Wall {
        if self.link_of(&topic.name).is_some() { topic.created } else { now }
    }

    /// The numbers of the coordinators of consumer groups that cannot answer until an operator acts.
    #[must_use]
    pub fn coordinators_without_majority(&self) -> BTreeSet<u32> {
        let all = self.partitions.values().filter(|it| it.coordinates == Some(CoordinatorKind::ConsumerGroups));
        all.filter(|it| self.has_lost_majority(it)).map(|it| it.partition).collect()
    }

    /// The mark for a backup that lacks the positions of the coordinators `left_out`. It lacks the links that prolong a mark, too.
    #[must_use]
    pub fn lost_positions_for_backup(
        &self,
        topic: &TopicRecord,
        left_out: &BTreeSet<u32>,
        now: Wall,
    ) -> Option<LostPositions> {
        let earlier = self.lost_positions_of_copy(topic, self.seen_at(topic, now), now);
        if left_out.is_empty() || self.cluster_version < ClusterVersion::V6 {
            return earlier;
        }
        Some(LostPositions::new(topic, left_out.clone(), now).and(earlier.as_ref()))
    }

    /// The mark for a standby, which knows neither this cluster's links nor its retention. While the doubt lasts, the mark bears
    /// the date of the day, so that a link copies it once a day and not at every look.
    #[must_use]
    pub fn lost_positions_for_link(&self, topic: &TopicRecord, now: Wall) -> Option<LostPositions> {
        self.lost_positions_of_copy(topic, self.seen_at(topic, now), Wall(now.0 - now.0.rem_euclid(DAY_MS)))
    }

    /// The mark for a copy of `topic` that was made at `copied_at`, and is used from `now` on. The time in between does not count.
    #[must_use]
    pub fn lost_positions_of_copy(&self, topic: &TopicRecord, copied_at: Wall, now: Wall) -> Option<LostPositions> {
        let lost = topic.lost_positions.clone()?;
        // A clock that is behind must not shorten the doubt.
        let at = if self.has_recent_loss(topic, copied_at) { lost.at.max(now) } else { lost.at };
        Some(LostPositions { at, ..lost })
    }

    fn has_recent_loss(&self, topic: &TopicRecord, at: Wall) -> bool {
        topic.lost_positions.as_ref().is_some_and(|lost| at < lost.at.plus(self.offsets_retention()))
    }

    /// The same for a queue. Its positions never expire, so only a setting of where it begins ends the doubt. The doubt covers
    /// partitions that were added later, because a queue that had kept its positions would read those from their start.
    #[must_use]
    pub fn queue_may_have_lost_position(&self, group: &str, partition: GroupId, now: Wall) -> bool {
        let has_start = || self.group_settings.get(group).is_some_and(|it| it.contains_key("share.auto.offset.reset"));
        self.topic_with_loss(group, partition)
            .is_some_and(|(topic, _)| !has_start() || self.has_recent_loss(topic, self.seen_at(topic, now)))
    }

    fn topic_with_loss(&self, group: &str, partition: GroupId) -> Option<(&TopicRecord, &LostPositions)> {
        let partition = self.partitions.get(&partition)?;
        let topic = self.topics.get(&partition.topic)?;
        let lost = topic.lost_positions.as_ref()?;
        let coordinator = self.coordinator_number(CoordinatorKind::ConsumerGroups, group) as u32;
        lost.coordinators.contains(&coordinator).then_some((topic, lost))
    }
}
