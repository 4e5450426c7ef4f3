//! DescribeShareGroupOffsets (key 90), AlterShareGroupOffsets (key 91) and DeleteShareGroupOffsets (key 92).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use auth::acl::ResourceType;
use base::limits::REQUEST_DEADLINE_DEFAULT;
use base::{GroupId, TopicId};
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
use kafka_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as DescribedGroup,
    DescribeShareGroupOffsetsResponsePartition as DescribedPartition,
    DescribeShareGroupOffsetsResponseTopic as DescribedTopic,
};
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, TopicName,
};

use crate::call::Call;
use crate::topics::{TopicRef, Uuid, partition_of};

pub(crate) async fn describe(
    call: Arc<Call>,
    request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let mut groups = Vec::new();
    let distinct: Vec<_> = request.groups.into_iter().unique_by(|asked| asked.group_id.clone()).collect();
    for asked in distinct {
        let group = DescribedGroup::default().with_group_id(asked.group_id.clone());
        groups.push(match topics_of(&call, asked).await {
            Ok(topics) => group.with_topics(topics),
            Err(error) => group.with_error_code(error.code()),
        });
    }
    DescribeShareGroupOffsetsResponse::default().with_groups(groups)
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
        let code = error.map_or(0, |error| error.code());
        let partitions = join_all(partitions).await.into_iter().map(|partition| partition.with_error_code(code));
        let described = DescribedTopic::default().with_topic_name(TopicName(name.into()));
        topics.push(described.with_topic_id(Uuid::from_bytes(id.0)).with_partitions(partitions.collect()));
    }
    Ok(topics)
}

async fn describe_partition(call: &Call, index: i32, known: Option<(GroupId, &Progress)>) -> DescribedPartition {
    let unknown = DescribedPartition::default().with_partition_index(index).with_start_offset(-1).with_leader_epoch(-1);
    let Some((group, progress)) = known else { return unknown };
    let read = ReadPartition::at(group, i64::MAX, 1);
    let lag = match call.request(Target::Leader(group), REQUEST_DEADLINE_DEFAULT, Request::ReadPartition(read)).await {
        Ok(Reply::PartitionBatches(read)) => progress.unfinished(read.log_start_offset..read.high_watermark),
        _ => -1,
    };
    unknown.with_start_offset(progress.start()).with_lag(lag)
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
