//! InitProducerId (key 22): an id for an idempotent producer (KIP-98), which Java's and Python's producers are by default.
//!
//! Each request gets a new id with epoch 0. With a transactional id it goes to that one's coordinator, which knows the producer:
//! only then the timeout, and the id and epoch that a client may send along (KIP-360), mean something.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use coordinator::{Init, Producer, TransactionsReply, TransactionsRequest};
use engine::{ProducerIdFrom, producer_id};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId};
use tracing::error;

use crate::api::transactions;
use crate::call::Call;
use crate::limits::PRODUCER_ID_WAIT;

pub(crate) async fn answer(call: Arc<Call>, request: InitProducerIdRequest) -> InitProducerIdResponse {
    let given = match &request.transactional_id {
        Some(id) => of_transactional(&call, id, &request).await,
        None => new_id(&call, &request).await.map(|id| Producer { id, epoch: 0 }),
    };
    let producer = given.unwrap_or(Producer { id: -1, epoch: -1 });
    InitProducerIdResponse::default()
        .with_error_code(given.err().map_or(0, |error| error.code()))
        .with_producer_id(ProducerId(producer.id))
        .with_producer_epoch(producer.epoch)
}

async fn of_transactional(call: &Call, id: &str, request: &InitProducerIdRequest) -> Result<Producer, ResponseError> {
    let known = Producer { id: request.producer_id.0, epoch: request.producer_epoch };
    let producer = Some(known).filter(|known| known.id >= 0);
    let init = Init { id: id.to_owned(), timeout_ms: request.transaction_timeout_ms, producer };
    match transactions::ask(call, id, false, TransactionsRequest::Init(init)).await? {
        TransactionsReply::Producer(producer) => Ok(producer),
        _ => Err(ResponseError::UnknownServerError),
    }
}

async fn new_id(call: &Call, request: &InitProducerIdRequest) -> Result<i64, ResponseError> {
    if !call.caller.rights.writes_somewhere() {
        call.caller.authorize_cluster()?;
    }
    if (request.producer_id.0 == -1) != (request.producer_epoch == -1) {
        return Err(ResponseError::InvalidRequest);
    }
    // A node that has just started has no session yet; all clients ask again after this error.
    call.wait_until(PRODUCER_ID_WAIT, |_| call.broker.session().is_some()).await;
    let session = call.broker.session().ok_or(ResponseError::CoordinatorLoadInProgress)?;
    let given = call.producer_ids_given.fetch_add(1, Ordering::Relaxed);
    producer_id(call.broker.metadata().cluster, session, ProducerIdFrom::Listener, given).ok_or_else(|| {
        error!(%session, "this process has given out all its producer ids: restart the node");
        ResponseError::UnknownServerError
    })
}
