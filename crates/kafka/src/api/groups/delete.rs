//! DeleteGroups (key 42), for groups without members, and OffsetDelete (key 47), for topics that nobody in the group reads.

use std::sync::Arc;

use base::limits::REQUEST_DEADLINE_DEFAULT;
use coordinator::{GroupsReply, GroupsRequest, TopicPartitions};
use futures::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::offset_delete_request::OffsetDeleteRequestTopic;
use kafka_protocol::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use kafka_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse, OffsetDeleteRequest, OffsetDeleteResponse};

use super::{ask, text, unexpected};
use crate::call::Call;
use crate::topics::{TopicRef, View};

pub(crate) async fn groups(call: Arc<Call>, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let results = request.groups_names.into_iter().map(|group_id| {
        let delete = GroupsRequest::Delete { group: text(&group_id) };
        let answer = ask(&call, &group_id, REQUEST_DEADLINE_DEFAULT, delete);
        async move {
            let error_code = answer.await.err().map_or(0, |failure| failure.error().code());
            DeletableGroupResult::default().with_group_id(group_id).with_error_code(error_code)
        }
    });
    DeleteGroupsResponse::default().with_results(join_all(results).await)
}

pub(crate) async fn offsets(call: Arc<Call>, request: OffsetDeleteRequest) -> OffsetDeleteResponse {
    let view = call.view(false);
    let mut topics = TopicPartitions::new();
    for topic in &request.topics {
        let known =
            topic.partitions.iter().map(|it| it.partition_index).filter(|it| look_up(&view, topic, *it).is_ok());
        topics.entry(text(&topic.name)).or_default().extend(known);
    }
    let delete = GroupsRequest::DeleteOffsets { group: text(&request.group_id), topics };
    let answer = ask(&call, &request.group_id, REQUEST_DEADLINE_DEFAULT, delete);
    let response = OffsetDeleteResponse::default();
    match answer.await {
        Ok(GroupsReply::OffsetsDeleted(kept)) => {
            response.with_topics(request.topics.into_iter().map(|topic| describe(&view, topic, &kept)).collect())
        }
        Ok(other) => response.with_error_code(unexpected(other).error().code()),
        Err(failure) => response.with_error_code(failure.error().code()),
    }
}

fn look_up(view: &View, topic: &OffsetDeleteRequestTopic, partition: i32) -> Result<(), ResponseError> {
    view.partition(&TopicRef::Name(topic.name.0.clone()), partition).map(drop)
}

/// What became of a topic's offsets, if those of `kept` are left.
fn describe(view: &View, topic: OffsetDeleteRequestTopic, kept: &TopicPartitions) -> OffsetDeleteResponseTopic {
    let kept = kept.get(topic.name.as_str());
    let partition = |index: i32| {
        let response = OffsetDeleteResponsePartition::default().with_partition_index(index);
        if let Err(error) = look_up(view, &topic, index) {
            response.with_error_code(error.code())
        } else if kept.is_some_and(|kept| kept.contains(&index)) {
            response.with_error_code(ResponseError::GroupSubscribedToTopic.code())
        } else {
            response
        }
    };
    let partitions = topic.partitions.iter().map(|it| partition(it.partition_index)).collect();
    OffsetDeleteResponseTopic::default().with_name(topic.name).with_partitions(partitions)
}
