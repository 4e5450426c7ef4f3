//! Producers get their ids and epochs (KIP-98, KIP-360).

use base::Millis;

use super::{Busy, Handled, TransactionCoordinator, TransactionsView};
use crate::limits::{COORDINATOR_BYTES_MAX, TRANSACTIONAL_ID_BYTES_MAX};
use crate::{
    Init, Phase, Producer, Ticket, TransactionError, TransactionRecord, TransactionsCommand, TransactionsReply,
};

impl TransactionCoordinator {
    pub(super) fn init(&mut self, view: &TransactionsView<'_>, ticket: Ticket, init: Init) -> Handled {
        let Init { id, timeout_ms, producer: named } = init;
        if id.is_empty() || id.len() > TRANSACTIONAL_ID_BYTES_MAX {
            return Err(TransactionError::InvalidTransactionalId);
        }
        if !u64::try_from(timeout_ms).is_ok_and(|ms| (1..=view.settings.transaction_timeout_max.0).contains(&ms)) {
            return Err(TransactionError::InvalidTransactionTimeout);
        }
        let record = view.transactions.get(&id);
        let is_retired = record.is_some_and(|record| record.is_retired(&view.settings));
        if let (Some(record), Some(named)) = (record, named) {
            let repeated = record.previous == Some(named);
            // Kafka lets everybody with the right producer id abort an open transaction, those with an old epoch included.
            if named != record.producer && !repeated {
                return Err(TransactionError::ProducerFenced);
            }
            let is_settled = self.busy(&id).is_none() && !matches!(record.phase, Phase::Ending { .. });
            if repeated && is_settled && record.producer.can_be_given() && !is_retired {
                return Ok(Some(TransactionsReply::Producer(record.producer)));
            }
        }
        if self.busy(&id).is_some() {
            return Err(TransactionError::ConcurrentTransactions);
        }
        match record.map(|record| (record, record.phase)) {
            Some((_, Phase::Ending { .. })) => return Err(TransactionError::ConcurrentTransactions),
            Some((record, Phase::Ongoing)) => {
                // Under the next epoch, which nobody has, so that the present instance can write no more. Whoever asks gets it, or
                // a later one, once the transaction is over.
                let answer = TransactionsReply::Refused(TransactionError::ConcurrentTransactions);
                self.abort(view, &id, record, named, vec![(ticket, answer)]);
                return Ok(None);
            }
            Some((_, Phase::Empty | Phase::Ended { .. })) | None => {}
        }
        let producer = match record {
            Some(record) if !record.producer.is_exhausted() && !is_retired => record.producer.raised(),
            None if view.transactions.size() > COORDINATOR_BYTES_MAX => return Err(TransactionError::Busy),
            _ => new_producer(view)?,
        };
        let (number, started) = record.map_or((0, -1), |record| (record.number, record.started));
        let new = TransactionRecord {
            producer,
            previous: named,
            timeout_ms,
            number,
            phase: Phase::Empty,
            partitions: Default::default(),
            started,
            changed: view.now.wall.0,
            setbacks: Some(view.settings.setbacks).filter(|count| *count > 0),
        };
        let waiting = vec![(ticket, TransactionsReply::Producer(producer))];
        self.propose(Busy::Changing, TransactionsCommand::Put { id, record: new }, waiting);
        Ok(None)
    }
}

/// Takes the new producer id, if there is one.
pub(super) fn new_producer(view: &TransactionsView<'_>) -> Result<Producer, TransactionError> {
    view.producer_id.take().map(|id| Producer { id, epoch: 0 }).ok_or(TransactionError::Busy)
}

/// How long a transaction may be open.
pub(super) fn timeout(record: &TransactionRecord) -> Millis {
    Millis(record.timeout_ms.unsigned_abs().into())
}
