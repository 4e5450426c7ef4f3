//! Lists, resets and deletes share groups. Tools that know only consumer groups see start offsets as committed ones.

use std::collections::BTreeMap;

use super::group::{LiveGroup, Step};
use super::{Progress, ShareGroup, ShareGroups, SharePartition};
use crate::limits::SHARE_PARTITIONS_MAX;
use crate::{
    CommittedOffset, GroupError, GroupKind, GroupsCommand, GroupsReply, Listed, TopicCommit, TopicOffsets, Topics,
};

/// The metadata of such an offset is this and a number. Backups store it.
const OFFSET_NOTE: &str = "share group; later records that are finished: ";

impl CommittedOffset {
    /// The records after this offset that are finished, if it is a share group's.
    #[must_use]
    pub fn finished_ahead(&self) -> Option<i64> {
        self.metadata.strip_prefix(OFFSET_NOTE)?.parse().ok()
    }

    /// The offset from which the lag is counted.
    #[must_use]
    pub fn consumed(&self) -> i64 {
        self.offset.saturating_add(self.finished_ahead().unwrap_or(0))
    }

    /// How many of the `kept` offsets are yet to be read.
    #[must_use]
    pub fn lag(&self, kept: &std::ops::Range<i64>) -> i64 {
        (kept.end - self.consumed().max(kept.start)).max(0)
    }
}

impl ShareGroup {
    /// The same without the partitions of deleted topics.
    pub(super) fn current(&self, topics: &dyn Topics) -> ShareGroup {
        let exists = |(key, progress): &(SharePartition, Progress)| {
            topics.topic(&progress.topic).is_some_and(|(id, _)| id == key.topic_id)
        };
        ShareGroup { partitions: self.partitions.clone().into_iter().filter(exists).collect(), ..self.clone() }
    }

    pub(super) fn offsets(&self) -> BTreeMap<String, TopicOffsets> {
        let mut topics = BTreeMap::new();
        for (key, progress) in &self.partitions {
            let offset = CommittedOffset {
                offset: progress.start(),
                leader_epoch: -1,
                metadata: format!(
                    "{OFFSET_NOTE}{}",
                    progress.next - progress.start() - progress.unfinished(0..progress.next)
                ),
                committed: 0,
                expires: None,
            };
            let topic = topics
                .entry(progress.topic.clone())
                .or_insert(TopicOffsets { topic_id: key.topic_id, partitions: BTreeMap::new() });
            topic.partitions.insert(key.index, offset);
        }
        topics
    }
}

impl ShareGroups {
    /// Adds the share groups to a reply that is about all groups of the coordinator.
    pub fn add_to(&self, reply: &mut GroupsReply, topics: &dyn Topics) {
        for (name, group) in &self.groups {
            match reply {
                GroupsReply::Listed(listed) => listed.push(Listed {
                    group: name.clone(),
                    protocol_type: "share".to_owned(),
                    state: group.state(),
                    kind: GroupKind::Share,
                }),
                GroupsReply::State(state) => {
                    let commit =
                        |(topic, TopicOffsets { topic_id, partitions })| TopicCommit { topic, topic_id, partitions };
                    state.apply(GroupsCommand::Commit {
                        group: name.clone(),
                        topics: group.current(topics).offsets().into_iter().map(commit).collect(),
                    });
                }
                _ => return,
            }
        }
    }
}

impl LiveGroup {
    fn check_empty(&self) -> Result<(), GroupError> {
        if self.members.is_empty() { Ok(()) } else { Err(GroupError::NonEmptyGroup) }
    }

    pub(super) fn reset(&mut self, step: &Step<'_>, topics: &[TopicCommit]) -> Result<(), GroupError> {
        self.check_empty()?;
        let mut starts = BTreeMap::new();
        for TopicCommit { topic, topic_id, partitions } in topics {
            for (&index, start) in partitions {
                let count = step.topics.topic(topic).map(|(_, count)| count);
                starts.insert(
                    SharePartition { topic_id: *topic_id, index },
                    step.start(topic, start.offset.max(0), count),
                );
            }
        }
        let added = starts.keys().filter(|key| !self.partitions.contains_key(key)).count();
        if !step.may_grow || self.partitions.len() + added > SHARE_PARTITIONS_MAX {
            return Err(GroupError::GroupMaxSizeReached);
        }
        self.start_added_partitions(step, topics.iter().map(|it| &it.topic));
        self.epoch.get_or_insert(0);
        self.changes.existence = true;
        self.changes.partitions.extend(starts.keys());
        self.partitions.extend(starts);
        Ok(())
    }

    pub(super) fn delete_offsets(&mut self, of_topic: impl Fn(&str) -> bool) -> Result<(), GroupError> {
        self.epoch.ok_or(GroupError::GroupIdNotFound)?;
        self.check_empty()?;
        self.changes.existence = true;
        self.changes.partitions.extend(self.partitions.extract_if(.., |_, it| of_topic(&it.topic)).map(|(key, _)| key));
        Ok(())
    }

    pub(super) fn delete(&mut self) -> Result<(), GroupError> {
        self.delete_offsets(|_| true)?;
        self.epoch = None;
        Ok(())
    }
}
