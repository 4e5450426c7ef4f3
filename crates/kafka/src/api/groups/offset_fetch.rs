//! OffsetFetch (key 9): how far groups have read. Partitions without a committed offset have -1, which is no error.
//!
//! Any node answers, by asking the coordinator. After `NOT_COORDINATOR`, librdkafka never asks again, and its consumer keeps its
//! partitions without reading them (librdkafka#5586).

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::acl::ResourceType;
use base::Millis;
use coordinator::{CommittedOffset, GroupError, GroupsReply, GroupsRequest, TopicOffsets};
use engine::{Request, Target};
use futures::future::join_all;
use itertools::Itertools;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{OffsetFetchRequest, OffsetFetchResponse, TopicName};
use metadata::CoordinatorKind;

use super::{Failure, ask_by, lost_positions, member, text, unexpected};
use crate::api::distinct;
use crate::call::Call;
use crate::topics::View;

/// Since when a failure has its own place in the answer, instead of one with each partition.
const OWN_ERROR_SINCE: i16 = 2;
/// Since when one request may ask for several groups (KIP-709).
const SEVERAL_SINCE: i16 = 8;
/// While `__meta` has no majority, each answer is late by this time.
const CATCH_UP_WITHIN: Millis = Millis(500);
/// An election takes less time. A node that is cut off holds up the client's heartbeats for this long.
const REACH_COORDINATOR_WITHIN: Millis = Millis(10_000);

pub(crate) async fn answer(call: Arc<Call>, request: OffsetFetchRequest) -> OffsetFetchResponse {
    let stable = request.require_stable;
    // A topic may have just been created anew, and old tables would tell the offsets of its predecessor.
    let is_current = call.request(Target::Here, CATCH_UP_WITHIN, Request::Barrier).await.is_ok();
    if call.version < SEVERAL_SINCE {
        return of_only_group(look_up(&call, stable, is_current, only_group(request)).await);
    }
    let groups = request.groups.into_iter().unique_by(|group| group.group_id.clone());
    let found = join_all(groups.map(|group| look_up(&call, stable, is_current, group)));
    OffsetFetchResponse::default().with_groups(found.await)
}

async fn look_up(
    call: &Call,
    stable: bool,
    is_current: bool,
    group: OffsetFetchRequestGroup,
) -> OffsetFetchResponseGroup {
    let OffsetFetchRequestGroup { group_id, topics, member_id, member_epoch, .. } = group;
    let wanted = topics.map(|topics| {
        let mut wanted: BTreeMap<String, Vec<i32>> = BTreeMap::new();
        topics.into_iter().for_each(|it| wanted.entry(text(&it.name)).or_default().extend(it.partition_indexes));
        wanted.values_mut().for_each(|indexes| *indexes = distinct(std::mem::take(indexes)));
        wanted
    });
    let (group, topics) = (text(&group_id), wanted.clone());
    // Admin clients and members of classic groups do not say who they are.
    let member_id = member_id.unwrap_or_default();
    let request = match stable {
        _ if !member_id.is_empty() || member_epoch >= 0 => {
            GroupsRequest::MemberOffsets { member: member(&group_id, member_epoch, &member_id, None), topics, stable }
        }
        true => GroupsRequest::StableOffsets { group, topics },
        false => GroupsRequest::Offsets { group, topics },
    };
    let answer = ask_by(call, &group_id, Target::Leader, REACH_COORDINATOR_WITHIN, request);
    let response = OffsetFetchResponseGroup::default().with_group_id(group_id.clone());
    let mut answer = answer.await;
    let view = call.view(false);
    if let Ok(GroupsReply::Offsets(found) | GroupsReply::StableOffsets { offsets: found, .. }) = &answer
        && !is_current
        && (stable || wanted.is_some())
        && found.iter().any(|(name, offsets)| !view.metadata.has_topic(name, offsets.topic_id))
    {
        // These offsets would be left out, and their consumer would skip to the end.
        answer = Err(Failure::Refused(GroupError::Busy));
    }
    if let Ok(GroupsReply::Offsets(found) | GroupsReply::StableOffsets { offsets: found, .. }) = &mut answer
        && let Some(wanted) = &wanted
        && let Err(failure) = lost_positions::amend(call, &view, &group_id, wanted, found).await
    {
        answer = Err(failure);
    }
    let error = match answer {
        Ok(GroupsReply::Offsets(found)) => return response.with_topics(describe(&view, wanted, found)),
        Ok(GroupsReply::StableOffsets { offsets, undecided }) => {
            let mut topics = describe(&view, wanted, offsets);
            for topic in &mut topics {
                let undecided = undecided.get(&*topic.name.0);
                let waits = |index| undecided.is_some_and(|undecided| undecided.contains(&index));
                for partition in
                    topic.partitions.iter_mut().filter(|it| it.error_code == 0 && waits(it.partition_index))
                {
                    partition.error_code = ResponseError::UnstableOffsetCommit.code();
                }
            }
            return response.with_topics(topics);
        }
        Ok(other) => unexpected(other).error(),
        Err(failure) => failure.error(),
    };
    let has_coordinators = view.metadata.coordinators.contains_key(&CoordinatorKind::ConsumerGroups);
    let error = match error {
        // All clients ask again after this error. Only if there are no coordinators yet must they look for one, which creates them.
        ResponseError::CoordinatorNotAvailable | ResponseError::NotCoordinator if has_coordinators => {
            ResponseError::CoordinatorLoadInProgress
        }
        error => error,
    };
    if call.version >= OWN_ERROR_SINCE {
        return response.with_error_code(error.code());
    }
    let mut topics = describe(&view, wanted, BTreeMap::new());
    topics.iter_mut().flat_map(|topic| &mut topic.partitions).for_each(|it| it.error_code = error.code());
    response.with_topics(topics)
}

