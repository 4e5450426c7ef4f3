//! Tells a group whose positions may be lost or outdated to go on at the oldest records, so that it skips none.

use std::collections::BTreeMap;

use auth::acl::ResourceType;
use base::{GroupId, Millis, Wall};
use coordinator::{CommittedOffset, GroupError, TopicOffsets};
use engine::{ReadPartition, Reply, Request, Target};
use futures::{StreamExt, TryStreamExt, stream};
use metadata::TopicRecord;
use runtime::Clock;

use super::Failure;
use crate::call::Call;
use crate::topics::{View, partition_of};

const PARTITIONS_AT_ONCE: usize = 32;
const ANSWER_WITHIN: Millis = Millis(3_000);

/// Makes the positions in `found` safe to continue from.
///
/// # Errors
/// If a partition whose position is in doubt does not answer. Clients then ask again.
pub(super) async fn amend(
    call: &Call,
    view: &View,
    group: &str,
    wanted: &BTreeMap<String, Vec<i32>>,
    found: &mut BTreeMap<String, TopicOffsets>,
) -> Result<(), Failure> {
    raise_outdated(call, view, group, found).await?;
    fill(call, view, group, wanted, found).await
}

/// Adds the oldest offset to `found` for each `wanted` partition in which the group may have lost its position.
async fn fill(
    call: &Call,
    view: &View,
    group: &str,
    wanted: &BTreeMap<String, Vec<i32>>,
    found: &mut BTreeMap<String, TopicOffsets>,
) -> Result<(), Failure> {
    let now = Clock.now().wall;
    let mut reads = Vec::new();
    for (name, indexes) in wanted.iter().filter(|(name, _)| view.caller.sees(ResourceType::Topic, name)) {
        let Some(topic) = view.metadata.topics.get(name) else { continue };
        let committed = found.get(name).filter(|it| it.topic_id == topic.topic_id);
        for index in indexes.iter().filter(|index| committed.is_none_or(|it| !it.partitions.contains_key(index))) {
            if let Ok(partition) = partition_of(topic, *index)
                && view.metadata.may_have_lost_position(group, partition, now)
            {
                reads.push(async move { Ok((topic, *index, oldest(call, partition).await?)) });
            }
        }
    }
    let starts: Vec<(&TopicRecord, i32, i64)> =
        stream::iter(reads).buffer_unordered(PARTITIONS_AT_ONCE).try_collect().await?;
    for (topic, index, offset) in starts {
        let offsets = found.entry(topic.name.clone()).or_default();
        if offsets.topic_id != topic.topic_id {
            *offsets = TopicOffsets { topic_id: topic.topic_id, partitions: BTreeMap::new() };
        }
        let start = CommittedOffset { offset, leader_epoch: -1, metadata: String::new(), committed: 0, expires: None };
        offsets.partitions.insert(index, start);
    }
    Ok(())
}

/// Raises each position in `found` that may be older than the group's last commit to the start of its partition. The records in
/// between are deleted, perhaps because they were processed, and most consumers would jump from there to the end.
async fn raise_outdated(
    call: &Call,
    view: &View,
    group: &str,
    found: &mut BTreeMap<String, TopicOffsets>,
) -> Result<(), Failure> {
    let now = Clock.now().wall;
    let mut reads = Vec::new();
    for (name, offsets) in found.iter_mut().filter(|(name, _)| view.caller.sees(ResourceType::Topic, name)) {
        let Some(topic) = view.metadata.topics.get(name).filter(|it| it.topic_id == offsets.topic_id) else { continue };
        for (index, position) in offsets.partitions.iter_mut().filter(|(_, it)| it.offset >= 0) {
            let Ok(partition) = partition_of(topic, *index) else { continue };
            let precedes_loss = topic.lost_positions.as_ref().is_some_and(|lost| position.committed <= lost.at.0)
                && view.metadata.may_have_lost_position(group, partition, now);
            if precedes_loss || position.expires == CommittedOffset::COPIED {
                reads.push(async move {
                    match oldest(call, partition).await {
                        Ok(start) if start > position.offset => (position.offset, position.leader_epoch) = (start, -1),
                        // An idle partition keeps its copied position for good, and must not hold up the others for that long.
                        Err(failure) if now < Wall(position.committed).plus(view.metadata.offsets_retention()) => {
                            return Err(failure);
                        }
                        _ => {}
                    }
                    Ok(())
                });
            }
        }
    }
    stream::iter(reads).buffer_unordered(PARTITIONS_AT_ONCE).try_collect().await
}

async fn oldest(call: &Call, partition: GroupId) -> Result<i64, Failure> {
    let read = Request::ReadPartition(ReadPartition::at(partition, i64::MAX, 1));
    match call.request(Target::Leader(partition), ANSWER_WITHIN, read).await {
        Ok(Reply::PartitionBatches(read)) => Ok(read.log_start_offset),
        _ => Err(Failure::Refused(GroupError::Busy)),
    }
}
