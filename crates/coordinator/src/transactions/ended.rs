//! The last transaction of each producer that ended in one place: in a partition, or in the groups of a coordinator.
//!
//! Markers are sent until they are confirmed, so one may arrive twice, and the second time late. By then the producer's next
//! transaction may be open, under the same epoch, and must not end with it. Nor may a record or an offset that was on its way
//! too long begin a transaction again that is over. So transactions have numbers, and the last one is remembered here.

use std::collections::BTreeMap;

use base::hash64;
use base::simulation::{Plant, planted};
use imbl::OrdMap;
use minicbor::{Decode, Encode};

use super::Marker;
use crate::limits::TRANSACTIONS_ENDED_KEPT;

/// A producer's last transaction that ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Ended {
    /// See [`crate::TransactionRecord::number`].
    #[n(0)]
    pub number: u64,
    /// Of the marker: what the producer sends under a lower one is late.
    #[n(1)]
    pub epoch: i16,
    /// When it ended: an offset, or whatever else only grows.
    #[n(2)]
    pub at: i64,
}

/// See the module. Clones are cheap.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EndedTransactions {
    by_producer: OrdMap<i64, Ended>,
    /// (when, producer)
    by_age: OrdMap<i64, i64>,
}

impl EndedTransactions {
    #[must_use]
    pub fn get(&self, producer_id: i64) -> Option<&Ended> {
        self.by_producer.get(&producer_id)
    }

    /// Whether this transaction of the producer is over.
    #[must_use]
    pub fn includes(&self, producer_id: i64, number: u64) -> bool {
        self.get(producer_id).is_some_and(|ended| number <= ended.number)
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_producer.is_empty()
    }

    /// A transaction ends, later than all that are known. Returns `false` if it is over already: then the marker means
    /// nothing.
    ///
    /// Beyond [`TRANSACTIONS_ENDED_KEPT`] producers, the one whose last transaction ended first is forgotten: no message is on
    /// its way for so long.
    pub fn end(&mut self, marker: &Marker, at: i64) -> bool {
        let producer_id = marker.producer_id;
        let over = marker.number.is_some_and(|number| self.includes(producer_id, number));
        if over && !planted(Plant::MarkersEndNextTransaction) {
            return false;
        }
        let ended = marker.ended(self.get(producer_id), at);
        if let Some(earlier) = self.by_producer.insert(producer_id, ended) {
            self.by_age.remove(&earlier.at);
        }
        self.by_age.insert(at, producer_id);
        if self.by_producer.len() > TRANSACTIONS_ENDED_KEPT
            && let Some((at, oldest)) = self.by_age.get_min().copied()
        {
            self.by_age.remove(&at);
            self.by_producer.remove(&oldest);
        }
        true
    }

    /// Whether a transaction is remembered that ended before `at`.
    #[must_use]
    pub fn has_below(&self, at: i64) -> bool {
        self.by_age.get_min().is_some_and(|(oldest, _)| *oldest < at)
    }

    /// Forgets producers whose last transaction ended before `at`.
    pub fn forget_below(&mut self, at: i64) {
        while let Some((oldest, producer_id)) = self.by_age.get_min().copied()
            && oldest < at
        {
            self.by_age.remove(&oldest);
            self.by_producer.remove(&producer_id);
        }
    }

    /// All of them, as a checkpoint keeps them.
    #[must_use]
    pub fn to_map(&self) -> BTreeMap<i64, Ended> {
        self.by_producer.iter().map(|(id, ended)| (*id, *ended)).collect()
    }

    /// The same again.
    #[must_use]
    pub fn from_map(map: BTreeMap<i64, Ended>) -> EndedTransactions {
        let by_age = map.iter().map(|(id, ended)| (ended.at, *id)).collect();
        EndedTransactions { by_producer: map.into_iter().collect(), by_age }
    }

    /// A hash of all that is remembered.
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.by_producer.iter().fold(0, |digest, (id, ended)| {
            hash64(&[digest, *id as u64, ended.number, ended.epoch as u64, ended.at as u64])
        })
    }
}
