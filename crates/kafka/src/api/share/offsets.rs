//! DescribeShareGroupOffsets (key 90), AlterShareGroupOffsets (key 91) and DeleteShareGroupOffsets (key 92).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use auth::acl::ResourceType;
use base::limits::REQUEST_DEADLINE_DEFAULT;
use base::{GroupId, TopicId};
use bytes::BufMut;
use coordinator::share::{Progress, ShareCall, ShareGroup, SharePartition};
use coordinator::{CommittedOffset, TopicCommit};
use engine::{ReadPartition, Reply, Request, Target};
use futures::future::join_all;
use itertools::Itertools;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
};

use super::codec::{put_error, put_structs, put_text};
use crate::call::Call;
use crate::dispatch::{Context, Outcome};
use crate::topics::{TopicRef, Uuid, partition_of};

const LAG_SINCE: i16 = 1;

struct DescribedTopic {
    name: String,
    id: TopicId,
    error: Option<ResponseError>,
    partitions: Vec<DescribedPartition>,
}

/// Unknown values are -1.
struct DescribedPartition {
    index: i32,
    start: i64,
    lag: i64,
}

pub(crate) async fn describe(call: Arc<Call>, context: Context, request: DescribeShareGroupOffsetsRequest) -> Outcome {
    let mut groups = Vec::new();
    let distinct: Vec<_> = request.groups.into_iter().unique_by(|asked| asked.group_id.clone()).collect();
    for asked in distinct {
        groups.push((asked.group_id.clone(), topics_of(&call, asked).await));
    }
    Outcome::Answer(context.answer_by::<DescribeShareGroupOffsetsResponse>(move |out| {
        out.own.put_i32(0);
        put_structs(out, groups, |out, (name, topics)| {
            let error = topics.as_ref().err().copied();
            put_text(out, Some(&name));
            put_structs(out, topics.unwrap_or_default(), |out, topic| {
                put_text(out, Some(&topic.name));
                out.own.put_slice(&topic.id.0);
                put_structs(out, topic.partitions, |out, partition| {
                    out.own.put_i32(partition.index);
                    out.own.put_i64(partition.start);
                    out.own.put_i32(-1); // The leader epoch.
                    if context.version >= LAG_SINCE {
                        out.own.put_i64(partition.lag);
                    }
                    put_error(out, topic.error);
                });
            });
            put_error(out, error);
        });
        out.own.put_u8(0);
        Ok(())
    }))
}

async fn topics_of(
    call: &Call,
    asked: DescribeShareGroupOffsetsRequestGroup,
) -> Result<Vec<DescribedTopic>, ResponseError> {
    let group = match super::described(call, &asked.group_id).await {
        Err((ResponseError::GroupIdNotFound, _)) => ShareGroup::default(),
        other => other.map_err(|(error, _)| error)?,
    };
    let mut wanted = BTreeMap::<String, BTreeSet<i32>>::new();
    for (key, progress) in group
        .partitions
        .iter()
        .filter(|(_, it)| asked.topics.is_none() && call.caller.sees(ResourceType::Topic, &it.topic))
    {
        wanted.entry(progress.topic.clone()).or_default().insert(key.index);
    }
    for topic in asked.topics.into_iter().flatten() {
        wanted.entry(topic.topic_name.to_string()).or_default().extend(topic.partitions);
    }
    let view = call.view(false);
    let mut topics = Vec::new();
    for (name, indexes) in wanted {
        let topic = view.topic(&TopicRef::Name(name.clone().into()));
        let id = topic.map_or(TopicId([0; 16]), |topic| topic.topic_id);
        let partitions = indexes.into_iter().map(|index| {
            let progress = group.partitions.get(&SharePartition { topic_id: id, index });
            describe_partition(call, index, topic.and_then(|topic| partition_of(topic, index)).ok().zip(progress))
        });
        let error = topic.err().filter(|error| *error == ResponseError::TopicAuthorizationFailed);
        topics.push(DescribedTopic { name, id, error, partitions: join_all(partitions).await });
    }
    Ok(topics)
}

async fn describe_partition(call: &Call, index: i32, known: Option<(GroupId, &Progress)>) -> DescribedPartition {
    let Some((group, progress)) = known else { return DescribedPartition { index, start: -1, lag: -1 } };
    let read = ReadPartition::at(group, i64::MAX, 1);
    let lag = match call.request(Target::Leader(group), REQUEST_DEADLINE_DEFAULT, Request::ReadPartition(read)).await {
        Ok(Reply::PartitionBatches(read)) => progress.unfinished(read.log_start_offset..read.high_watermark),
        _ => -1,
    };
    DescribedPartition { index, start: progress.start(), lag }
}

pub(crate) async fn alter(call: Arc<Call>, request: AlterShareGroupOffsetsRequest) -> AlterShareGroupOffsetsResponse {
    let view = call.view(false);
    let mut commits = Vec::new();
    let mut responses = Vec::new();
    for asked in request.topics {
        let topic = view.topic(&TopicRef::Name(asked.topic_name.0.clone()));
        let topic_id = topic.map_or(TopicId([0; 16]), |topic| topic.topic_id);
        let mut commit = TopicCommit { topic: asked.topic_name.to_string(), topic_id, partitions: BTreeMap::new() };
        let mut response = AlterShareGroupOffsetsResponseTopic::default()
            .with_topic_name(asked.topic_name)
            .with_topic_id(Uuid::from_bytes(topic_id.0));
        for partition in asked.partitions {
            let index = partition.partition_index;
            let error = topic.and_then(|topic| partition_of(topic, index)).err();
            if error.is_none() {
                commit.partitions.insert(
                    index,
                    CommittedOffset {
                        offset: partition.start_offset,
                        leader_epoch: -1,
                        metadata: String::new(),
                        committed: 0,
                        expires: None,
                    },
                );
            }
            response.partitions.push(
                AlterShareGroupOffsetsResponsePartition::default()
                    .with_partition_index(index)
                    .with_error_code(error.map_or(0, |error| error.code())),
            );
        }
        commits.push(commit);
        responses.push(response);
    }
    let response = AlterShareGroupOffsetsResponse::default();
    match super::ask(&call, &request.group_id, ShareCall::Reset(commits)).await {
        Ok(_) => response.with_responses(responses),
        Err((error, message)) => response.with_error_code(error.code()).with_error_message(message.map(Into::into)),
    }
}

pub(crate) async fn delete(
    call: Arc<Call>,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let view = call.view(false);
    let checked = request.topics.into_iter().map(|asked| {
        let response = DeleteShareGroupOffsetsResponseTopic::default().with_topic_name(asked.topic_name.clone());
        match view.topic(&TopicRef::Name(asked.topic_name.0)) {
            Ok(topic) => response.with_topic_id(Uuid::from_bytes(topic.topic_id.0)),
            Err(error) => response.with_error_code(error.code()),
        }
    });
    let responses: Vec<_> = checked.collect();
    let topics =
        responses.iter().filter(|topic| topic.error_code == 0).map(|topic| topic.topic_name.to_string()).collect();
    let response = DeleteShareGroupOffsetsResponse::default();
    match super::ask(&call, &request.group_id, ShareCall::DeleteOffsets(topics)).await {
        Ok(_) => response.with_responses(responses),
        Err((error, message)) => response.with_error_code(error.code()).with_error_message(message.map(Into::into)),
    }
}
