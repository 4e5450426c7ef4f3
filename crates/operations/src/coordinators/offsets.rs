//! How far a group is in a topic, for those who read without being members.

use std::collections::BTreeMap;

use base::TopicId;
use coordinator::{Commit, CommittedOffset, GroupsReply, GroupsRequest, Member, TopicCommit};
use metadata::{Command, CoordinatorKind, Metadata, TopicRecord};
use ports::{Ports, unexpected};
use rpc::{Call, OpError};

use crate::common::command_again;

/// Where a group stands in a topic, by partition. Nowhere if it has read nothing of it.
pub(crate) async fn committed(
    call: &Call<Ports>,
    metadata: &Metadata,
    group: &str,
    topic: &TopicRecord,
) -> Result<BTreeMap<usize, i64>, OpError> {
    if metadata.coordinator(CoordinatorKind::ConsumerGroups, group).is_none() {
        return Ok(BTreeMap::new());
    }
    let partitions = (0..).take(topic.partitions.len()).collect();
    let topics = Some(BTreeMap::from([(topic.name.clone(), partitions)]));
    let request = GroupsRequest::Offsets { group: group.to_owned(), topics };
    let GroupsReply::Offsets(mut offsets) = crate::coordinators::ask(call, metadata, group, request).await? else {
        return Err(unexpected());
    };
    let offsets = offsets.remove(&topic.name).filter(|offsets| offsets.topic_id == topic.topic_id);
    let offsets = offsets.map(|offsets| offsets.partitions).unwrap_or_default();
    Ok(offsets.into_iter().filter_map(|(at, committed)| Some((usize::try_from(at).ok()?, committed.offset))).collect())
}

/// Notes how far a group is in one topic.
pub(crate) struct Progress {
    group: String,
    topic: String,
    topic_id: TopicId,
    /// Only a reset may move a share group.
    resets: bool,
}

impl Progress {
    pub fn new(group: String, topic: &TopicRecord) -> Progress {
        Progress { group, topic: topic.name.clone(), topic_id: topic.topic_id, resets: false }
    }

    pub fn for_reset(group: String, topic: &TopicRecord) -> Progress {
        Progress { resets: true, ..Progress::new(group, topic) }
    }

    /// Everything below these offsets was read, by partition.
    pub async fn commit(&self, call: &Call<Ports>, offsets: BTreeMap<usize, i64>) -> Result<(), OpError> {
        let now = call.clock.now();
        let committed = |(partition, offset): (usize, i64)| {
            let committed = CommittedOffset {
                offset,
                leader_epoch: -1,
                metadata: String::new(),
                committed: now.wall.0,
                expires: None,
            };
            (i32::try_from(partition).unwrap_or(i32::MAX), committed)
        };
        let partitions = offsets.into_iter().map(committed).collect();
        let topics = vec![TopicCommit { topic: self.topic.clone(), topic_id: self.topic_id, partitions }];
        let member = Member { group: self.group.clone(), generation: -1, ..Member::default() };
        let mut metadata = call.context.core.metadata();
        if metadata.coordinator(CoordinatorKind::ConsumerGroups, &self.group).is_none() {
            let create = Command::CreateCoordinators {
                kind: CoordinatorKind::ConsumerGroups,
                partitions: base::limits::COORDINATOR_PARTITIONS,
            };
            let deadline = now.mono.plus(base::limits::REQUEST_DEADLINE_DEFAULT);
            (_, metadata) = command_again(call, deadline, create).await?;
        }
        let is_share_group = self.resets
            && (crate::coordinators::share_group(call, &metadata, &self.group).await?.is_some()
                || metadata.group_settings.contains_key(&self.group));
        if is_share_group {
            let request = coordinator::share::ShareCall::Reset(topics.clone()).to(&self.group);
            match crate::coordinators::ask(call, &metadata, &self.group, request).await {
                // The settings are left over, and a consumer group has the name now.
                Err(error) if error.code == base::ErrorCode::NotFound => {}
                outcome => return outcome.map(drop),
            }
        }
        match crate::coordinators::ask(call, &metadata, &self.group, GroupsRequest::Commit(Commit { member, topics }))
            .await?
        {
            GroupsReply::Done => Ok(()),
            _ => Err(unexpected()),
        }
    }
}
