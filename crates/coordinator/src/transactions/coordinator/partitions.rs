//! Which partitions belong to a transaction.

use std::collections::BTreeSet;

use super::{Busy, Handled, TransactionCoordinator, TransactionsView};
use crate::limits::TRANSACTION_PARTITIONS_MAX;
use crate::{
    InPartitions, Phase, Producer, Ticket, TransactionError, TransactionRecord, TransactionsCommand, TransactionsReply,
};

impl TransactionCoordinator {
    pub(super) fn add(&mut self, view: &TransactionsView<'_>, ticket: Ticket, add: InPartitions) -> Handled {
        let record = find(view, &add)?;
        if self.busy(&add.id) == Some(Busy::Changing) {
            return Err(TransactionError::ConcurrentTransactions);
        }
        if includes(record, &add) {
            return Ok(Some(TransactionsReply::Belongs { number: record.number }));
        }
        match self.live.get_mut(&add.id) {
            Some(live) if live.busy.is_some() => live.adding.push((ticket, add)),
            _ => self.add_all(view, &add.id.clone(), vec![(ticket, add)]),
        }
        Ok(None)
    }

    /// Writes all of them at once. Since they came, another change may have been written.
    pub(super) fn add_all(&mut self, view: &TransactionsView<'_>, id: &str, adding: Vec<(Ticket, InPartitions)>) {
        let mut partitions = BTreeSet::new();
        let mut waiting = Vec::new();
        let mut number = 0;
        // The transaction may have timed out just now: no marker would go to what is added behind that decision.
        let is_changing = self.busy(id) == Some(Busy::Changing);
        for (ticket, add) in adding {
            let record = match find(view, &add) {
                Ok(_) if is_changing => {
                    self.refuse(ticket, TransactionError::ConcurrentTransactions);
                    continue;
                }
                Ok(record) => record,
                Err(error) => {
                    self.refuse(ticket, error);
                    continue;
                }
            };
            let known = if record.phase == Phase::Ongoing { record.partitions.len() } else { 0 };
            if known + partitions.len() + add.partitions.len() > TRANSACTION_PARTITIONS_MAX {
                self.refuse(ticket, TransactionError::PartitionsMax);
                continue;
            }
            number = if record.phase == Phase::Ongoing { record.number } else { next_number(view, record) };
            partitions.extend(add.partitions);
            waiting.push((ticket, TransactionsReply::Belongs { number }));
        }
        if !waiting.is_empty() {
            let (partitions, now) = (partitions.into_iter().collect(), view.now.wall.0);
            let command = TransactionsCommand::Add { id: id.to_owned(), number, partitions, now };
            self.propose(Busy::Adding, command, waiting);
        }
    }
}

/// What is on its way into the log does not matter: should the transaction end right now, then its marker will end what is
/// written before, and the number tells the partition what comes too late.
pub(super) fn verify(
    view: &TransactionsView<'_>,
    verify: &InPartitions,
) -> Result<TransactionsReply, TransactionError> {
    let record = find(view, verify)?;
    if !includes(record, verify) {
        return Err(TransactionError::TransactionAbortable);
    }
    Ok(TransactionsReply::Belongs { number: record.number })
}

/// The producer's record, unless its transaction is ending.
fn find<'a>(view: &TransactionsView<'a>, of: &InPartitions) -> Result<&'a TransactionRecord, TransactionError> {
    let record = in_use(view, &of.id)?;
    if record.producer != of.producer {
        return Err(is_not(record, of.producer));
    }
    if matches!(record.phase, Phase::Ending { .. }) {
        return Err(TransactionError::ConcurrentTransactions);
    }
    Ok(record)
}

/// The record of a transactional id, unless its producer has to be initialized first.
pub(super) fn in_use<'a>(view: &TransactionsView<'a>, id: &str) -> Result<&'a TransactionRecord, TransactionError> {
    let record = view.transactions.get(id).filter(|record| !record.is_retired(&view.settings));
    record.ok_or(TransactionError::InvalidProducerIdMapping)
}

/// Why this is not the producer that has the transactional id.
pub(super) fn is_not(record: &TransactionRecord, producer: Producer) -> TransactionError {
    let same_id = producer.id == record.producer.id;
    if same_id { TransactionError::ProducerFenced } else { TransactionError::InvalidProducerIdMapping }
}

fn includes(record: &TransactionRecord, of: &InPartitions) -> bool {
    record.phase == Phase::Ongoing && of.partitions.iter().all(|partition| record.partitions.contains(partition))
}

/// Numbers also grow with time: a cluster that was recovered from its last node may have forgotten some transactions, while
/// partitions remember their numbers.
fn next_number(view: &TransactionsView<'_>, record: &TransactionRecord) -> u64 {
    (record.number + 1).max(u64::try_from(view.now.wall.0).unwrap_or(0))
}
