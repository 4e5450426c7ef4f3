//! AddOffsetsToTxn (key 25): a transaction is about to commit a group's offsets.

use coordinator::{InPartitions, TransactionsRequest};
use futures::FutureExt;
use futures::future::BoxFuture;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use metadata::CoordinatorKind;

use super::{ask, authorize_offsets, producer};
use crate::call::Call;
use crate::dispatch::{Context, Outcome};

pub(crate) fn start(call: &Call, context: Context, request: AddOffsetsToTxnRequest) -> BoxFuture<'static, Outcome> {
    let response = AddOffsetsToTxnResponse::default();
    if let Err(denied) = authorize_offsets(&call.caller, &request.transactional_id, &request.group_id) {
        return std::future::ready(context.answer(response.with_error_code(denied.code()))).boxed();
    }
    let metadata = call.broker.metadata();
    let Some(partition) = metadata.coordinator(CoordinatorKind::ConsumerGroups, &request.group_id) else {
        let error = ResponseError::CoordinatorNotAvailable.code();
        return std::future::ready(context.answer(response.with_error_code(error))).boxed();
    };
    let id = request.transactional_id.to_string();
    let producer = producer(request.producer_id, request.producer_epoch);
    let add = InPartitions { id: id.clone(), producer, partitions: vec![partition] };
    let answer = ask(call, &id, false, TransactionsRequest::Add(add));
    async move {
        let error = answer.await.err().map_or(0, |error| error.code());
        context.answer(response.with_error_code(error))
    }
    .boxed()
}
