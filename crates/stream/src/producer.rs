//! What a partition remembers of idempotent producers (KIP-98): the last few batches of each, so that a retry is
//! recognized and a gap is refused.

use std::collections::{BTreeMap, VecDeque};

use base::hash64;
use base::limits::PARTITION_PRODUCERS_MAX;

use minicbor::{Decode, Encode};

use crate::batch::BatchHeader;
use crate::limits::PRODUCER_BATCHES_KEPT;

/// One producer's recent past in one partition.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub(crate) struct ProducerState {
    #[n(0)]
    pub(crate) epoch: i16,
    /// The last batches under `epoch`, oldest first; never empty.
    #[n(1)]
    batches: VecDeque<ProducedBatch>,
    /// Of the last batch; only shown to operators.
    #[n(2)]
    last_timestamp: Option<i64>,
}

/// A producer that a partition remembers, as operators see it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ActiveProducer {
    #[n(0)]
    pub id: i64,
    /// Of its last batch.
    #[n(1)]
    pub epoch: i16,
    #[n(2)]
    pub last_sequence: i32,
    /// In milliseconds since 1970; -1 if unknown.
    #[n(3)]
    pub last_timestamp: i64,
    /// Where its open transaction begins, if it has one.
    #[n(4)]
    pub transaction_start_offset: Option<i64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
struct ProducedBatch {
    #[n(0)]
    base_sequence: i32,
    #[n(1)]
    last_sequence: i32,
    #[n(2)]
    base_offset: i64,
    #[n(3)]
    last_offset: i64,
}

/// What the past says about a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Verdict {
    Next,
    Duplicate { base_offset: i64, last_offset: i64 },
    OutOfOrder { expected: i32 },
    StaleEpoch { current: i16 },
}

impl ProducerState {
    /// Judges a batch by Kafka's rules (`ProducerAppendInfo`, `ProducerStateEntry.findDuplicateBatch`).
    pub(crate) fn judge(&self, header: &BatchHeader) -> Verdict {
        if header.producer_epoch < self.epoch {
            return Verdict::StaleEpoch { current: self.epoch };
        }
        if header.producer_epoch > self.epoch {
            return if header.base_sequence == 0 { Verdict::Next } else { Verdict::OutOfOrder { expected: 0 } };
        }
        let last_sequence = last_sequence(header);
        let same = |batch: &&ProducedBatch| {
            batch.base_sequence == header.base_sequence && batch.last_sequence == last_sequence
        };
        if let Some(batch) = self.batches.iter().find(same) {
            return Verdict::Duplicate { base_offset: batch.base_offset, last_offset: batch.last_offset };
        }
        let expected = self.batches.back().map_or(header.base_sequence, |last| sequence_plus(last.last_sequence, 1));
        if header.base_sequence == expected { Verdict::Next } else { Verdict::OutOfOrder { expected } }
    }

    /// Takes a batch that was accepted, whose header carries its final offset, into the past.
    pub(crate) fn record(past: Option<ProducerState>, header: &BatchHeader) -> ProducerState {
        let mut state = past.unwrap_or_default();
        state.push(header);
        state
    }

    /// Like [`ProducerState::record`], in place.
    pub(crate) fn push(&mut self, header: &BatchHeader) {
        if self.epoch != header.producer_epoch {
            self.epoch = header.producer_epoch;
            self.batches.clear();
        }
        self.last_timestamp = Some(header.max_timestamp);
        if self.batches.len() >= PRODUCER_BATCHES_KEPT {
            self.batches.pop_front();
        }
        // Each partition keeps this for each producer, so it gets no spare room.
        self.batches.reserve_exact(1);
        self.batches.push_back(ProducedBatch {
            base_sequence: header.base_sequence,
            last_sequence: last_sequence(header),
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
        });
    }

    /// Sequence of the first of the last `count` batches, or of the first one that is remembered.
    pub(crate) fn first_of_last(&self, count: usize) -> Option<i32> {
        let first = self.batches.len().saturating_sub(count);
        self.batches.get(first).map(|batch| batch.base_sequence)
    }

    fn last_offset(&self) -> i64 {
        self.batches.back().map_or(-1, |batch| batch.last_offset)
    }
}

