//! The leader's own state of a partition: the batches that are proposed and not yet applied. It starts from the replicated
//! state and ends with the leadership.

use std::collections::{BTreeMap, VecDeque};

use base::Wall;
use base::limits::PARTITION_INFLIGHT_BYTES_MAX;
use base::simulation::{Mark, Plant, mark, planted};
use bytes::{Bytes, BytesMut};
use coordinator::Marker;

use crate::batch::{self, BatchError, BatchHeader};
use crate::limits::PARTITION_TRANSACTIONS_MAX;
use crate::marker;
use crate::pending_retries::PendingRetries;
use crate::producer::{ProducerState, Verdict};
use crate::state::{ApplyError, PartitionState};
use crate::verification::Verification;

/// The offsets and producer states that follow from the batches in flight.
#[derive(Clone, Debug, Default)]
pub(crate) struct LeaderState {
    pub(crate) term: u64,
    next_offset: i64,
    in_flight: VecDeque<InFlightBatch>,
    in_flight_bytes: usize,
    producers: BTreeMap<i64, InFlightProducer>,
    pub(crate) transactions: Verification,
    /// This leader has proposed to promote the mirror.
    pub(crate) is_promoting: bool,
}

/// A producer that has batches in flight.
#[derive(Clone, Debug)]
struct InFlightProducer {
    /// The producer's state after the last of those batches.
    state: ProducerState,
    batches: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct InFlightBatch {
    base_offset: i64,
    crc: u32,
    bytes: usize,
}

/// A batch with its offset, ready to be proposed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Staged {
    /// The entry's payload: the batch with base offset and leader epoch set.
    pub data: Bytes,
    pub base_offset: i64,
    pub last_offset: i64,
}

/// The reason why batches are not taken. Nothing has changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StageError {
    #[error("this node does not lead the partition")]
    NotLeading,
    #[error("{in_flight_bytes} bytes of this partition are still being replicated: try again later")]
    Busy { in_flight_bytes: usize },
    #[error(
        "a batch that producer {producer_id} sent before this one (sequence {sequence}) was refused: send both again, in \
         order"
    )]
    EarlierFirst { producer_id: i64, sequence: i32 },
    /// A retry of batches that were taken before. Answer with `base_offset` once [`crate::Partition::next_offset`] has
    /// passed `last_offset` (until then the original is still in flight, and may yet be lost).
    #[error("these batches are already written, at offset {base_offset}")]
    Duplicate { base_offset: i64, last_offset: i64 },
    #[error("producer {producer_id} sent sequence {sequence} instead of {expected}")]
    OutOfOrderSequence { producer_id: i64, sequence: i32, expected: i32 },
    #[error("producer {producer_id} uses epoch {epoch}, which has been replaced by {current}")]
    StaleProducerEpoch { producer_id: i64, epoch: i16, current: i16 },
    /// Ask the coordinator of the producer's transaction whether the partition belongs to it. Hold these batches, and what else
    /// the producer sends, then call [`crate::Partition::verified`] and stage them again.
    #[error("it is not known whether producer {producer_id} is in a transaction that this partition belongs to")]
    Unverified { producer_id: i64, epoch: i16 },
    #[error("producer {producer_id} has an open transaction in this partition, and these records are not part of it")]
    InTransaction { producer_id: i64 },
    #[error("{PARTITION_TRANSACTIONS_MAX} transactions are open in this partition: try again later")]
    TransactionsMax,
    #[error("the restored batch begins at offset {found}, and the partition continues at {expected}")]
    NotNext { found: i64, expected: i64 },
    #[error(transparent)]
    Batch(#[from] BatchError),
}

impl StageError {
    /// The code under which the failure is reported; `None` for a duplicate, which is no failure.
    #[must_use]
    pub fn code(&self) -> Option<base::ErrorCode> {
        use base::ErrorCode;
        Some(match self {
            StageError::NotLeading => ErrorCode::NotLeader,
            StageError::Busy { .. } | StageError::EarlierFirst { .. } => ErrorCode::Busy,
            StageError::Unverified { .. } | StageError::TransactionsMax => ErrorCode::Busy,
            StageError::InTransaction { .. } => ErrorCode::FailedPrecondition,
            StageError::Duplicate { .. } => return None,
            StageError::OutOfOrderSequence { .. } => ErrorCode::OutOfOrder,
            StageError::NotNext { .. } => ErrorCode::OffsetOutOfRange,
            StageError::StaleProducerEpoch { .. } => ErrorCode::StaleEpoch,
            StageError::Batch(BatchError::TooLarge { .. }) => ErrorCode::TooLarge,
            StageError::Batch(BatchError::Crc { .. } | BatchError::Truncated { .. }) => ErrorCode::Corrupt,
            StageError::Batch(_) => ErrorCode::InvalidArgument,
        })
    }
}

impl LeaderState {
    /// Offsets are assigned from where the replicated state ends.
    pub(crate) fn begin(state: &PartitionState, term: u64) -> LeaderState {
        LeaderState { term, next_offset: state.next_offset, ..LeaderState::default() }
    }

