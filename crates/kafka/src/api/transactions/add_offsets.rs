//! AddOffsetsToTxn (key 25): a transaction is about to commit a group's offsets.

use std::sync::Arc;

use coordinator::{InPartitions, TransactionsRequest};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use metadata::CoordinatorKind;

use super::{ask, authorize_offsets, producer};
use crate::call::Call;

pub(crate) async fn answer(call: Arc<Call>, request: AddOffsetsToTxnRequest) -> AddOffsetsToTxnResponse {
    let response = AddOffsetsToTxnResponse::default();
    if let Err(denied) = authorize_offsets(&call.caller, &request.transactional_id, &request.group_id) {
        return response.with_error_code(denied.code());
    }
    let partition = call.broker.metadata().coordinator(CoordinatorKind::ConsumerGroups, &request.group_id);
    let Some(partition) = partition else {
        return response.with_error_code(ResponseError::CoordinatorNotAvailable.code());
    };
    let id = request.transactional_id.to_string();
    let producer = producer(request.producer_id, request.producer_epoch);
    let add = InPartitions { id: id.clone(), producer, partitions: vec![partition] };
    let answer = ask(&call, &id, false, TransactionsRequest::Add(add)).await;
    response.with_error_code(answer.err().map_or(0, |error| error.code()))
}
