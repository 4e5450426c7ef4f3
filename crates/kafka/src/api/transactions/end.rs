//! EndTxn (key 26): commits or aborts a transaction.

use coordinator::{End, TransactionsReply, TransactionsRequest};
use futures::FutureExt;
use futures::future::BoxFuture;
use kafka_protocol::messages::{EndTxnRequest, EndTxnResponse, ProducerId};

use super::{ask, producer};
use crate::call::Call;
use crate::dispatch::{Context, Outcome};

/// Since when the producer goes on under the next epoch (KIP-890's second protocol).
const RAISES_EPOCH_SINCE: i16 = 5;

pub(crate) fn start(call: &Call, context: Context, request: EndTxnRequest) -> BoxFuture<'static, Outcome> {
    let raises_epoch = context.version >= RAISES_EPOCH_SINCE;
    let id = request.transactional_id.to_string();
    let producer = producer(request.producer_id, request.producer_epoch);
    let end = End { id: id.clone(), producer, commit: request.committed, raises_epoch };
    let answer = ask(call, &id, false, TransactionsRequest::End(end));
    async move {
        let response = EndTxnResponse::default();
        context.answer(match answer.await {
            Ok(TransactionsReply::Producer(next)) if raises_epoch => {
                response.with_producer_id(ProducerId(next.id)).with_producer_epoch(next.epoch)
            }
            Ok(_) => response,
            Err(error) => response.with_error_code(error.code()),
        })
    }
    .boxed()
}