/// All producers of one partition, as applied.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ProducerTable {
    producers: BTreeMap<i64, ProducerState>,
    /// (last offset, producer): who wrote longest ago comes first. Without those that have an open transaction: they are not
    /// forgotten.
    by_age: BTreeMap<i64, i64>,
}

impl ProducerTable {
    pub(crate) fn get(&self, producer_id: i64) -> Option<&ProducerState> {
        self.producers.get(&producer_id)
    }

    pub(crate) fn highest(&self, epoch: i16) -> Option<i64> {
        self.producers.iter().rev().find(|(_, state)| state.epoch == epoch).map(|(id, _)| *id)
    }

    /// All of them. `open` says where a producer's open transaction begins.
    pub(crate) fn active(&self, open: impl Fn(i64) -> Option<i64>) -> Vec<ActiveProducer> {
        let active = self.producers.iter().map(|(&id, state)| ActiveProducer {
            id,
            epoch: state.epoch,
            last_sequence: state.batches.back().map_or(-1, |batch| batch.last_sequence),
            last_timestamp: state.last_timestamp.unwrap_or(-1),
            transaction_start_offset: open(id),
        });
        active.collect()
    }

    /// All of them, as a checkpoint keeps them.
    pub(crate) fn to_map(&self) -> BTreeMap<i64, ProducerState> {
        self.producers.clone()
    }

    /// The same again. Those of whom `kept` says so have an open transaction.
    pub(crate) fn from_map(producers: BTreeMap<i64, ProducerState>, kept: impl Fn(i64) -> bool) -> ProducerTable {
        let forgettable = producers.iter().filter(|(id, _)| !kept(**id));
        let by_age = forgettable.map(|(id, state)| (state.last_offset(), *id)).collect();
        ProducerTable { producers, by_age }
    }

    /// Whoever wrote nothing from this offset on is forgotten.
    pub(crate) fn forget_below(&mut self, offset: i64) {
        let kept = self.by_age.split_off(&offset);
        for producer in std::mem::replace(&mut self.by_age, kept).into_values() {
            self.producers.remove(&producer);
        }
    }

    /// Whether somebody wrote nothing from this offset on.
    pub(crate) fn has_below(&self, offset: i64) -> bool {
        self.by_age.first_key_value().is_some_and(|(last, _)| *last < offset)
    }

    /// A hash of all that is remembered.
    pub(crate) fn digest(&self) -> u64 {
        let mut digest = 0;
        for (id, state) in &self.producers {
            digest = hash64(&[digest, *id as u64, state.epoch as u64]);
            for batch in &state.batches {
                let sequences = (batch.base_sequence as u64) << 32 | u64::from(batch.last_sequence as u32);
                digest = hash64(&[digest, sequences, batch.base_offset as u64, batch.last_offset as u64]);
            }
        }
        self.by_age.iter().fold(digest, |digest, (at, id)| hash64(&[digest, *at as u64, *id as u64]))
    }

    /// Takes in an applied batch; the same log gives the same table everywhere, what is forgotten included. A batch of a
    /// transaction keeps its producer until [`ProducerTable::release`].
    pub(crate) fn apply(&mut self, header: &BatchHeader) {
        let state = self.producers.entry(header.producer_id).or_default();
        self.by_age.remove(&state.last_offset());
        state.push(header);
        if !header.is_transactional() {
            self.by_age.insert(state.last_offset(), header.producer_id);
        }
        self.forget_oldest();
    }

    /// The producer's transaction is over: it may be forgotten.
    pub(crate) fn release(&mut self, producer_id: i64) {
        if let Some(state) = self.producers.get(&producer_id) {
            self.by_age.insert(state.last_offset(), producer_id);
            self.forget_oldest();
        }
    }

    fn forget_oldest(&mut self) {
        while self.producers.len() > PARTITION_PRODUCERS_MAX
            && let Some((_, oldest)) = self.by_age.pop_first()
        {
            self.producers.remove(&oldest);
        }
    }
}

fn last_sequence(header: &BatchHeader) -> i32 {
    sequence_plus(header.base_sequence, header.last_offset_delta)
}

/// Sequences run from 0 to `i32::MAX` and start again at 0.
pub(crate) fn sequence_plus(sequence: i32, by: i32) -> i32 {
    ((i64::from(sequence) + i64::from(by)) & i64::from(i32::MAX)) as i32
}
