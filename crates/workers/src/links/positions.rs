//! Copies the positions of consumer groups.

use std::collections::BTreeMap;

use base::limits::COORDINATOR_PARTITIONS;
use base::simulation::{Plant, planted};
use coordinator::{Commit, CommittedOffset, GroupError, GroupsReply, GroupsRequest, Member, TopicCommit};
use engine::{Reply, Request, Target};
use metadata::{Command, CoordinatorKind, Metadata};
use stream::mirror::source::{Position, SourceGroup};

use super::{ANSWER_WITHIN, Link, obstacle};
use crate::{Failure, Result};

/// The end of each mirror, by topic and partition.
pub(super) type MirrorEnds = BTreeMap<(String, i32), i64>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Positions {
    /// The group reads none of the link's topics.
    Unrelated,
    Unchanged,
    Changed,
    /// The group has members here, and lacks positions that it would continue from.
    Refused,
}

/// A copy follows the source also backwards. A position that was committed here only moves forward.
fn replaces(position: &Position, here: &CommittedOffset) -> bool {
    match here.expires {
        CommittedOffset::COPIED => position.offset != here.offset || position.metadata != here.metadata,
        _ => position.offset > here.offset,
    }
}

impl Link {
    /// `known` are the group's positions at the source, if they have just been read.
    pub(super) async fn copy_positions(
        &self,
        state: &Metadata,
        group: &SourceGroup,
        ends: &MirrorEnds,
        stable: bool,
        known: Option<Vec<Position>>,
    ) -> Result<Positions> {
        let mut positions = match known {
            Some(positions) => positions,
            None => self.source.positions(group, stable).await?,
        };
        if group.is_share_group && positions.is_empty() && !planted(Plant::LinkDropsShareGroups) {
            return self.copy_unstarted_group(&group.name).await.map(|()| Positions::Unrelated);
        }
        positions.retain_mut(|position| {
            let Some(end) = ends.get(&(position.topic.clone(), position.partition)) else { return false };
            // After a forced promotion, other records get the offsets beyond the end, and the group would skip them.
            if !planted(Plant::LinkPositionsEarly) {
                position.offset = position.offset.min(*end);
            }
            true
        });
        if positions.is_empty() || group.is_share_group && planted(Plant::LinkDropsShareGroups) {
            return Ok(Positions::Unrelated);
        }
        if group.is_share_group {
            return self.copy_share_group(state, group, positions).await;
        }
        let request = GroupsRequest::Offsets { group: group.name.clone(), topics: None };
        let here = match self.ask_coordinator(&group.name, request).await? {
            GroupsReply::Offsets(here) => here,
            GroupsReply::Refused(error) => return Err(obstacle(error.to_string())),
            _ => return Err(Failure::unexpected_reply()),
        };
        let mut commits = BTreeMap::new();
        let mut lacks_own = false;
        for position in positions {
            let Some(topic_id) = state.topics.get(&position.topic).map(|topic| topic.topic_id) else { continue };
            let known = here
                .get(&position.topic)
                .filter(|it| it.topic_id == topic_id)
                .and_then(|it| it.partitions.get(&position.partition));
            if known.is_none_or(|here| replaces(&position, here)) {
                lacks_own |= known.is_none_or(|here| here.expires == CommittedOffset::COPIED);
                let Position { topic, partition, offset, metadata } = position;
                let commit = commits.entry(topic.clone()).or_insert(TopicCommit {
                    topic,
                    topic_id,
                    partitions: BTreeMap::new(),
                });
                let committed = self.context.now().wall.0;
                commit.partitions.insert(
                    partition,
                    CommittedOffset { offset, leader_epoch: -1, metadata, committed, expires: CommittedOffset::COPIED },
                );
            }
        }
        if commits.is_empty() {
            return Ok(Positions::Unchanged);
        }
        let member = Member { group: group.name.clone(), generation: -1, ..Member::default() };
        let commit = Commit { member, topics: commits.into_values().collect() };
        match self.ask_coordinator(&group.name, GroupsRequest::Commit(commit)).await? {
            GroupsReply::Refused(GroupError::UnknownMemberId) if lacks_own => Ok(Positions::Refused),
            // A group with members here keeps the positions that they have committed.
            GroupsReply::Refused(GroupError::UnknownMemberId) => Ok(Positions::Unchanged),
            GroupsReply::Refused(error) => Err(obstacle(error.to_string())),
            _ => Ok(Positions::Changed),
        }
    }

    pub(super) async fn ask_coordinator(&self, name: &str, request: GroupsRequest) -> Result<GroupsReply> {
        let kind = CoordinatorKind::ConsumerGroups;
        if !self.context.metadata().coordinators.contains_key(&kind) {
            self.context
                .commit(ANSWER_WITHIN, Command::CreateCoordinators { kind, partitions: COORDINATOR_PARTITIONS })
                .await?;
        }
        let group = self.context.metadata().coordinator(kind, name).ok_or_else(Failure::unexpected_reply)?;
        match self.context.request(ANSWER_WITHIN, Target::Leader(group), Request::Groups { group, request }).await? {
            Reply::Groups(reply) => Ok(reply),
            _ => Err(Failure::unexpected_reply()),
        }
    }
}
