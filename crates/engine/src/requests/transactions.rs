//! Records that are written in transactions, and how these end.
//!
//! Before the first record of a transaction, a partition's leader asks the transaction's coordinator whether the partition belongs
//! to it (KIP-890). Until it knows, the producer's records wait here, in their order.

use std::collections::BTreeMap;

use base::limits::{PARTITION_INFLIGHT_BYTES_MAX, TRANSACTION_MARKER_RETRY};
use base::simulation::{Plant, planted};
use base::{ErrorCode, GroupId, StartId};
use bytes::Bytes;
use coordinator::{
    GroupsReply, GroupsRequest, InPartitions, InTransaction, Marker, Producer, TransactionError, TransactionsReply,
    TransactionsRequest,
};
use metadata::CoordinatorKind;
use stream::BatchHeader;

use super::{Client, Internal};
use crate::core::NodeCore;
use crate::errors::{busy, error};
use crate::limits::TRANSACTION_VERIFY_WAIT;
use crate::origin::Origin;
use crate::replicas::{CoordinatorEvent, CoordinatorRequest, NotTaken};
use crate::{Outcome, Produce, Reply, Request, RequestError, Target, Transactional};

/// Records that wait for a coordinator's word, by partition and producer.
#[derive(Default)]
pub(super) struct Unverified(BTreeMap<(GroupId, i64), Vec<TransactionalWrite>>);

/// A request to append the records of a transaction.
pub(super) struct TransactionalWrite {
    pub origin: Origin,
    pub produce: Produce,
    pub transaction: Transactional,
    /// The sender, if it is a guest. It may be replaced while its records wait.
    pub guest: Option<StartId>,
}

fn bytes(produce: &Produce) -> usize {
    produce.batches.iter().map(Bytes::len).sum()
}

impl NodeCore {
    pub(super) fn produce_in_transaction(&mut self, mut write: TransactionalWrite) {
        let origin = write.origin;
        let produce = &mut write.produce;
        if let Some(refusal) = write.guest.and_then(|guest| self.stale_guest(guest)) {
            return self.answer(origin, Err(refusal));
        }
        let header = produce.batches.first().and_then(|batch| BatchHeader::read(batch).ok());
        let producer_id = header.map_or(-1, |header| header.producer_id);
        if let Some(waiting) = self.requests.unverified.0.get_mut(&(produce.group, producer_id)) {
            let held: usize = waiting.iter().map(|one| bytes(&one.produce)).sum();
            if held + bytes(produce) > PARTITION_INFLIGHT_BYTES_MAX {
                let refusal = busy(PARTITION_INFLIGHT_BYTES_MAX, "bytes of a producer's records");
                return self.not_taken(origin, produce, NotTaken::ForNow(refusal));
            }
            return waiting.push(write);
        }
        match self.try_produce(origin, produce) {
            Ok(()) => {}
            Err(NotTaken::Unverified { producer_id, epoch }) => {
                let group = produce.group;
                let id = write.transaction.clone();
                // Before the question: a coordinator on this node answers at once.
                let key = (group, producer_id);
                self.requests.unverified.0.insert(key, vec![write]);
                if let Err(refusal) = self.ask_whether_it_belongs(group, &id, Producer { id: producer_id, epoch }) {
                    self.requests.unverified.0.remove(&key);
                    self.answer(origin, Err(refusal));
                }
            }
            Err(reason) => self.not_taken(origin, produce, reason),
        }
    }

    fn ask_whether_it_belongs(
        &mut self,
        partition: GroupId,
        transaction: &Transactional,
        producer: Producer,
    ) -> Result<(), RequestError> {
        let name = Internal::Verified { group: partition, producer_id: producer.id, epoch: producer.epoch };
        let coordinator = self.replicas.metadata.coordinator(CoordinatorKind::Transactions, &transaction.id);
        let Some(group) = coordinator else {
            return Err(error(ErrorCode::FailedPrecondition, "the producer has not begun a transaction"));
        };
        let asked = InPartitions { id: transaction.id.clone(), producer, partitions: vec![partition] };
        let request =
            if transaction.joins { TransactionsRequest::Add(asked) } else { TransactionsRequest::Verify(asked) };
        let deadline = self.now.mono.plus(TRANSACTION_VERIFY_WAIT);
        let request = Request::Transactions { group, request };
        self.submit(Client::Internal(name), deadline, Target::Leader(group), request);
        Ok(())
    }

