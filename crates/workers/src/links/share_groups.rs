//! Copies the start offsets and the settings of share groups.
//!
//! A source tells only the first offset that a group has not finished. Later records that it has finished are delivered again.

use std::collections::BTreeMap;

use coordinator::share::{SETTINGS, ShareCall, ShareGroup, SharePartition, ShareReply};
use coordinator::{CommittedOffset, GroupError, GroupsReply, TopicCommit};
use metadata::{Command, Metadata};
use stream::mirror::source::{Position, SourceGroup};

use super::positions::Positions;
use super::{ANSWER_WITHIN, Link, obstacle};
use crate::Result;

impl Link {
    pub(super) async fn copy_share_group(
        &self,
        state: &Metadata,
        group: &SourceGroup,
        positions: Vec<Position>,
    ) -> Result<Positions> {
        let here = match self.ask_coordinator(&group.name, ShareCall::Describe.to(&group.name)).await? {
            GroupsReply::Share(ShareReply::Described(here)) => here,
            // If it is a consumer group here, the reset says so.
            _ => ShareGroup::default(),
        };
        // Once the group has had members here, it keeps its settings, and only moves forward.
        let is_pure_copy = here.epoch == 0;
        if is_pure_copy {
            self.copy_group_settings(group).await?;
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
        if resets.is_empty() {
            return Ok(Positions::Unchanged);
        }
        match self
            .ask_coordinator(&group.name, ShareCall::Reset(resets.into_values().collect()).to(&group.name))
            .await?
        {
            GroupsReply::Refused(GroupError::NonEmptyGroup) => Ok(Positions::Refused),
            GroupsReply::Refused(error) => Err(obstacle(error.to_string())),
            _ => Ok(Positions::Changed),
        }
    }

    async fn copy_group_settings(&self, group: &SourceGroup) -> Result<()> {
        let mut settings = self.source.group_settings(group).await?;
        let state = self.context.metadata();
        let here = state.group_settings.get(&group.name);
        settings.retain(|key, value| {
            SETTINGS.iter().any(|(known, ..)| known == key) && here.and_then(|here| here.get(key)) != Some(value)
        });
        if settings.is_empty() {
            return Ok(());
        }
        let changes = settings.into_iter().map(|(key, value)| (key, Some(value))).collect();
        self.context
            .commit(ANSWER_WITHIN, Command::ConfigureGroup { group: group.name.clone(), changes })
            .await
            .map(drop)
    }
}
