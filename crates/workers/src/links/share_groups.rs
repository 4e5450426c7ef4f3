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
        let here = self.share_group_here(&group.name).await?;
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

    /// Copies the settings of a group that has not read anything yet, because they decide where it begins.
    pub(super) async fn copy_unstarted_group(&self, name: &str) -> Result<()> {
        if self.share_group_here(name).await?.epoch > 0 {
            return Ok(());
        }
        // The group may be meant for a topic that the link leaves out, and belong to this cluster.
        self.copy_group_settings(name, self.record.spec.topics.is_empty()).await
    }

    async fn share_group_here(&self, name: &str) -> Result<ShareGroup> {
        match self.ask_coordinator(name, ShareCall::Describe.to(name)).await? {
            GroupsReply::Share(ShareReply::Described(here)) => Ok(here),
            // If it is a consumer group here, a reset says so.
            _ => Ok(ShareGroup::default()),
        }
    }

    async fn copy_group_settings(&self, name: &str, replaces_own: bool) -> Result<()> {
        let mut settings = self.source.group_settings(name).await?;
        let state = self.context.metadata();
        settings.retain(|key, value| {
            let here = state.group_settings.get(name).and_then(|here| here.get(key));
            SETTINGS.iter().any(|(known, ..)| known == key) && here.is_none_or(|here| replaces_own && here != value)
        });
        if settings.is_empty() {
            return Ok(());
        }
        let changes = settings.into_iter().map(|(key, value)| (key, Some(value))).collect();
        self.context.commit(ANSWER_WITHIN, Command::ConfigureGroup { group: name.to_owned(), changes }).await.map(drop)
    }
}
