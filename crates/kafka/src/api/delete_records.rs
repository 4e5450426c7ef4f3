//! DeleteRecords (key 21): moves the start of partitions. As in Kafka, an offset of -1 means all records.

use std::sync::Arc;

use base::{ErrorCode, Millis};
use engine::{Reply, Request, Target};
use futures::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::DeleteRecordsRequest;
use kafka_protocol::messages::delete_records_request::DeleteRecordsPartition;
use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsResponse, DeleteRecordsTopicResult,
};

use crate::api::create_topics::deadline;
use crate::call::Call;
use crate::errors;
use crate::topics::TopicRef;

pub(crate) async fn answer(call: Arc<Call>, request: DeleteRecordsRequest) -> DeleteRecordsResponse {
    let deadline = deadline(request.timeout_ms);
    let topics = request.topics.iter().map(|topic| async {
        let wanted = TopicRef::Name(topic.name.0.clone());
        let partitions = topic.partitions.iter().map(|partition| async {
            let response = DeleteRecordsPartitionResult::default().with_partition_index(partition.partition_index);
            match start_at(&call, &wanted, partition, deadline).await {
                Ok(low_watermark) => response.with_low_watermark(low_watermark),
                Err(error) => response.with_low_watermark(-1).with_error_code(error.code()),
            }
        });
        DeleteRecordsTopicResult::default().with_partitions(join_all(partitions).await).with_name(topic.name.clone())
    });
    DeleteRecordsResponse::default().with_topics(join_all(topics).await)
}

async fn start_at(
    call: &Call,
    topic: &TopicRef,
    partition: &DeleteRecordsPartition,
    deadline: Millis,
) -> Result<i64, ResponseError> {
    let view = call.view(true);
    let group = view.partition(topic, partition.partition_index)?;
    // What muster writes there is deleted by its own settings only.
    let name = view.topic(topic)?.name.clone();
    view.metadata
        .check_writable(&name)
        .and(view.metadata.check_unlinked(&name))
        .map_err(|_| ResponseError::PolicyViolation)?;
    if !stream::topic::allows_deletion(&view.metadata.topic_config(view.topic(topic)?)) {
        return Err(ResponseError::PolicyViolation);
    }
    drop(view);
    let request = Request::DeleteRecords { group, offset: partition.offset };
    let change = call.caller.audit(vec![name]);
    let result = match call.request(Target::Leader(group), deadline, request).await {
        Ok(Reply::RecordsDeleted { log_start_offset }) => Ok(log_start_offset),
        Ok(_) => Err(errors::read(ErrorCode::Internal)),
        Err(error) if error.code == ErrorCode::OffsetOutOfRange => Err(ResponseError::OffsetOutOfRange),
        Err(error) => Err(errors::read(error.code)),
    };
    change.end(result.err());
    result
}
