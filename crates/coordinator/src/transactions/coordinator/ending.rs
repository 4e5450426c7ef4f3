//! Transactions end: it is decided how, and all partitions are told.

use std::collections::BTreeSet;

use base::GroupId;
use base::limits::TRANSACTION_MARKER_RETRY;
use base::simulation::{Plant, planted};

use super::init::new_producer;
use super::partitions::{in_use, is_not};
use super::{Busy, Handled, TransactionAction, TransactionCoordinator, TransactionsView, Writing};
use crate::limits::TRANSACTION_RETRY;
use crate::{
    End, InTransaction, Marker, Phase, Producer, Ticket, TransactionError, TransactionRecord, TransactionsCommand,
    TransactionsReply,
};

impl TransactionCoordinator {
    /// EndTxn. Under the first protocol the epoch stays, so a second request under it is taken for a repeat. Under the second one,
    /// a repeat comes under the previous epoch, and the present one means the next transaction.
    pub(super) fn end_transaction(&mut self, view: &TransactionsView<'_>, ticket: Ticket, end: &End) -> Handled {
        let record = in_use(view, &end.id)?;
        let repeated = end.raises_epoch && record.previous == Some(end.producer);
        if record.producer != end.producer && !repeated && !planted(Plant::FencedProducerEnds) {
            return Err(is_not(record, end.producer));
        }
        if self.busy(&end.id).is_some() {
            return Err(TransactionError::ConcurrentTransactions);
        }
        let may_be_known = repeated || !end.raises_epoch;
        match record.phase {
            Phase::Ending { commit, .. } | Phase::Ended { commit } if may_be_known && commit != end.commit => {
                Err(TransactionError::InvalidTxnState)
            }
            Phase::Ending { .. } => Err(TransactionError::ConcurrentTransactions),
            Phase::Ended { .. } if may_be_known => Ok(Some(TransactionsReply::Producer(record.producer))),
            Phase::Empty | Phase::Ongoing if repeated => Err(TransactionError::ProducerFenced),
            Phase::Ongoing => self.decide(view, ticket, record, end),
            // A producer that does not know whether any of its records arrived aborts, to be sure.
            Phase::Empty | Phase::Ended { .. } if end.raises_epoch && !end.commit => {
                self.decide(view, ticket, record, end)
            }
            Phase::Empty | Phase::Ended { .. } => Err(TransactionError::InvalidTxnState),
        }
    }

    fn decide(
        &mut self,
        view: &TransactionsView<'_>,
        ticket: Ticket,
        record: &TransactionRecord,
        end: &End,
    ) -> Handled {
        let mut new = TransactionRecord { changed: view.now.wall.0, ..record.clone() };
        let mut ends_as = record.producer;
        if end.raises_epoch {
            ends_as = record.producer.raised();
            new.previous = Some(record.producer);
            new.producer = if record.producer.is_exhausted() { new_producer(view)? } else { ends_as };
        }
        let commit = end.commit;
        new.phase = if record.phase == Phase::Ongoing {
            Phase::Ending { commit, producer: ends_as }
        } else {
            Phase::Ended { commit }
        };
        let waiting = vec![(ticket, TransactionsReply::Producer(new.producer))];
        self.propose(Busy::Changing, TransactionsCommand::Put { id: end.id.clone(), record: new }, waiting);
        Ok(None)
    }

    /// Ends an open transaction that its producer does not end. That is fenced. Only `previous` may go on, if anybody.
    pub(super) fn abort(
        &mut self,
        view: &TransactionsView<'_>,
        id: &str,
        record: &TransactionRecord,
        previous: Option<Producer>,
        waiting: Writing,
    ) {
        let producer = record.producer.raised();
        let phase = Phase::Ending { commit: false, producer };
        let record = TransactionRecord { producer, previous, phase, changed: view.now.wall.0, ..record.clone() };
        self.propose(Busy::Changing, TransactionsCommand::Put { id: id.to_owned(), record }, waiting);
    }

    /// Retired producers can end nothing, so their transactions need not wait for the timeout.
    pub(super) fn time_out_retired(&mut self, view: &TransactionsView<'_>) {
        if self.setbacks == view.settings.setbacks {
            return;
        }
        self.setbacks = view.settings.setbacks;
        for (id, record) in view.transactions.iter() {
            if record.phase == Phase::Ongoing && record.is_retired(&view.settings) {
                self.wake(id, view.now.mono);
            }
        }
    }

    /// It is time to do something about a transaction.
    pub(super) fn is_due(&mut self, view: &TransactionsView<'_>, id: &str) {
        let Some(record) = view.transactions.get(id) else { return };
        let now = view.now.mono;
        match record.phase {
            Phase::Empty | Phase::Ended { .. } => {}
            _ if self.busy(id).is_some() => self.wake(id, now.plus(TRANSACTION_RETRY)),
            Phase::Ongoing => self.abort(view, id, record, None, Vec::new()),
            Phase::Ending { .. } => self.tell(view, id, record),
        }
    }

    /// Tells all partitions that may not know yet. If all do, the transaction is over.
    fn tell(&mut self, view: &TransactionsView<'_>, id: &str, record: &TransactionRecord) {
        let Phase::Ending { commit, producer } = record.phase else { return };
        let Some(live) = self.live.get(id) else { return };
        if live.untold.is_empty() {
            let (phase, partitions, changed) = (Phase::Ended { commit }, BTreeSet::new(), view.now.wall.0);
            let record = TransactionRecord { phase, partitions, changed, ..record.clone() };
            return self.propose(Busy::Changing, TransactionsCommand::Put { id: id.to_owned(), record }, Vec::new());
        }
        let Producer { id: producer_id, epoch } = producer;
        let marker = Marker { producer_id, epoch, number: Some(record.number), commit };
        let markers = live.untold.iter().map(|partition| TransactionAction::EndIn { partition: *partition, marker });
        self.actions.extend(markers);
        self.wake(id, view.now.mono.plus(TRANSACTION_MARKER_RETRY));
    }

    /// A partition knows.
    pub(super) fn told(&mut self, view: &TransactionsView<'_>, partition: GroupId, transaction: InTransaction) {
        let Some(id) = self.ending.get(&transaction).cloned() else { return };
        let (Some(live), Some(record)) = (self.live.get_mut(&id), view.transactions.get(&id)) else { return };
        if planted(Plant::EndedAfterFirstMarker) {
            live.untold.retain(|untold| *untold == partition);
        }
        let was_last = live.untold.remove(&partition) && live.untold.is_empty();
        if was_last && live.busy.is_none() {
            self.tell(view, &id, record);
        }
    }
}