    pub(crate) fn highest_producer(&self, epoch: i16) -> Option<i64> {
        self.producers.iter().rev().find(|(_, producer)| producer.state.epoch == epoch).map(|(id, _)| *id)
    }

    pub(crate) fn has_in_flight(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// See [`crate::Partition::stage`].
    pub(crate) fn stage(
        &self,
        state: &PartitionState,
        retries: &PendingRetries,
        batches: &mut [Bytes],
        wall: Wall,
    ) -> Result<Vec<Staged>, StageError> {
        let leader_epoch = state.leader_epoch(self.term).ok_or(StageError::NotLeading)?;
        let headers = parse_headers(batches)?;
        let bytes: usize = batches.iter().map(Bytes::len).sum();
        let in_flight_bytes = self.in_flight_bytes;
        // A request larger than the bound still passes when nothing is under way, or it could never pass.
        if in_flight_bytes > 0 && in_flight_bytes.saturating_add(bytes) > PARTITION_INFLIGHT_BYTES_MAX {
            return Err(StageError::Busy { in_flight_bytes });
        }
        self.check_sequences(state, retries, &headers, wall)?;
        let mut next_offset = self.next_offset;
        let mut out = Vec::with_capacity(batches.len());
        for (batch, header) in batches.iter_mut().zip(headers) {
            let mut own = BytesMut::from(std::mem::take(batch));
            if own.capacity() > own.len() {
                // The cache counts only the batch, and not the larger buffer that it would keep alive.
                own = BytesMut::from(&own[..]);
            }
            *batch = batch::place(own, next_offset, leader_epoch);
            let data = batch.clone();
            let last_offset = next_offset + i64::from(header.last_offset_delta);
            out.push(Staged { data, base_offset: next_offset, last_offset });
            next_offset = last_offset + 1;
        }
        Ok(out)
    }

    /// See [`crate::Partition::stage_restored`].
    pub(crate) fn stage_restored(&self, state: &PartitionState, batches: &[Bytes]) -> Result<Vec<Staged>, StageError> {
        let leader_epoch = state.leader_epoch(self.term).ok_or(StageError::NotLeading)?;
        if batches.is_empty() {
            return Err(BatchError::Empty.into());
        }
        if self.has_in_flight() {
            return Err(StageError::Busy { in_flight_bytes: self.in_flight_bytes });
        }
        let mut expected = self.next_offset;
        let stage = |batch: &Bytes| {
            let header = BatchHeader::parse(batch)?;
            let base_offset = header.base_offset;
            let last_offset = header.last_offset();
            if header.has_producer() || header.is_control() || last_offset < base_offset {
                return Err(BatchError::Attributes(header.attributes).into());
            }
            if base_offset != expected {
                return Err(StageError::NotNext { found: base_offset, expected });
            }
            expected = last_offset.saturating_add(1);
            Ok(Staged { data: batch::patch(batch, base_offset, leader_epoch)?, base_offset, last_offset })
        };
        batches.iter().map(stage).collect()
    }

    /// See [`crate::Partition::stage_marker`].
    pub(crate) fn stage_marker(
        &self,
        state: &PartitionState,
        marker: &Marker,
        wall: Wall,
    ) -> Result<Staged, StageError> {
        let leader_epoch = state.leader_epoch(self.term).ok_or(StageError::NotLeading)?;
        let ended = self.transactions.ended(state.transactions.as_deref(), marker);
        if let Some(offset) = ended.filter(|_| !planted(Plant::MarkersEndNextTransaction)) {
            return Err(StageError::Duplicate { base_offset: offset, last_offset: offset });
        }
        // An operator's marker has no number: only the epoch keeps it from ending a later transaction.
        let Marker { producer_id, epoch, number, .. } = *marker;
        let current = self.transactions.epoch(state.transactions.as_deref(), producer_id);
        if let Some(current) = current.filter(|current| number.is_none() && epoch < *current) {
            return Err(StageError::StaleProducerEpoch { producer_id, epoch, current });
        }
        let offset = self.next_offset;
        let data = batch::patch(&marker::encode(marker, wall), offset, leader_epoch)?;
        Ok(Staged { data, base_offset: offset, last_offset: offset })
    }

    /// Checks the sequences of all batches against what is applied, in flight, and earlier in the same request.
    fn check_sequences(
        &self,
        state: &PartitionState,
        retries: &PendingRetries,
        headers: &[BatchHeader],
        wall: Wall,
    ) -> Result<(), StageError> {
        let mut ahead: BTreeMap<i64, ProducerState> = BTreeMap::new();
        let mut duplicates: Option<(i64, i64)> = None;
        let mut fresh = false;
        let transactions = state.transactions.as_deref();
        for header in headers {
            let id = header.producer_id;
            if header.has_producer() {
                let last = self.transactions.epoch(transactions, id);
                if let Some(current) = last.filter(|current| header.producer_epoch < *current) {
                    return Err(stale(header, current));
                }
            }
            let past = ahead.get(&id).or_else(|| self.producer(state, id));
            let verdict = match past {
                Some(past) if header.has_producer() => past.judge(header),
                _ => Verdict::Next,
            };
            let sequence = header.base_sequence;
            let uncertain = past.is_none() || matches!(verdict, Verdict::OutOfOrder { .. });
            if uncertain && retries.block(header, wall) {
                return Err(StageError::EarlierFirst { producer_id: id, sequence });
            }
            match verdict {
                Verdict::Next => {
                    fresh = true;
                    if header.has_producer() {
                        self.transactions.check(transactions, header)?;
                        if headers.len() > 1 {
                            ahead.insert(id, ProducerState::record(past.cloned(), header));
                        }
                    }
                }
                Verdict::Duplicate { base_offset, last_offset } => {
                    duplicates = Some((duplicates.map_or(base_offset, |(first, _)| first), last_offset));
                }
                Verdict::OutOfOrder { expected } => {
                    mark(Mark::SequenceOutOfOrder);
                    return Err(StageError::OutOfOrderSequence { producer_id: id, sequence, expected });
                }
                Verdict::StaleEpoch { current } => return Err(stale(header, current)),
            }
            if fresh && duplicates.is_some() {
                mark(Mark::RequestPartlyRepeated);
                return Err(StageError::OutOfOrderSequence { producer_id: id, sequence, expected: sequence });
            }
        }
        match duplicates {
            Some((base_offset, last_offset)) => Err(StageError::Duplicate { base_offset, last_offset }),
            None => Ok(()),
        }
    }

    fn producer<'a>(&'a self, state: &'a PartitionState, id: i64) -> Option<&'a ProducerState> {
        let in_flight = self.producers.get(&id).filter(|_| !planted(Plant::InFlightSequencesIgnored));
        in_flight.map(|producer| &producer.state).or_else(|| state.producers.get(id))
    }

    /// See [`crate::Partition::staged`].
    pub(crate) fn staged(&mut self, state: &PartitionState, staged: &Staged, header: &BatchHeader) {
        assert_eq!(staged.base_offset, self.next_offset, "staged batches are handed over in order");
        assert!(staged.base_offset >= state.next_offset, "a leader assigns no offset below the high watermark");
        self.next_offset = staged.last_offset + 1;
        let bytes = staged.data.len();
        self.in_flight.push_back(InFlightBatch { base_offset: staged.base_offset, crc: header.crc, bytes });
        self.in_flight_bytes += bytes;
        if header.is_control() {
            let marker = marker::read(header, &staged.data).expect("stage_marker() made the batch");
            self.transactions.marker_staged(state.transactions.as_deref(), &marker, staged.base_offset);
        } else if header.has_producer() {
            let id = header.producer_id;
            match self.producers.get_mut(&id) {
                Some(producer) => {
                    producer.state.push(header);
                    producer.batches += 1;
                }
                None => {
                    let state = ProducerState::record(state.producers.get(id).cloned(), header);
                    self.producers.insert(id, InFlightProducer { state, batches: 1 });
                }
            }
        }
    }

    /// Takes an applied batch out of what is in flight. Under this leader's term, nothing else can come back.
    pub(crate) fn settle(&mut self, index: u64, term: u64, header: &BatchHeader) -> Result<(), ApplyError> {
        let found = InFlightBatch { base_offset: header.base_offset, crc: header.crc, bytes: header.bytes };
        if self.term != term || self.in_flight.front() != Some(&found) {
            return Err(ApplyError::Speculation { index });
        }
        self.in_flight.pop_front();
        self.in_flight_bytes -= found.bytes;
        if header.is_control() {
            self.transactions.marker_applied(header.producer_id, header.base_offset);
        } else if let Some(producer) = self.producers.get_mut(&header.producer_id) {
            producer.batches -= 1;
            if producer.batches == 0 {
                self.producers.remove(&header.producer_id);
            }
        }
        if self.in_flight.is_empty() {
            assert_eq!(self.in_flight_bytes, 0, "bytes are in flight only with a batch");
            assert!(self.producers.is_empty(), "a producer is in flight only with a batch");
        }
        Ok(())
    }

    /// The leadership is over: producers with batches in flight have to send them again before later ones.
    pub(crate) fn end(self, retries: &mut PendingRetries) {
        for (id, producer) in self.producers {
            for count in [producer.batches as usize, 1] {
                if let Some(base_sequence) = producer.state.first_of_last(count) {
                    retries.expect(id, producer.state.epoch, base_sequence, None);
                }
            }
        }
    }
}

fn stale(header: &BatchHeader, current: i16) -> StageError {
    mark(Mark::ProducerEpochStale);
    StageError::StaleProducerEpoch { producer_id: header.producer_id, epoch: header.producer_epoch, current }
}

fn parse_headers(batches: &[Bytes]) -> Result<Vec<BatchHeader>, StageError> {
    if batches.is_empty() {
        return Err(BatchError::Empty.into());
    }
    let mut headers = Vec::with_capacity(batches.len());
    for batch in batches {
        let header = BatchHeader::parse(batch)?;
        header.check_produced()?;
        headers.push(header);
    }
    Ok(headers)
}
