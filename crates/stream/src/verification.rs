//! Which producers may write in a transaction now. Only the leader of a partition knows, for as long as it leads.
//!
//! A write that is late must not open a transaction: no marker would ever end it, and consumers of committed records would wait
//! behind it for ever (KIP-890). So before the first record of a transaction, the transaction's coordinator is asked whether
//! the partition belongs to it. If so, a marker will come. The answer holds until the marker is staged, and it names the
//! transaction by its number, so an answer that comes after the marker says nothing.

use std::collections::BTreeMap;

use base::simulation::{Plant, planted};
use coordinator::{Ended, Marker};

use crate::StageError;
use crate::batch::BatchHeader;
use crate::limits::PARTITION_TRANSACTIONS_MAX;
use crate::transactions::TransactionTable;

/// See the module.
#[derive(Clone, Debug, Default)]
pub(crate) struct Verification {
    /// By producer: the epoch and number of its present transaction.
    verified: BTreeMap<i64, (i16, u64)>,
    /// By producer: the last marker that is on its way into the log.
    ending: BTreeMap<i64, Ended>,
}

impl Verification {
    /// The coordinator says that the producer is in this transaction, and that the partition belongs to it.
    pub(crate) fn verified(&mut self, table: Option<&TransactionTable>, producer_id: i64, epoch: i16, number: u64) {
        let over = self.last_ended(table, producer_id).is_some_and(|ended| number <= ended.number);
        if !over || planted(Plant::LateWriteOpensTransaction) {
            self.verified.insert(producer_id, (epoch, number));
        }
    }

    /// The epoch below which everything of the producer is late.
    pub(crate) fn epoch(&self, table: Option<&TransactionTable>, producer_id: i64) -> Option<i16> {
        self.last_ended(table, producer_id).map(|ended| ended.epoch)
    }

    /// Whether the producer may write this now.
    pub(crate) fn check(&self, table: Option<&TransactionTable>, header: &BatchHeader) -> Result<(), StageError> {
        let BatchHeader { producer_id, producer_epoch: epoch, .. } = *header;
        let open = table.and_then(|table| table.open.get(&producer_id));
        let open = open.filter(|_| !self.ending.contains_key(&producer_id)).map(|open| open.epoch);
        let verified = self.verified.get(&producer_id).map(|(epoch, _)| *epoch);
        if !header.is_transactional() {
            let in_transaction = open.is_some() || verified.is_some();
            return if in_transaction { Err(StageError::InTransaction { producer_id }) } else { Ok(()) };
        }
        if open == Some(epoch) {
            return Ok(());
        }
        if verified != Some(epoch) {
            return Err(StageError::Unverified { producer_id, epoch });
        }
        let count = self.verified.len().max(table.map_or(0, |table| table.open.len()));
        if count > PARTITION_TRANSACTIONS_MAX { Err(StageError::TransactionsMax) } else { Ok(()) }
    }

    /// Whether the transaction that the marker ends is over. If so: when its end is known to be in the log for good.
    pub(crate) fn ended(&self, table: Option<&TransactionTable>, marker: &Marker) -> Option<i64> {
        let number = marker.number?;
        let applied = table.and_then(|table| table.ended.get(marker.producer_id));
        let ends = [applied, self.ending.get(&marker.producer_id)];
        ends.into_iter().flatten().find(|ended| number <= ended.number).map(|ended| ended.at)
    }

    /// A marker was proposed. What the producer sends from now on belongs to another transaction.
    pub(crate) fn marker_staged(&mut self, table: Option<&TransactionTable>, marker: &Marker, offset: i64) {
        let producer_id = marker.producer_id;
        let ending = marker.ended(self.last_ended(table, producer_id), offset);
        self.ending.insert(producer_id, ending);
        if !planted(Plant::LateWriteOpensTransaction) {
            self.verified.remove(&producer_id);
        }
    }

    /// The marker at this offset is applied: the table knows it from now on.
    pub(crate) fn marker_applied(&mut self, producer_id: i64, offset: i64) {
        if self.ending.get(&producer_id).is_some_and(|ending| ending.at == offset) {
            self.ending.remove(&producer_id);
        }
    }

    fn last_ended<'a>(&'a self, table: Option<&'a TransactionTable>, producer_id: i64) -> Option<&'a Ended> {
        self.ending.get(&producer_id).or_else(|| table?.ended.get(producer_id))
    }
}
