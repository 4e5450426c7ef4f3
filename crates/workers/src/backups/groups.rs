//! The offsets of consumer groups, to a backup and back.

use std::collections::{BTreeMap, BTreeSet};

use base::limits::COORDINATOR_PARTITIONS;
use base::{ErrorCode, GroupId, Millis, TopicId};
use coordinator::{
    Commit, CommittedOffset, GroupError, GroupState, GroupsReply, GroupsRequest, Listed, Member, TopicCommit,
    TransactionState, TransactionsReply, TransactionsRequest, share,
};
use engine::{Reply, Request};
use futures::{FutureExt, StreamExt, TryStreamExt};
use metadata::{Command, CoordinatorKind, Metadata, TopicRecord};

use super::Backups;
use super::contents::{GroupOffsets, SavedTopic};
use super::progress::Progress;
use crate::{Failure, Result};

const COMMITS_MAX: usize = 32;
/// Coordinators soon drop the offsets of a topic that does not exist. A staged topic does not exist yet, so its offsets are
/// dated ahead.
const DATED_AHEAD: Millis = Millis(600_000);

/// A saved topic, and the staged one that it becomes.
pub(super) struct RestoredTopic<'a> {
    pub saved: &'a SavedTopic,
    pub staged: &'a TopicRecord,
}

impl Backups {
    async fn ask_coordinator(&self, group: GroupId, request: GroupsRequest) -> Result<GroupsReply> {
        let attempt = async || match self.ask_once(group, Request::Groups { group, request: request.clone() }).await? {
            Reply::Groups(GroupsReply::Refused(error @ GroupError::Busy)) => {
                Err(Failure::new(ErrorCode::Busy, error.to_string()))
            }
            Reply::Groups(reply) => Ok(reply),
            _ => Err(Failure::unexpected_reply()),
        };
        self.retry(attempt).await
    }

    /// Lists each consumer group with its coordinator.
    async fn groups(&self, metadata: &Metadata) -> Result<Vec<(GroupId, Listed)>> {
        let mut all = Vec::new();
        for coordinator in coordinators(metadata, CoordinatorKind::ConsumerGroups) {
            match self.ask_coordinator(coordinator, GroupsRequest::List).await? {
                GroupsReply::Listed(listed) => all.extend(listed.into_iter().map(|group| (coordinator, group))),
                other => return Err(refusal(other)),
            }
        }
        Ok(all)
    }

    pub(super) async fn group_offsets(&self, metadata: &Metadata) -> Result<BTreeMap<TopicId, GroupOffsets>> {
        let mut all = BTreeMap::<_, GroupOffsets>::new();
        for (coordinator, Listed { group, .. }) in self.groups(metadata).await? {
            let topics = match self
                .ask_coordinator(coordinator, GroupsRequest::Offsets { group: group.clone(), topics: None })
                .await?
            {
                GroupsReply::Offsets(topics) => topics,
                other => return Err(refusal(other)),
            };
            for topic in topics.into_values() {
                let offsets = topic.partitions.into_iter().map(|(number, it)| (number, (it.offset, it.metadata)));
                all.entry(topic.topic_id).or_default().insert(group.clone(), offsets.collect());
            }
        }
        Ok(all)
    }

    /// Waits for the transactions that are being committed. The offsets of one may count before its records have their marker.
    pub(super) async fn await_commits(&self, metadata: &Metadata) -> Result<()> {
        for coordinator in coordinators(metadata, CoordinatorKind::Transactions) {
            let awaited = self.committing(coordinator).await?;
            let have_ended = async || match self.committing(coordinator).await?.intersection(&awaited).next() {
                Some((id, _)) => {
                    Err(Failure::new(ErrorCode::Busy, format!("the commit of transaction {id:?} does not end")))
                }
                None => Ok(()),
            };
            if !awaited.is_empty() {
                self.retry(have_ended).await?;
            }
        }
        Ok(())
    }

    /// The transactions that a coordinator is committing, each with its id and the time at which it began.
    async fn committing(&self, group: GroupId) -> Result<BTreeSet<(String, i64)>> {
        let reply = self.ask(group, Request::Transactions { group, request: TransactionsRequest::List }).await?;
        let Reply::Transactions(TransactionsReply::Listed(mut listed)) = reply else {
            return Err(Failure::unexpected_reply());
        };
        listed.retain(|it| it.state == TransactionState::PrepareCommit);
        Ok(listed.into_iter().map(|it| (it.id, it.started)).collect())
    }