/// What is committed of what was asked for; of everything if `wanted` is `None`.
fn describe(
    view: &View,
    wanted: Option<BTreeMap<String, Vec<i32>>>,
    mut found: BTreeMap<String, TopicOffsets>,
) -> Vec<OffsetFetchResponseTopics> {
    // Offsets of a topic that was deleted mean nothing in a later one of its name.
    found.retain(|name, offsets| view.metadata.has_topic(name, offsets.topic_id));
    found.retain(|name, _| view.caller.sees(ResourceType::Topic, name));
    let all = |found: &BTreeMap<String, TopicOffsets>| {
        found.iter().map(|(name, offsets)| (name.clone(), offsets.partitions.keys().copied().collect())).collect()
    };
    let wanted: BTreeMap<String, Vec<i32>> = wanted.unwrap_or_else(|| all(&found));
    let topic = |(name, partitions): (String, Vec<i32>)| {
        let mut offsets = found.remove(&name).unwrap_or_default().partitions;
        let code = view.caller.authorize(ResourceType::Topic, &name).map_or_else(|denied| denied.code(), |()| 0);
        let partitions = partitions
            .into_iter()
            .map(|index| partition(index, offsets.remove(&index)).with_error_code(code))
            .collect();
        OffsetFetchResponseTopics::default().with_name(TopicName(name.into())).with_partitions(partitions)
    };
    wanted.into_iter().map(topic).collect()
}

fn partition(index: i32, committed: Option<CommittedOffset>) -> OffsetFetchResponsePartitions {
    let response = OffsetFetchResponsePartitions::default().with_partition_index(index);
    match committed {
        Some(committed) => response
            .with_committed_offset(committed.offset)
            .with_committed_leader_epoch(committed.leader_epoch)
            .with_metadata(Some(committed.metadata.into())),
        None => response.with_committed_offset(-1).with_committed_leader_epoch(-1),
    }
}

// ---- The shape of earlier versions ----

fn only_group(request: OffsetFetchRequest) -> OffsetFetchRequestGroup {
    let topics = request.topics.map(|topics| {
        let topic = |it: kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic| {
            OffsetFetchRequestTopics::default().with_name(it.name).with_partition_indexes(it.partition_indexes)
        };
        topics.into_iter().map(topic).collect()
    });
    OffsetFetchRequestGroup::default().with_group_id(request.group_id).with_topics(topics)
}

fn of_only_group(group: OffsetFetchResponseGroup) -> OffsetFetchResponse {
    let partition = |it: OffsetFetchResponsePartitions| {
        OffsetFetchResponsePartition::default()
            .with_partition_index(it.partition_index)
            .with_committed_offset(it.committed_offset)
            .with_committed_leader_epoch(it.committed_leader_epoch)
            .with_metadata(it.metadata)
            .with_error_code(it.error_code)
    };
    let topic = |it: OffsetFetchResponseTopics| {
        let partitions = it.partitions.into_iter().map(partition).collect();
        OffsetFetchResponseTopic::default().with_name(it.name).with_partitions(partitions)
    };
    OffsetFetchResponse::default()
        .with_error_code(group.error_code)
        .with_topics(group.topics.into_iter().map(topic).collect())
}
