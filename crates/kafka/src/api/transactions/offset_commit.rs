//! TxnOffsetCommit (key 28): offsets that count once the transaction is committed.

use std::sync::Arc;

use coordinator::{
    Commit, GroupsRequest, InPartitions, InTransaction, TopicCommit, TransactionsReply, TransactionsRequest,
};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use metadata::CoordinatorKind;

use super::{ask, authorize_offsets, producer};
use crate::api::groups::offset_commit::{Times, check};
use crate::api::groups::{ask as ask_group, member};
use crate::call::Call;

/// Since when the group joins the transaction by itself (KIP-890's second protocol).
const JOINS_SINCE: i16 = 5;

pub(crate) async fn answer(call: Arc<Call>, request: TxnOffsetCommitRequest) -> TxnOffsetCommitResponse {
    let view = call.view(false);
    let authorized = authorize_offsets(&call.caller, &request.transactional_id, &request.group_id);
    let times = Times { committed: runtime::Clock.now().wall.0, expires: None };
    let (mut topics, mut responses) = (Vec::new(), Vec::new());
    for topic in &request.topics {
        let partition = |it: &kafka_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestPartition| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(it.partition_index)
                .with_committed_offset(it.committed_offset)
                .with_committed_leader_epoch(it.committed_leader_epoch)
                .with_committed_metadata(it.committed_metadata.clone())
        };
        let partitions = topic.partitions.iter().map(partition).collect();
        let plain = OffsetCommitRequestTopic::default().with_name(topic.name.clone()).with_partitions(partitions);
        let (commit, checked) = check(&view, plain, times, authorized);
        topics.extend(commit);
        let partition = |it: kafka_protocol::messages::offset_commit_response::OffsetCommitResponsePartition| {
            TxnOffsetCommitResponsePartition::default()
                .with_partition_index(it.partition_index)
                .with_error_code(it.error_code)
        };
        let partitions = checked.partitions.into_iter().map(partition).collect();
        responses
            .push(TxnOffsetCommitResponseTopic::default().with_name(topic.name.clone()).with_partitions(partitions));
    }
    // Do not keep this version of the metadata alive while waiting for the coordinator.
    drop(view);
    if !topics.is_empty()
        && let Err(error) = commit(&call, &request, topics).await.map_err(known_to_producers)
    {
        let partitions = responses.iter_mut().flat_map(|topic| &mut topic.partitions);
        partitions.filter(|it| it.error_code == 0).for_each(|it| it.error_code = error.code());
    }
    TxnOffsetCommitResponse::default().with_topics(responses)
}

/// Producers take any error that they do not expect of this request as fatal.
fn known_to_producers(error: ResponseError) -> ResponseError {
    match error {
        ResponseError::StaleMemberEpoch | ResponseError::GroupIdNotFound => ResponseError::IllegalGeneration,
        ResponseError::ConcurrentTransactions => ResponseError::CoordinatorLoadInProgress,
        error => error,
    }
}

async fn commit(call: &Call, request: &TxnOffsetCommitRequest, topics: Vec<TopicCommit>) -> Result<(), ResponseError> {
    let group = call.broker.metadata().coordinator(CoordinatorKind::ConsumerGroups, &request.group_id);
    let group = group.ok_or(ResponseError::NotCoordinator)?;
    let id = request.transactional_id.to_string();
    let producer = producer(request.producer_id, request.producer_epoch);
    let asked = InPartitions { id: id.clone(), producer, partitions: vec![group] };
    let question =
        if call.version >= JOINS_SINCE { TransactionsRequest::Add(asked) } else { TransactionsRequest::Verify(asked) };
    let TransactionsReply::Belongs { number } = ask(call, &id, true, question).await? else {
        return Err(ResponseError::UnknownServerError);
    };
    let (id, instance) = (&request.member_id, request.group_instance_id.as_ref());
    let member = member(&request.group_id, request.generation_id_or_member_epoch, id, instance);
    let transaction = InTransaction { producer_id: producer.id, number };
    let commit = GroupsRequest::CommitInTransaction(Commit { member, topics }, transaction);
    let deadline = base::limits::REQUEST_DEADLINE_DEFAULT;
    ask_group(call, &request.group_id, deadline, commit).await.map(drop).map_err(|failure| failure.error())
}
