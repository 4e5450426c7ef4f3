//! DescribeTransactions (key 65; KIP-664): the last transaction of transactional ids, as their coordinator knows it.

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::acl::ResourceType;
use coordinator::{TransactionRecord, TransactionsReply, TransactionsRequest};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use kafka_protocol::messages::{DescribeTransactionsRequest, DescribeTransactionsResponse, ProducerId, TopicName};
use metadata::Metadata;

use super::ask;
use crate::api::distinct;
use crate::call::Call;

pub(crate) async fn answer(call: Arc<Call>, request: DescribeTransactionsRequest) -> DescribeTransactionsResponse {
    let refused = |error: ResponseError| TransactionState::default().with_error_code(error.code());
    let mut states = Vec::new();
    for id in distinct(request.transactional_ids) {
        let mut state = match ask(&call, &id, false, TransactionsRequest::Describe { id: id.to_string() }).await {
            Ok(TransactionsReply::Described(Some(record))) => describe(&call.broker.metadata(), &record),
            Ok(TransactionsReply::Described(None)) => refused(ResponseError::TransactionalIdNotFound),
            Ok(_) => refused(ResponseError::UnknownServerError),
            Err(error) => refused(error),
        };
        state.topics.retain(|it| call.caller.sees(ResourceType::Topic, &it.topic));
        states.push(state.with_transactional_id(id));
    }
    DescribeTransactionsResponse::default().with_transaction_states(states)
}

fn describe(metadata: &Metadata, record: &TransactionRecord) -> TransactionState {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    let partitions = record.partitions.iter().filter_map(|group| metadata.partitions.get(group));
    // Coordinators of consumer groups take part too, but belong to no topic.
    for partition in partitions.filter(|partition| partition.coordinates.is_none()) {
        topics.entry(&partition.topic).or_default().push(partition.partition.cast_signed());
    }
    let topics = topics.into_iter().map(|(name, partitions)| {
        TopicData::default().with_topic(TopicName(name.to_owned().into())).with_partitions(partitions)
    });
    TransactionState::default()
        .with_transaction_state(record.state().as_str().into())
        .with_transaction_timeout_ms(record.timeout_ms)
        .with_transaction_start_time_ms(record.started)
        .with_producer_id(ProducerId(record.producer.id))
        .with_producer_epoch(record.producer.epoch)
        .with_topics(topics.collect())
}
