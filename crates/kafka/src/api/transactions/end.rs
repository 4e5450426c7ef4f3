//! EndTxn (key 26): commits or aborts a transaction.

use std::sync::Arc;

use coordinator::{End, TransactionsReply, TransactionsRequest};
use kafka_protocol::messages::{EndTxnRequest, EndTxnResponse, ProducerId};

use super::{ask, producer};
use crate::call::Call;

/// Since when the producer goes on under the next epoch (KIP-890's second protocol).
const RAISES_EPOCH_SINCE: i16 = 5;

pub(crate) async fn answer(call: Arc<Call>, request: EndTxnRequest) -> EndTxnResponse {
    let raises_epoch = call.version >= RAISES_EPOCH_SINCE;
    let id = request.transactional_id.to_string();
    let producer = producer(request.producer_id, request.producer_epoch);
    let end = End { id: id.clone(), producer, commit: request.committed, raises_epoch };
    let response = EndTxnResponse::default();
    match ask(&call, &id, false, TransactionsRequest::End(end)).await {
        Ok(TransactionsReply::Producer(next)) if raises_epoch => {
            response.with_producer_id(ProducerId(next.id)).with_producer_epoch(next.epoch)
        }
        Ok(_) => response,
        Err(error) => response.with_error_code(error.code()),
    }
}
