//! AddPartitionsToTxn (key 24): a transaction is about to write to these partitions. From version 4 on it comes from brokers, and
//! for several transactions.

use std::sync::Arc;

use auth::acl::ResourceType;
use base::GroupId;
use coordinator::{InPartitions, TransactionsReply, TransactionsRequest};
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};

use super::{ask, producer};
use crate::call::Call;
use crate::dispatch::{Context, Outcome};
use crate::topics::{TopicRef, View};

/// Since when several transactions come at once.
const SEVERAL_SINCE: i16 = 4;

pub(crate) fn start(
    call: &Arc<Call>,
    context: Context,
    request: AddPartitionsToTxnRequest,
) -> BoxFuture<'static, Outcome> {
    let view = call.view(false);
    if context.version < SEVERAL_SINCE {
        let transaction = AddPartitionsToTxnTransaction::default()
            .with_transactional_id(request.v3_and_below_transactional_id)
            .with_producer_id(request.v3_and_below_producer_id)
            .with_producer_epoch(request.v3_and_below_producer_epoch)
            .with_topics(request.v3_and_below_topics);
        let results = add(call, &view, transaction);
        return async move {
            let response = AddPartitionsToTxnResponse::default();
            context.answer(response.with_results_by_topic_v3_and_below(results.await.topic_results))
        }
        .boxed();
    }
    if let Err(denied) = call.caller.authorize_cluster() {
        let response = AddPartitionsToTxnResponse::default().with_error_code(denied.code());
        return std::future::ready(context.answer(response)).boxed();
    }
    let results: Vec<_> = request.transactions.into_iter().map(|one| add(call, &view, one)).collect();
    async move {
        let results = join_all(results).await;
        context.answer(AddPartitionsToTxnResponse::default().with_results_by_transaction(results))
    }
    .boxed()
}

/// All partitions of a transaction, or none.
fn add(
    call: &Call,
    view: &View,
    transaction: AddPartitionsToTxnTransaction,
) -> BoxFuture<'static, AddPartitionsToTxnResult> {
    let (name, topics) = (transaction.transactional_id, transaction.topics);
    let (partitions, unknown) = groups(view, &topics);
    let authorized = call.caller.authorize(ResourceType::TransactionalId, &name).map_err(ResponseError::from);
    if unknown {
        let results = results(&topics, |topic, partition| {
            let reference = TopicRef::Name(topic.name.0.clone());
            let found = authorized.and_then(|()| view.partition(&reference, partition));
            // The others are not added either.
            found.err().unwrap_or(ResponseError::OperationNotAttempted).code()
        });
        let result = AddPartitionsToTxnResult::default().with_transactional_id(name).with_topic_results(results);
        return std::future::ready(result).boxed();
    }
    let id = name.to_string();
    let producer = producer(transaction.producer_id, transaction.producer_epoch);
    let asked = InPartitions { id: id.clone(), producer, partitions };
    let request = match transaction.verify_only {
        true => TransactionsRequest::Verify(asked),
        false => TransactionsRequest::Add(asked),
    };
    let answer = ask(call, &id, false, request);
    async move {
        let error = match answer.await {
            Ok(TransactionsReply::Belongs { .. }) => 0,
            Ok(_) => ResponseError::UnknownServerError.code(),
            Err(error) => error.code(),
        };
        let results = results(&topics, |_, _| error);
        AddPartitionsToTxnResult::default().with_transactional_id(name).with_topic_results(results)
    }
    .boxed()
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
