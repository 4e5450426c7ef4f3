//! What all replicas of a coordinator of transactions know.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use base::GroupId;
use imbl::OrdMap;
use minicbor::{Decode, Encode};

/// How a producer names itself.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub struct Producer {
    #[n(0)]
    pub id: i64,
    #[n(1)]
    pub epoch: i16,
}

impl Producer {
    /// The last epoch that a producer gets.
    const EPOCH_MAX: i16 = i16::MAX - 1;

    /// Whether the next epoch cannot be given to anybody.
    #[must_use]
    pub fn is_exhausted(self) -> bool {
        self.epoch >= Producer::EPOCH_MAX
    }

    /// Whether a producer may have this epoch. One above is needed to fence it.
    #[must_use]
    pub fn can_be_given(self) -> bool {
        self.epoch <= Producer::EPOCH_MAX
    }

    /// The same one under the next epoch.
    #[must_use]
    pub fn raised(self) -> Producer {
        Producer { epoch: self.epoch.saturating_add(1), ..self }
    }
}

/// A transactional id with its last transaction.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct TransactionRecord {
    /// What its producer has to name from now on.
    #[n(0)]
    pub producer: Producer,
    /// What the same instance named before: it may not have got the answer yet, and ask again. `None` once another one took
    /// over.
    #[n(1)]
    pub previous: Option<Producer>,
    #[n(2)]
    pub timeout_ms: i32,
    /// Of the last transaction. Numbers of one producer only grow, and are never used twice.
    #[n(3)]
    pub number: u64,
    #[n(4)]
    pub phase: Phase,
    /// Those that the transaction has to end in.
    #[n(5)]
    pub partitions: BTreeSet<GroupId>,
    /// When the last transaction began, in milliseconds since 1970.
    #[n(6)]
    pub started: i64,
    /// When the record last changed.
    #[n(7)]
    pub changed: i64,
    /// The cluster's [setbacks](crate::Settings::setbacks) when the producer was initialized. Since cluster version 6.
    #[n(8)]
    pub setbacks: Option<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Phase {
    /// No transaction since the producer was initialized.
    #[n(0)]
    Empty,
    #[n(1)]
    Ongoing,
    /// It is decided, and partitions are told.
    #[n(2)]
    Ending {
        #[n(0)]
        commit: bool,
        /// In whose name.
        #[n(1)]
        producer: Producer,
    },
    /// All partitions know.
    #[n(3)]
    Ended {
        #[n(0)]
        commit: bool,
    },
}

/// See Kafka's `TransactionState`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode, strum::IntoStaticStr)]
#[cbor(index_only)]
pub enum TransactionState {
    #[n(0)]
    Empty,
    #[n(1)]
    Ongoing,
    #[n(2)]
    PrepareCommit,
    #[n(3)]
    PrepareAbort,
    #[n(4)]
    CompleteCommit,
    #[n(5)]
    CompleteAbort,
}

impl TransactionState {
    /// Kafka's name.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// What a transactional id counts for besides its name and partitions.
const RECORD_BYTES: usize = 192;
/// What a partition counts for.
const PARTITION_BYTES: usize = 16;

impl TransactionRecord {
    #[must_use]
    pub fn state(&self) -> TransactionState {
        match self.phase {
            Phase::Empty => TransactionState::Empty,
            Phase::Ongoing => TransactionState::Ongoing,
            Phase::Ending { commit: true, .. } => TransactionState::PrepareCommit,
            Phase::Ending { commit: false, .. } => TransactionState::PrepareAbort,
            Phase::Ended { commit: true } => TransactionState::CompleteCommit,
            Phase::Ended { commit: false } => TransactionState::CompleteAbort,
        }
    }

    /// Whether the producer id may have a transaction that this record, or a partition, has forgotten the end of. The marker of
    /// its next one would end that one too, so it must have no other.
    pub(super) fn is_retired(&self, settings: &crate::Settings) -> bool {
        self.setbacks.unwrap_or(0) < settings.setbacks
    }

    fn size(&self) -> usize {
        RECORD_BYTES + self.partitions.len() * PARTITION_BYTES
    }
}

/// A change, as it stands in the log.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum TransactionsCommand {
    #[n(0)]
    Put {
        #[n(0)]
        id: String,
        #[n(1)]
        record: TransactionRecord,
    },
    /// More partitions belong to the transaction with this number. If it is a new one, it begins. Producers may add thousands
    /// one by one, so the others are not repeated.
    #[n(1)]
    Add {
        #[n(0)]
        id: String,
        #[n(1)]
        number: u64,
        #[n(2)]
        partitions: Vec<GroupId>,
        /// In milliseconds since 1970.
        #[n(3)]
        now: i64,
    },
    #[n(2)]
    Delete {
        #[n(0)]
        id: String,
    },
}

/// All transactional ids of one coordinator. Clones are cheap.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Transactions {
    size: usize,
    records: OrdMap<String, Arc<TransactionRecord>>,
}

/// [`Transactions`] as checkpoints keep them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct TransactionsSnapshot {
    #[n(0)]
    records: BTreeMap<String, TransactionRecord>,
}

impl Transactions {
    #[must_use]
    pub fn get(&self, id: &str) -> Option<&TransactionRecord> {
        self.records.get(id).map(Arc::as_ref)
    }

    /// All of them, in the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &TransactionRecord)> {
        self.records.iter().map(|(id, record)| (id.as_str(), record.as_ref()))
    }

    /// Those from this id on.
    pub fn starting_at(&self, id: &str) -> impl Iterator<Item = (&str, &TransactionRecord)> {
        let from = (Bound::Included(id), Bound::Unbounded);
        self.records.range::<_, str>(from).map(|(id, record)| (id.as_str(), record.as_ref()))
    }

    /// About what they take in memory, which is also about their size in a checkpoint.
    #[must_use]
    pub fn size(&self) -> usize {
        self.size
    }

    /// Carries out a command from the log.
    pub fn apply(&mut self, command: TransactionsCommand) {
        match command {
            TransactionsCommand::Put { id, record } => {
                self.remove(&id);
                self.size += id.len() + record.size();
                self.records.insert(id, Arc::new(record));
            }
            TransactionsCommand::Add { id, number, partitions, now } => {
                let Some(record) = self.records.get_mut(&id).map(Arc::make_mut) else { return };
                self.size -= record.size();
                if record.number != number {
                    (record.number, record.phase, record.started) = (number, Phase::Ongoing, now);
                    record.partitions.clear();
                }
                record.partitions.extend(partitions);
                record.changed = now;
                self.size += record.size();
            }
            TransactionsCommand::Delete { id } => self.remove(&id),
        }
    }

    fn remove(&mut self, id: &str) {
        if let Some(record) = self.records.remove(id) {
            self.size -= id.len() + record.size();
        }
    }

    #[must_use]
    pub fn snapshot(&self) -> TransactionsSnapshot {
        let Transactions { size: _, records } = self;
        let records = records.iter().map(|(id, record)| (id.clone(), record.as_ref().clone()));
        TransactionsSnapshot { records: records.collect() }
    }

    #[must_use]
    pub fn restore(snapshot: TransactionsSnapshot) -> Transactions {
        let TransactionsSnapshot { records } = snapshot;
        let size = records.iter().map(|(id, record)| id.len() + record.size()).sum();
        let records = records.into_iter().map(|(id, record)| (id, Arc::new(record))).collect();
        Transactions { size, records }
    }

    /// A hash of everything, to compare replicas by.
    #[must_use]
    pub fn digest(&self) -> u64 {
        crate::state::digest(&wire::encode(&self.snapshot()))
    }
}
