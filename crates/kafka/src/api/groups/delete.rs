//! DeleteGroups (key 42), for groups without members, and OffsetDelete (key 47), for topics that nobody in the group reads.

use std::collections::BTreeMap;

use base::limits::REQUEST_DEADLINE_DEFAULT;
use coordinator::{GroupsReply, GroupsRequest};
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::offset_delete_request::OffsetDeleteRequestTopic;
use kafka_protocol::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use kafka_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse, OffsetDeleteRequest, OffsetDeleteResponse};

use super::{ask, text, unexpected};
use crate::call::Call;
use crate::dispatch::{Context, Outcome};
use crate::topics::{TopicRef, View};

pub(crate) fn groups(call: &Call, context: Context, request: DeleteGroupsRequest) -> BoxFuture<'static, Outcome> {
    let results = request.groups_names.into_iter().map(|group_id| {
        let delete = GroupsRequest::Delete { group: text(&group_id) };
        let answer = ask(call, &group_id, REQUEST_DEADLINE_DEFAULT, delete);
        async move {
            let error_code = answer.await.err().map_or(0, |failure| failure.error().code());
            DeletableGroupResult::default().with_group_id(group_id).with_error_code(error_code)
        }
    });
    let results = join_all(results.collect::<Vec<_>>());
    async move { context.answer(DeleteGroupsResponse::default().with_results(results.await)) }.boxed()
}

pub(crate) fn offsets(call: &Call, context: Context, request: OffsetDeleteRequest) -> BoxFuture<'static, Outcome> {
    let view = call.view(false);
    let mut topics: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for topic in &request.topics {
        let known =
            topic.partitions.iter().map(|it| it.partition_index).filter(|it| look_up(&view, topic, *it).is_ok());
        topics.entry(text(&topic.name)).or_default().extend(known);
    }
    let delete = GroupsRequest::DeleteOffsets { group: text(&request.group_id), topics };
    let answer = ask(call, &request.group_id, REQUEST_DEADLINE_DEFAULT, delete);
    async move {
        let response = OffsetDeleteResponse::default();
        let failure = match answer.await {
            Ok(GroupsReply::OffsetsDeleted(kept)) => {
                let topics = request.topics.into_iter().map(|topic| describe(&view, topic, &kept));
                return context.answer(response.with_topics(topics.collect()));
            }
            Ok(other) => unexpected(other),
            Err(failure) => failure,
        };
        context.answer(response.with_error_code(failure.error().code()))
    }
    .boxed()
}

fn look_up(view: &View, topic: &OffsetDeleteRequestTopic, partition: i32) -> Result<(), ResponseError> {
    view.partition(&TopicRef::Name(topic.name.0.clone()), partition).map(drop)
}

/// What became of a topic's offsets, if those of `kept` are left.
fn describe(
    view: &View,
    topic: OffsetDeleteRequestTopic,
    kept: &BTreeMap<String, Vec<i32>>,
) -> OffsetDeleteResponseTopic {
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
