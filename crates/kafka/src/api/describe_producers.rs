//! DescribeProducers (key 61; KIP-664): the producers that this node's replicas remember, with their open transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::GroupId;
use base::limits::REQUEST_DEADLINE_DEFAULT;
use engine::{Reply, Request, Target};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_producers_response::{PartitionResponse, ProducerState, TopicResponse};
use kafka_protocol::messages::{DescribeProducersRequest, DescribeProducersResponse, ProducerId, TopicName};
use stream::ActiveProducer;

use crate::call::Call;
use crate::errors;
use crate::topics::TopicRef;

pub(crate) async fn answer(call: Arc<Call>, request: DescribeProducersRequest) -> DescribeProducersResponse {
    // Each partition once: otherwise a short request could ask for a response of any size.
    let mut wanted: BTreeMap<TopicName, BTreeSet<i32>> = BTreeMap::new();
    for topic in request.topics {
        wanted.entry(topic.name).or_default().extend(topic.partition_indexes);
    }
    let view = call.view(false);
    let mut topics = Vec::new();
    for (name, indexes) in wanted {
        let (topic, mut partitions) = (TopicRef::Name(name.0.clone()), Vec::new());
        for index in indexes {
            let response = PartitionResponse::default().with_partition_index(index);
            let found = async { producers(&call, view.partition(&topic, index)?).await };
            partitions.push(match found.await {
                Ok(producers) => response.with_active_producers(producers.iter().map(describe).collect()),
                Err(error) => response.with_error_code(error.code()),
            });
        }
        topics.push(TopicResponse::default().with_name(name).with_partitions(partitions));
    }
    DescribeProducersResponse::default().with_topics(topics)
}

pub(super) async fn producers(call: &Call, group: GroupId) -> Result<Vec<ActiveProducer>, ResponseError> {
    match call.request(Target::Here, REQUEST_DEADLINE_DEFAULT, Request::Producers { group }).await {
        Ok(Reply::Producers(producers)) => Ok(producers),
        Ok(_) => Err(ResponseError::UnknownServerError),
        Err(error) => Err(errors::read(error.code)),
    }
}

fn describe(producer: &ActiveProducer) -> ProducerState {
    ProducerState::default()
        .with_producer_id(ProducerId(producer.id))
        .with_producer_epoch(producer.epoch.into())
        .with_last_sequence(producer.last_sequence)
        .with_last_timestamp(producer.last_timestamp)
        // Markers name transactions by number here, so coordinators need no epochs.
        .with_coordinator_epoch(-1)
        .with_current_txn_start_offset(producer.transaction_start_offset.unwrap_or(-1))
}
