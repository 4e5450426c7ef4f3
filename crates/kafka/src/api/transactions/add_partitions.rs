//! AddPartitionsToTxn (key 24): a transaction is about to write to these partitions. From version 4 on it comes from brokers, and
//! for several transactions.

use std::sync::Arc;

use auth::acl::ResourceType;
use base::GroupId;
use coordinator::{InPartitions, TransactionsReply, TransactionsRequest};
use futures::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};

use super::{ask, producer};
use crate::call::Call;
use crate::topics::{TopicRef, View};

/// Since when several transactions come at once.
const SEVERAL_SINCE: i16 = 4;

pub(crate) async fn answer(call: Arc<Call>, request: AddPartitionsToTxnRequest) -> AddPartitionsToTxnResponse {
    let response = AddPartitionsToTxnResponse::default();
    if call.version < SEVERAL_SINCE {
        let transaction = AddPartitionsToTxnTransaction::default()
            .with_transactional_id(request.v3_and_below_transactional_id)
            .with_producer_id(request.v3_and_below_producer_id)
            .with_producer_epoch(request.v3_and_below_producer_epoch)
            .with_topics(request.v3_and_below_topics);
        let results = add(&call, transaction).await.topic_results;
        return response.with_results_by_topic_v3_and_below(results);
    }
    if let Err(denied) = call.caller.authorize_cluster() {
        return response.with_error_code(denied.code());
    }
    let results = join_all(request.transactions.into_iter().map(|one| add(&call, one)));
    response.with_results_by_transaction(results.await)
}

/// All partitions of a transaction, or none.
async fn add(call: &Call, transaction: AddPartitionsToTxnTransaction) -> AddPartitionsToTxnResult {
    let (name, topics) = (transaction.transactional_id, transaction.topics);
    let view = call.view(false);
    let (partitions, unknown) = groups(&view, &topics);
    let authorized = call.caller.authorize(ResourceType::TransactionalId, &name).map_err(ResponseError::from);
    if unknown {
        let results = results(&topics, |topic, partition| {
            let reference = TopicRef::Name(topic.name.0.clone());
            let found = authorized.and_then(|()| view.partition(&reference, partition));
            // The others are not added either.
            found.err().unwrap_or(ResponseError::OperationNotAttempted).code()
        });
        return AddPartitionsToTxnResult::default().with_transactional_id(name).with_topic_results(results);
    }
    // Do not keep this version of the metadata alive while waiting for the coordinator.
    drop(view);
    let id = name.to_string();
    let producer = producer(transaction.producer_id, transaction.producer_epoch);
    let asked = InPartitions { id: id.clone(), producer, partitions };
    let request =
        if transaction.verify_only { TransactionsRequest::Verify(asked) } else { TransactionsRequest::Add(asked) };
    let error = match ask(call, &id, false, request).await {
        Ok(TransactionsReply::Belongs { .. }) => 0,
        Ok(_) => ResponseError::UnknownServerError.code(),
        Err(error) => error.code(),
    };
    let results = results(&topics, |_, _| error);
    AddPartitionsToTxnResult::default().with_transactional_id(name).with_topic_results(results)
}

/// The groups of all partitions that exist and may be written, and whether there are others.
fn groups(view: &View, topics: &[AddPartitionsToTxnTopic]) -> (Vec<GroupId>, bool) {
    let (mut found, mut unknown) = (Vec::new(), false);
    for topic in topics {
        let reference = TopicRef::Name(topic.name.0.clone());
        for partition in &topic.partitions {
            match view.partition(&reference, *partition) {
                Ok(group) => found.push(group),
                Err(_) => unknown = true,
            }
        }
    }
    (found, unknown)
}

fn results(
    topics: &[AddPartitionsToTxnTopic],
    error: impl Fn(&AddPartitionsToTxnTopic, i32) -> i16,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let one = |topic: &AddPartitionsToTxnTopic| {
        let partition = |partition: &i32| {
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(*partition)
                .with_partition_error_code(error(topic, *partition))
        };
        let partitions = topic.partitions.iter().map(partition).collect();
        AddPartitionsToTxnTopicResult::default().with_name(topic.name.clone()).with_results_by_partition(partitions)
    };
    topics.iter().map(one).collect()
}
