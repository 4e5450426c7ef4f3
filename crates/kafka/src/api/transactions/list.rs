//! ListTransactions (key 66; KIP-664): the transactional ids that this node coordinates. Tools ask every node.

use std::collections::BTreeSet;
use std::sync::Arc;

use auth::acl::ResourceType;
use coordinator::{ListedTransaction, Pattern, TransactionsReply, TransactionsRequest};
use engine::Target;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_transactions_response::TransactionState;
use kafka_protocol::messages::{ListTransactionsRequest, ListTransactionsResponse, ProducerId, TransactionalId};
use kafka_protocol::protocol::StrBytes;
use metadata::CoordinatorKind;

use super::ask_at;
use crate::call::Call;

/// The states that Kafka knows. No transaction is ever in the last two here.
const STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "Dead",
    "PrepareEpochFence",
];

pub(crate) async fn answer(call: Arc<Call>, request: ListTransactionsRequest) -> ListTransactionsResponse {
    let unknown = request.state_filters.iter().filter(|state| !STATES.contains(&state.as_str()));
    let response = ListTransactionsResponse::default().with_unknown_state_filters(unknown.cloned().collect());
    match list(&call, &request).await {
        Ok(listed) => response.with_transaction_states(listed),
        Err(error) => response.with_error_code(error.code()),
    }
}

async fn list(call: &Call, request: &ListTransactionsRequest) -> Result<Vec<TransactionState>, ResponseError> {
    let is_wanted = filter(request)?;
    let metadata = call.broker.metadata();
    let mut all = Vec::new();
    for &coordinator in metadata.coordinators.get(&CoordinatorKind::Transactions).into_iter().flatten() {
        let has_leader = || call.broker.leader(coordinator).is_some_and(|(node, _)| call.broker.is_up(node));
        match ask_at(call, coordinator, Target::Here, TransactionsRequest::List).await {
            Ok(TransactionsReply::Listed(listed)) => all.extend(listed.into_iter().filter(&is_wanted).map(describe)),
            Ok(_) => return Err(ResponseError::UnknownServerError),
            Err(ResponseError::NotCoordinator) if has_leader() => {}
            // No node would list these, and tools take a transaction that is not listed for a hanging one.
            Err(ResponseError::NotCoordinator) => return Err(ResponseError::CoordinatorLoadInProgress),
            Err(error) => return Err(error),
        }
    }
    all.retain(|it| call.caller.sees(ResourceType::TransactionalId, &it.transactional_id));
    Ok(all)
}

fn filter(request: &ListTransactionsRequest) -> Result<impl Fn(&ListedTransaction) -> bool, ResponseError> {
    let pattern = request.transactional_id_pattern.as_deref().filter(|pattern| !pattern.is_empty());
    let pattern = pattern.map(|it| Pattern::new(it).ok_or(ResponseError::InvalidRegularExpression)).transpose()?;
    let states: BTreeSet<&str> = request.state_filters.iter().map(StrBytes::as_str).collect();
    let producers: BTreeSet<i64> = request.producer_id_filters.iter().map(|id| id.0).collect();
    let now = runtime::Clock.now().wall.0;
    Ok(move |it: &ListedTransaction| {
        (states.is_empty() || states.contains(it.state.as_str()))
            && (producers.is_empty() || producers.contains(&it.producer_id))
            && (request.duration_filter < 0 || now.saturating_sub(it.started) > request.duration_filter)
            && pattern.as_ref().is_none_or(|pattern| pattern.matches(&it.id))
    })
}

fn describe(transaction: ListedTransaction) -> TransactionState {
    TransactionState::default()
        .with_transactional_id(TransactionalId(transaction.id.into()))
        .with_producer_id(ProducerId(transaction.producer_id))
        .with_transaction_state(transaction.state.as_str().into())
}
