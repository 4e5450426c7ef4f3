//! Copies the start offsets and the settings of share groups.
//!
//! A source tells only the first offset that a group has not finished. Later records that it has finished are delivered again.

use std::collections::{BTreeMap, BTreeSet};

use coordinator::share::{SETTINGS, ShareCall, ShareGroup, SharePartition, ShareReply, ShareSettings};
use coordinator::{CommittedOffset, GroupError, GroupsReply, GroupsRequest, TopicCommit};
use metadata::{Command, Metadata};
use stream::mirror::source::{Position, SourceGroup};

use super::positions::Positions;
use super::{ANSWER_WITHIN, Link, obstacle};
use crate::{Failure, Result};

impl Link {
    pub(super) async fn copy_share_group(
        &self,
        state: &Metadata,
        group: &SourceGroup,
        mut positions: Vec<Position>,
    ) -> Result<Positions> {
        let mut here = self.share_group_here(&group.name).await?;
        // A drill has left this behind when its topics were deleted.
        if here.epoch > 0 && here.members.is_empty() && here.partitions.is_empty() {
            self.ask_coordinator(&group.name, GroupsRequest::Delete { group: group.name.clone() }).await?;
            here = self.share_group_here(&group.name).await?;
        }
        positions.extend(unread_partitions(state, &positions, &here));
        // Once the group has had members here, it keeps its settings, and only moves forward.
        let is_pure_copy = here.epoch == 0;
        if is_pure_copy {
            self.copy_group_settings(&group.name, true).await?;
        }
        let mut resets = BTreeMap::new();
        for Position { topic, partition, offset, metadata } in positions {
            let Some(topic_id) = state.topics.get(&topic).map(|topic| topic.topic_id) else { continue };
            let start = here.partitions.get(&SharePartition { topic_id, index: partition }).map(|it| it.start());
            if start.is_none_or(|start| start < offset || is_pure_copy && start > offset) {
                let reset =
                    resets.entry(topic.clone()).or_insert(TopicCommit { topic, topic_id, partitions: BTreeMap::new() });
                let start = CommittedOffset { offset, leader_epoch: -1, metadata, committed: 0, expires: None };
                reset.partitions.insert(partition, start);
            }
        }
        let outcome = self.reset_share_group(&group.name, resets.into_values().collect()).await?;
        let state = self.context.metadata();
        if let Some(Err(why)) = state.group_settings.get(&group.name).map(ShareSettings::parse) {
            return Err(obstacle(format!("its settings do not apply here: {why}; change them at the source")));
        }
        match state.share_settings(&group.name).dead_letter_topic.filter(|topic| !state.topics.contains_key(topic)) {
            Some(topic) => {
                Err(obstacle(format!("its dead-letter topic {topic} is not here; link it too, or create it")))
            }
            None => Ok(outcome),
        }
    }

    async fn reset_share_group(&self, name: &str, resets: Vec<TopicCommit>) -> Result<Positions> {
        if resets.is_empty() {
            return Ok(Positions::Unchanged);
        }
        match self.ask_coordinator(name, ShareCall::Reset(resets).to(name)).await? {
            GroupsReply::Refused(GroupError::NonEmptyGroup) => Ok(Positions::Refused),
            GroupsReply::Refused(error) => Err(obstacle(error.to_string())),
            _ => Ok(Positions::Changed),
        }
    }

    /// Copies the settings of a group that has not read anything yet, because they decide where it begins.
    pub(super) async fn copy_unstarted_group(&self, name: &str) -> Result<()> {
        if self.share_group_here(name).await?.epoch > 0 {
            return Ok(());
        }
        // The group may be meant for a topic that the link leaves out, and belong to this cluster.
        let spec = &self.record.spec;
        self.copy_group_settings(name, spec.topics.is_empty() && spec.excluded.is_empty()).await
    }

    async fn share_group_here(&self, name: &str) -> Result<ShareGroup> {
        match self.ask_coordinator(name, ShareCall::Describe.to(name)).await? {
            GroupsReply::Share(ShareReply::Described(here)) => Ok(here),
            // If it is a consumer group here, a reset says so.
            GroupsReply::Refused(GroupError::GroupIdNotFound) => Ok(ShareGroup::default()),
            GroupsReply::Refused(error) => Err(obstacle(error.to_string())),
            _ => Err(Failure::unexpected_reply()),
        }
    }

    async fn copy_group_settings(&self, name: &str, replaces_own: bool) -> Result<()> {
        let Some(there) = self.source.group_settings(name).await? else { return Ok(()) };
        let here = self.context.metadata().group_settings.get(name).cloned().unwrap_or_default();
        let keys = SETTINGS.iter().map(|(key, ..)| *key).filter(|key| here.get(*key) != there.get(*key));
        let (replaced, kept): (Vec<_>, Vec<_>) = keys.partition(|key| replaces_own || !here.contains_key(*key));
        if !replaced.is_empty() {
            let changes = replaced.into_iter().map(|key| (key.to_owned(), there.get(key).cloned())).collect();
            self.context.commit(ANSWER_WITHIN, Command::ConfigureGroup { group: name.to_owned(), changes }).await?;
        }
        // The value here may be an earlier copy, with which the group would begin at the wrong record.
        match kept.into_iter().find_map(|key| Some((key, here.get(key)?, there.get(key)?))) {
            Some((key, own, other)) => {
                Err(obstacle(format!("its {key} is {own} here and {other} at the source; change one of them")))
            }
            None => Ok(()),
        }
    }
}

/// The other partitions of the topics that a group reads, as they were added while its workers were stopped. They begin at 0.
fn unread_partitions(state: &Metadata, positions: &[Position], here: &ShareGroup) -> Vec<Position> {
    let read = BTreeSet::from_iter(positions.iter().map(|it| (it.topic.as_str(), it.partition)));
    let names = BTreeSet::from_iter(read.iter().map(|(name, _)| *name));
    let topics = names.into_iter().filter_map(|name| state.topics.get(name));
    let partitions = topics.flat_map(|topic| (0..topic.partitions.len() as i32).map(move |index| (topic, index)));
    partitions
        .filter(|(topic, index)| !read.contains(&(topic.name.as_str(), *index)))
        .filter(|&(topic, index)| !here.partitions.contains_key(&SharePartition { topic_id: topic.topic_id, index }))
        .map(|(topic, partition)| Position { topic: topic.name.clone(), partition, offset: 0, metadata: String::new() })
        .collect()
}
