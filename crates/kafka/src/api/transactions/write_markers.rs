//! WriteTxnMarkers (key 27; KIP-664): an operator aborts a producer's open transaction in single partitions.
//!
//! Kafka's coordinators send this request too; muster's do not. So commit markers are refused: only the coordinator can know
//! that a transaction is complete.

use std::sync::Arc;

use auth::acl::AclOperation;
use base::limits::REQUEST_DEADLINE_DEFAULT;
use coordinator::Marker;
use engine::{Request, Target};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::write_txn_markers_request::WritableTxnMarker;
use kafka_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use kafka_protocol::messages::{TopicName, WriteTxnMarkersRequest, WriteTxnMarkersResponse};

use crate::api::describe_producers::producers;
use crate::call::Call;
use crate::errors;
use crate::topics::partition_of;

pub(crate) async fn answer(call: Arc<Call>, request: WriteTxnMarkersRequest) -> WriteTxnMarkersResponse {
    let mut markers = Vec::new();
    for marker in &request.markers {
        let mut topics = Vec::new();
        for topic in &marker.topics {
            let mut result = WritableTxnMarkerTopicResult::default().with_name(topic.name.clone());
            for &index in &topic.partition_indexes {
                let error_code = abort(&call, marker, &topic.name, index).await.err().map_or(0, |error| error.code());
                let partition = WritableTxnMarkerPartitionResult::default().with_partition_index(index);
                result.partitions.push(partition.with_error_code(error_code));
            }
            topics.push(result);
        }
        markers.push(WritableTxnMarkerResult::default().with_producer_id(marker.producer_id).with_topics(topics));
    }
    WriteTxnMarkersResponse::default().with_markers(markers)
}

async fn abort(call: &Call, asked: &WritableTxnMarker, topic: &TopicName, index: i32) -> Result<(), ResponseError> {
    if !call.caller.may_on_cluster(AclOperation::ClusterAction) {
        call.caller.authorize_cluster()?;
    }
    if asked.transaction_result {
        return Err(ResponseError::InvalidRequest);
    }
    let metadata = call.broker.metadata();
    let group =
        partition_of(metadata.topics.get(topic.as_str()).ok_or(ResponseError::UnknownTopicOrPartition)?, index)?;
    if call.broker.reader(group).is_none_or(|reader| reader.read().leader_epoch().is_none()) {
        return Err(ResponseError::NotLeaderOrFollower);
    }
    let producers = producers(call, group).await?;
    let producer = producers.iter().find(|producer| producer.id == asked.producer_id.0);
    let producer = producer.ok_or(ResponseError::UnknownProducerId)?;
    if producer.epoch != asked.producer_epoch {
        return Err(ResponseError::InvalidProducerEpoch);
    }
    if producer.transaction_start_offset.is_none() {
        return Ok(()); // The request may be a retry.
    }
    let marker = Marker { producer_id: producer.id, epoch: producer.epoch, number: None, commit: false };
    let change = call.caller.audit(vec![topic.to_string()]);
    let ended = call.request(Target::Here, REQUEST_DEADLINE_DEFAULT, Request::EndTransaction { group, marker });
    let result = ended.await.map(drop).map_err(|error| errors::produce(error.code));
    change.end(result.err());
    result
}
