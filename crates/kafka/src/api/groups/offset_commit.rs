//! OffsetCommit (key 8): a group remembers how far it has read.

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::acl::ResourceType;
use base::limits::{OFFSET_METADATA_BYTES_MAX, REQUEST_DEADLINE_DEFAULT};
use coordinator::{Commit, CommittedOffset, GroupsRequest, TopicCommit};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};

use super::{Failure, ask, member, text};
use crate::access::Denied;
use crate::call::Call;
use crate::client::Client;
use crate::topics::{TopicRef, View, partition_of};

/// Since when clients know "no such group" and "stale member epoch" of a commit.
const GROUP_NOT_FOUND_SINCE: i16 = 9;

/// When offsets are committed, and until when they are kept if the client says so.
#[derive(Clone, Copy)]
pub(crate) struct Times {
    pub(crate) committed: i64,
    pub(crate) expires: Option<i64>,
}

pub(crate) async fn answer(call: Arc<Call>, client: Client, request: OffsetCommitRequest) -> OffsetCommitResponse {
    let view = call.view(false);
    let authorized = call.caller.authorize(ResourceType::Group, &request.group_id);
    let committed = runtime::Clock.now().wall.0;
    let kept = Some(request.retention_time_ms).filter(|kept| *kept >= 0);
    let times = Times { committed, expires: kept.map(|kept| committed.saturating_add(kept)) };
    let (mut topics, mut responses) = (Vec::new(), Vec::new());
    for topic in request.topics {
        let (commit, response) = check(&view, topic, times, authorized);
        topics.extend(commit);
        responses.push(response);
    }
    // Do not keep this version of the metadata alive while waiting for the coordinator.
    drop(view);
    let response = OffsetCommitResponse::default();
    if topics.is_empty() {
        return response.with_topics(responses);
    }
    let instance = request.group_instance_id.as_ref();
    let member = member(&request.group_id, request.generation_id_or_member_epoch, &request.member_id, instance);
    // A reset looks like the commit of a consumer that assigns partitions itself, which repeats it every few seconds.
    let resets = member.generation < 0 && client.connection.first_commit_to(&member.group);
    let change = resets.then(|| call.caller.audit(vec![member.group.clone()]));
    let commit = GroupsRequest::Commit(Commit { member, topics });
    let failure = ask(&call, &request.group_id, REQUEST_DEADLINE_DEFAULT, commit).await.err();
    if let Some(change) = change {
        change.end(failure.as_ref().map(Failure::error));
    }
    if let Some(failure) = failure {
        let error = match failure.error() {
            ResponseError::GroupIdNotFound | ResponseError::StaleMemberEpoch
                if call.version < GROUP_NOT_FOUND_SINCE =>
            {
                ResponseError::IllegalGeneration
            }
            error => error,
        };
        let partitions = responses.iter_mut().flat_map(|topic| &mut topic.partitions);
        partitions.filter(|it| it.error_code == 0).for_each(|it| it.error_code = error.code());
    }
    response.with_topics(responses)
}

/// What of a topic can be committed, and the answer if it is.
pub(crate) fn check(
    view: &View,
    topic: OffsetCommitRequestTopic,
    times: Times,
    authorized: Result<(), Denied>,
) -> (Option<TopicCommit>, OffsetCommitResponseTopic) {
    let found =
        authorized.map_err(ResponseError::from).and_then(|()| view.topic(&TopicRef::Name(topic.name.0.clone())));
    let mut partitions = BTreeMap::new();
    let mut one = |it: OffsetCommitRequestPartition| {
        let response = OffsetCommitResponsePartition::default().with_partition_index(it.partition_index);
        let known = found.and_then(|found| partition_of(found, it.partition_index));
        match known.and_then(|_| offset(&it, times)) {
            Ok(offset) => {
                partitions.insert(it.partition_index, offset);
                response
            }
            Err(error) => response.with_error_code(error.code()),
        }
    };
    let responses = topic.partitions.into_iter().map(&mut one).collect();
    let topic_id = found.ok().map(|topic| topic.topic_id).filter(|_| !partitions.is_empty());
    let commit = topic_id.map(|topic_id| TopicCommit { topic: text(&topic.name), topic_id, partitions });
    (commit, OffsetCommitResponseTopic::default().with_name(topic.name).with_partitions(responses))
}

fn offset(partition: &OffsetCommitRequestPartition, times: Times) -> Result<CommittedOffset, ResponseError> {
    let metadata = partition.committed_metadata.as_ref().map(text).unwrap_or_default();
    if metadata.len() > OFFSET_METADATA_BYTES_MAX {
        return Err(ResponseError::OffsetMetadataTooLarge);
    }
    Ok(CommittedOffset {
        offset: partition.committed_offset,
        leader_epoch: partition.committed_leader_epoch,
        metadata,
        committed: times.committed,
        expires: times.expires,
    })
}