    /// Lists the groups that have members. Only members can set the offsets of such a group. If a topic is restored under its
    /// own name, they would read it from the wrong place, so the restore is refused.
    pub(super) async fn busy_groups(&self, topics: &[RestoredTopic<'_>]) -> Result<Vec<String>> {
        let groups = self.groups(&self.context.metadata()).await?.into_iter();
        let busy: Vec<_> = groups.filter(|(_, it)| it.state != GroupState::Empty).map(|(_, it)| it.group).collect();
        for RestoredTopic { saved, .. } in topics.iter().filter(|topic| topic.saved.record.name == topic.staged.name) {
            if let Some(group) = busy.iter().find(|group| saved.groups.contains_key(*group)) {
                let message = format!(
                    "consumer group {group:?} has members, so its offsets in {} cannot be restored; stop its consumers, \
                     or use `--without-groups`",
                    saved.record.name
                );
                return Err(Failure::new(ErrorCode::FailedPrecondition, message));
            }
        }
        Ok(busy)
    }

    /// Commits the saved offsets before the topics appear, so that no consumer finds one without its offsets.
    pub(super) async fn restore_offsets(&self, topics: &[RestoredTopic<'_>], progress: &Progress) -> Result<()> {
        let busy = self.busy_groups(topics).await?;
        let committed = self.context.now().wall.plus(DATED_AHEAD).0;
        let mut commits = BTreeMap::<&String, Vec<TopicCommit>>::new();
        for RestoredTopic { saved, staged } in topics {
            for (group, offsets) in &saved.groups {
                if busy.contains(group) {
                    progress.note(format!("group {group:?} has members, so it got no offsets in {}", staged.name));
                    continue;
                }
                let partitions = offsets.iter().filter_map(|(number, (offset, metadata))| {
                    // A consumer of uncommitted records may have been further than the backup.
                    let offset = saved.partitions.get(usize::try_from(*number).ok()?)?.end.min(*offset);
                    let expires =
                        if metadata == crate::each::OFFSET_NOTE { Some(i64::MAX) } else { CommittedOffset::COPIED };
                    let metadata = metadata.clone();
                    Some((*number, CommittedOffset { offset, leader_epoch: -1, metadata, committed, expires }))
                });
                let commit = TopicCommit {
                    topic: staged.name.clone(),
                    topic_id: staged.topic_id,
                    partitions: partitions.collect(),
                };
                commits.entry(group).or_default().push(commit);
            }
        }
        if !commits.is_empty() {
            let kind = CoordinatorKind::ConsumerGroups;
            self.commit(Command::CreateCoordinators { kind, partitions: COORDINATOR_PARTITIONS }).await?;
        }
        let each: Vec<_> =
            commits.into_iter().map(|(group, topics)| self.commit_offsets(group, topics).boxed()).collect();
        futures::stream::iter(each).buffer_unordered(COMMITS_MAX).try_collect().await
    }

    async fn commit_offsets(&self, group: &str, topics: Vec<TopicCommit>) -> Result<()> {
        let coordinator = self
            .context
            .metadata()
            .coordinator(CoordinatorKind::ConsumerGroups, group)
            .ok_or_else(Failure::unexpected_reply)?;
        let member = Member { group: group.to_owned(), generation: -1, ..Member::default() };
        let is_share_group =
            topics.iter().flat_map(|topic| topic.partitions.values()).any(|it| it.finished_ahead().is_some());
        let request = if is_share_group && self.context.metadata().cluster_version >= base::ClusterVersion::V4 {
            share::ShareCall::Reset(topics).to(group)
        } else {
            GroupsRequest::Commit(Commit { member, topics })
        };
        match self.ask_coordinator(coordinator, request).await? {
            GroupsReply::Done => Ok(()),
            other => Err(refusal(other).during(&format!("restore the offsets of group {group:?}"))),
        }
    }
}

/// The coordinators of a kind, without those that cannot answer until an operator acts.
fn coordinators(metadata: &Metadata, kind: CoordinatorKind) -> Vec<GroupId> {
    let is_lost = |group: &GroupId| metadata.partitions.get(group).is_some_and(|it| metadata.has_lost_majority(it));
    metadata.coordinators.get(&kind).into_iter().flatten().copied().filter(|group| !is_lost(group)).collect()
}

fn refusal(reply: GroupsReply) -> Failure {
    match reply {
        GroupsReply::Refused(error) => Failure::new(ErrorCode::FailedPrecondition, error.to_string()),
        _ => Failure::unexpected_reply(),
    }
}
