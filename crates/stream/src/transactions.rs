//! The transactions in one partition (KIP-98), as replicated: which are open, which were aborted, and the last one of each
//! producer that ended.

use std::collections::{BTreeMap, BTreeSet};

use base::hash64;
use base::simulation::{Plant, planted};
use coordinator::{Ended, EndedTransactions, Marker};
use imbl::OrdMap;
use minicbor::{Decode, Encode};

use crate::batch::BatchHeader;

/// A transaction that has records in the partition and no marker yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct OpenTransaction {
    #[n(0)]
    pub epoch: i16,
    #[n(1)]
    pub first_offset: i64,
    /// Of its newest batch, in milliseconds since 1970: how long it has been silent.
    #[n(2)]
    pub last_timestamp: i64,
}

/// A transaction whose records consumers have to pass over.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct AbortedTransaction {
    #[n(0)]
    pub producer_id: i64,
    #[n(1)]
    pub first_offset: i64,
    /// Of its marker.
    #[n(2)]
    pub last_offset: i64,
    /// The last stable offset right behind the marker: what ended later begins there or later, so searches may stop.
    #[n(3)]
    stable: i64,
}

impl AbortedTransaction {
    /// Whether the batch was written in this transaction.
    #[must_use]
    pub fn includes(&self, header: &BatchHeader) -> bool {
        header.producer_id == self.producer_id && (self.first_offset..self.last_offset).contains(&header.base_offset)
    }
}

/// What consumers that read only committed records have to know. Clones are cheap.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TransactionIndex {
    /// First offset of the oldest open transaction.
    undecided: Option<i64>,
    /// By the offset of the marker.
    aborted: OrdMap<i64, AbortedTransaction>,
}

impl TransactionIndex {
    /// Everything below is decided. `start` and `end` are the partition's.
    pub(crate) fn last_stable_offset(&self, start: i64, end: i64) -> i64 {
        // Records of an open transaction may be deleted.
        self.undecided.map_or(end, |first| first.clamp(start, end))
    }

    /// The aborted transactions with anything in `from..to`, in the order of their ends.
    pub(crate) fn aborted(&self, from: i64, to: i64) -> Vec<AbortedTransaction> {
        let mut found = Vec::new();
        for (_, transaction) in self.aborted.range(from..) {
            if transaction.first_offset < to {
                found.push(*transaction);
            }
            if transaction.stable >= to || planted(Plant::AbortedSearchStopsEarly) && transaction.last_offset >= to {
                break;
            }
        }
        found
    }

    /// Records below `start` are deleted.
    pub(crate) fn forget_below(&mut self, start: i64) {
        while let Some((last, _)) = self.aborted.get_min().copied()
            && last < start
        {
            self.aborted.remove(&last);
        }
    }
}

/// See the module.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct TransactionTable {
    /// By producer.
    pub(crate) open: BTreeMap<i64, OpenTransaction>,
    first_offsets: BTreeSet<i64>,
    pub(crate) ended: EndedTransactions,
    pub(crate) index: TransactionIndex,
}

/// A [`TransactionTable`] as checkpoints keep it.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub(crate) struct TransactionTableSnapshot {
    #[n(0)]
    open: BTreeMap<i64, OpenTransaction>,
    #[n(1)]
    ended: BTreeMap<i64, Ended>,
    #[n(2)]
    aborted: Vec<AbortedTransaction>,
}

impl TransactionTable {
    pub(crate) fn is_empty(&self) -> bool {
        self.open.is_empty() && self.ended.is_empty() && self.index.aborted.is_empty()
    }

    /// A batch of a transaction: its first here, or a further one.
    pub(crate) fn write(&mut self, header: &BatchHeader) {
        let epoch = header.producer_epoch;
        let last_timestamp = header.max_timestamp;
        let new = OpenTransaction { epoch, first_offset: header.base_offset, last_timestamp };
        let open = self.open.entry(header.producer_id).or_insert(new);
        open.epoch = epoch;
        open.last_timestamp = last_timestamp;
        self.first_offsets.insert(open.first_offset);
        self.index.undecided = self.first_offsets.first().copied();
        if planted(Plant::StableOffsetOfNewest) {
            self.index.undecided = self.first_offsets.last().copied();
        }
    }

    /// The marker at `offset` ends the producer's transaction, if one is open that is not a later one. Returns whether it did.
    pub(crate) fn end(&mut self, marker: &Marker, offset: i64) -> bool {
        let producer_id = marker.producer_id;
        // Leaders stage no marker twice. Should one ever do so, all replicas pass over it alike.
        if !self.ended.end(marker, offset) {
            return false;
        }
        let Some(open) = self.open.remove(&producer_id) else { return false };
        self.first_offsets.remove(&open.first_offset);
        let undecided = self.first_offsets.first().copied();
        assert!(
            undecided.is_none() || undecided >= self.index.undecided || planted(Plant::StableOffsetOfNewest),
            "the end of a transaction never moves the last stable offset back"
        );
        self.index.undecided = undecided;
        if !marker.commit {
            let stable = self.index.undecided.unwrap_or(offset + 1);
            let first_offset = open.first_offset;
            let aborted = AbortedTransaction { producer_id, first_offset, last_offset: offset, stable };
            self.index.aborted.insert(offset, aborted);
        }
        true
    }

    pub(crate) fn snapshot(&self) -> TransactionTableSnapshot {
        // `first_offsets` and `undecided` are derived from `open`.
        let TransactionTable { open, first_offsets: _, ended, index: TransactionIndex { undecided: _, aborted } } =
            self;
        TransactionTableSnapshot {
            open: open.clone(),
            ended: ended.to_map(),
            aborted: aborted.values().copied().collect(),
        }
    }

    pub(crate) fn restore(snapshot: TransactionTableSnapshot) -> TransactionTable {
        let TransactionTableSnapshot { open, ended, aborted } = snapshot;
        let first_offsets: BTreeSet<i64> = open.values().map(|open| open.first_offset).collect();
        let undecided = first_offsets.first().copied();
        let aborted = aborted.into_iter().map(|it| (it.last_offset, it)).collect();
        let index = TransactionIndex { undecided, aborted };
        TransactionTable { open, first_offsets, ended: EndedTransactions::from_map(ended), index }
    }

    /// A hash of what all replicas remember alike; `None` if that is nothing. Aborted transactions are not a part of it: each
    /// replica forgets them when its own compaction has removed them.
    pub(crate) fn digest(&self) -> Option<u64> {
        let digest = self.open.iter().fold(self.ended.digest(), |digest, (id, open)| {
            hash64(&[digest, *id as u64, open.epoch as u64, open.first_offset as u64, open.last_timestamp as u64])
        });
        (!self.open.is_empty() || !self.ended.is_empty()).then_some(digest)
    }
}