    /// The coordinator has answered, or did not in time.
    pub(super) fn verified(&mut self, group: GroupId, producer_id: i64, epoch: i16, outcome: Outcome) {
        let waiting = self.requests.unverified.0.remove(&(group, producer_id)).unwrap_or_default();
        let refusal = match outcome {
            Ok(Reply::Transactions(TransactionsReply::Belongs { number })) => {
                if let Some(partition) = self.replicas.partition_state(group) {
                    partition.verified(producer_id, epoch, number);
                }
                for write in waiting {
                    self.produce_in_transaction(write);
                }
                return;
            }
            Ok(Reply::Transactions(TransactionsReply::Refused(refused))) => refusal(refused),
            _ => NotTaken::ForNow(error(ErrorCode::Busy, "the transaction's coordinator does not answer: try again")),
        };
        for write in waiting {
            let header = write.produce.batches.first().and_then(|batch| BatchHeader::read(batch).ok());
            if header.is_some_and(|header| header.producer_epoch == epoch) {
                self.not_taken(write.origin, &write.produce, refusal.clone());
            } else {
                // Of another instance of the producer, about which nothing was said.
                self.produce_in_transaction(write);
            }
        }
    }

    /// Ends a producer's transaction in a partition that this node leads, or in the consumer groups that it coordinates.
    pub(super) fn end_transaction(&mut self, origin: Origin, group: GroupId, marker: Marker) {
        let record = self.replicas.metadata.partitions.get(&group);
        let coordinates = record.is_some_and(|record| record.coordinates.is_some());
        let taken = self.with_replicas(|replicas, now| {
            if coordinates {
                let asked = CoordinatorRequest::Groups(GroupsRequest::EndTransaction(marker));
                replicas.ask_coordinator(origin, group, asked, now)
            } else {
                replicas.end_transaction(origin, group, &marker, now)
            }
        });
        self.answer_if_refused(origin, group, taken);
    }

    /// A coordinator here wants a transaction to end in a partition. If that fails, it says so again.
    pub(crate) fn tell_end(&mut self, coordinator: GroupId, partition: GroupId, marker: Marker) {
        let Some(number) = marker.number else { return };
        let transaction = InTransaction { producer_id: marker.producer_id, number };
        let metadata = &self.replicas.metadata;
        let deleted = partition.0 <= metadata.groups_given_out() && !metadata.partitions.contains_key(&partition);
        if deleted {
            return self.transaction_ended(coordinator, partition, transaction);
        }
        let name = Internal::EndTold { coordinator, partition, transaction };
        let deadline = self.now.mono.plus(TRANSACTION_MARKER_RETRY);
        let request = Request::EndTransaction { group: partition, marker };
        self.submit(Client::Internal(name), deadline, Target::Leader(partition), request);
    }

    pub(super) fn transaction_ended(&mut self, coordinator: GroupId, partition: GroupId, transaction: InTransaction) {
        let ended = CoordinatorEvent::Ended(partition, transaction);
        self.with_replicas(|replicas, now| replicas.coordinate(coordinator, now, ended));
    }
}

/// Whether the answer to a marker says that it is in the log. Coordinators of groups refuse with a reply, not with an error.
pub(super) fn is_marker_written(outcome: &Outcome) -> bool {
    match outcome {
        Ok(Reply::Groups(GroupsReply::Refused(_))) => planted(Plant::RefusedMarkerCounts),
        outcome => outcome.is_ok(),
    }
}

/// What the producer is told if it may not write.
fn refusal(refused: TransactionError) -> NotTaken {
    let code = match refused {
        TransactionError::NotCoordinator | TransactionError::ConcurrentTransactions | TransactionError::Busy => {
            return NotTaken::ForNow(error(ErrorCode::Busy, refused.to_string()));
        }
        TransactionError::ProducerFenced | TransactionError::InvalidProducerIdMapping => ErrorCode::StaleEpoch,
        TransactionError::InvalidTransactionalId
        | TransactionError::InvalidTransactionTimeout
        | TransactionError::InvalidTxnState
        | TransactionError::TransactionAbortable
        | TransactionError::PartitionsMax => ErrorCode::FailedPrecondition,
    };
    NotTaken::ForGood(error(code, refused.to_string()))
}
