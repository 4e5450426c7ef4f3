//! Decides, without I/O, which records a consumer gets from a partition on this node.
//!
//! A reader is fed with [`Update`]s. It indexes every committed batch, keeps the recent ones in memory, and answers
//! fetches and offset lookups with a plan: bytes at hand, a range of the log to read, or nothing yet. Everything it
//! shows is committed.

use std::collections::VecDeque;
use std::sync::Arc;

use base::limits::PARTITION_TAIL_BYTES;
use bytes::Bytes;
use minicbor::{Decode, Encode};

use crate::batch::BatchError;
use crate::index::{BatchIndex, Place};
use crate::limits::FETCH_BATCHES_MAX;
use crate::tier::Tier;
use crate::{
    AbortedTransaction, ArchiveChange, ArchivedRange, BatchHeader, CommittedBatch, TransactionIndex, Update, scan,
};

/// One partition as its readers on this node see it.
#[derive(Clone, Debug)]
pub struct Reader {
    leader_epoch: Option<i32>,
    /// Offset after the last batch taken in: all that are handed in are committed.
    high_watermark: i64,
    local_start: i64,
    tier: Option<Arc<Tier>>,
    promoted_at: Option<i64>,
    last_index: u64,
    /// The compacted ranges come first.
    archived: VecDeque<ArchivedRange>,
    /// Below this offset only the archive knows which records are left.
    compacted_below: i64,
    /// Batches in the log, and perhaps the last ones in the archive.
    index: BatchIndex,
    tail: VecDeque<CommittedBatch>,
    tail_bytes: usize,
    tail_bytes_max: usize,
    transactions: TransactionIndex,
}

impl Default for Reader {
    fn default() -> Reader {
        Reader::new()
    }
}

/// An update that does not continue what the reader has: a bug of whoever sent it. The reader must be given up.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum UpdateError {
    #[error("batch at offset {found} does not continue the partition at {expected}")]
    Gap { found: i64, expected: i64 },
    #[error("batch at Raft index {found} does not come after {last}")]
    Index { found: u64, last: u64 },
    #[error("the high watermark moves to {found}, but the committed batches reach to {end}")]
    HighWatermark { found: i64, end: i64 },
    #[error("{kept} ranges of the archive are to stay, but only {known} are known")]
    Archive { kept: usize, known: usize },
}

/// Which records a consumer wants (its `isolation.level`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Isolation {
    /// All, whatever becomes of their transactions.
    ReadUncommitted,
    /// Those up to the first one that is undecided. [`Reader::decided`] says which of them to pass over.
    ReadCommitted,
}

/// Tells a reader of committed records where to end, and whether a copy of earlier ones is still true.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, minicbor::Encode, minicbor::Decode)]
pub struct Stability {
    #[n(0)]
    pub last_stable_offset: i64,
    #[n(1)]
    pub compacted_below: i64,
    /// The size of the compacted files, which changes when a pass removes only tombstones.
    #[n(2)]
    pub compacted_bytes: u64,
}

/// How to answer a fetch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FetchPlan {
    /// These batches, the first of which contains the offset. Empty only if the first batch exceeds the bytes allowed
    /// and one batch was not insisted on.
    Tail(Vec<Bytes>),
    /// Read entries `low..=high` of the partition's log, stop after `bytes_max` (one batch comes in any case), and
    /// answer with what came.
    ReadLog {
        low: u64,
        high: u64,
        bytes_max: u32,
        from_offset: i64,
        /// Set if the range only says where in the archive the offset is to be looked for.
        seek: Option<Seek>,
        /// What the batches in the range come to.
        bytes: usize,
    },
    /// Read from the [store](Reader::tier). One batch comes in any case.
    ReadTier {
        offset: i64,
        bytes_max: usize,
    },
    /// Nothing yet: the offset is the high watermark, or nothing from there on is decided.
    Wait,
    OutOfRange,
    /// This node does not lead the partition (now).
    NotLeader,
    /// The client knows an older leader.
    FencedEpoch,
    /// The client knows a newer leader than this node does.
    UnknownEpoch,
}

/// The first batch wanted of a range in the archive.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Seek {
    /// The one that holds this offset or, if compaction has removed that, the next one.
    #[n(0)]
    Offset(#[n(0)] i64),
    /// The first one with a record at or after this time, in milliseconds since 1970, and at or after this offset.
    #[n(1)]
    Timestamp(#[n(0)] i64, #[n(1)] i64),
}

/// An offset asked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ListQuery {
    /// First offset that can be read.
    Earliest,
    /// The high watermark.
    Latest,
    /// The last stable offset: what is the latest for a consumer of committed records.
    LastStable,
    /// The first record at or after this time, in milliseconds since 1970.
    Timestamp(i64),
    /// The record with the greatest timestamp.
    MaxTimestamp,
}

/// How to answer an offset lookup.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ListOffset {
    Found {
        offset: i64,
        /// -1: not asked for.
        timestamp: i64,
        /// -1: the partition is empty.
        leader_epoch: i32,
    },
    /// It is in the batch at this Raft index; hand its bytes (`data`, or read from the log) to
    /// [`Reader::look_into`].
    InBatch {
        index: u64,
        /// It is the first such batch at or behind that index.
        seek: Option<Seek>,
        leader_epoch: i32,
        data: Option<Bytes>,
    },
    /// No record is that late.
    NotFound,
    NotLeader,
    FencedEpoch,
    UnknownEpoch,
}

impl Reader {
    /// A reader that knows nothing and leads nothing.
    #[must_use]
    pub fn new() -> Reader {
        Reader::with_tail(PARTITION_TAIL_BYTES)
    }

    /// As [`Reader::new`], keeping that many bytes of recent batches in memory.
    #[must_use]
    pub fn with_tail(tail_bytes_max: usize) -> Reader {
        Reader {
            leader_epoch: None,
            high_watermark: 0,
            local_start: 0,
            tier: None,
            promoted_at: None,
            last_index: 0,
            archived: VecDeque::new(),
            compacted_below: 0,
            index: BatchIndex::default(),
            tail: VecDeque::new(),
            tail_bytes: 0,
            tail_bytes_max,
            transactions: TransactionIndex::default(),
        }
    }

    /// Applies an update from the partition's replica.
    ///
    /// # Errors
    /// It does not fit what came before.
    pub fn apply(&mut self, update: Update) -> Result<(), UpdateError> {
        if let Some(next) = update.reset {
            *self = Reader { high_watermark: next, ..Reader::with_tail(self.tail_bytes_max) };
        }
        if let Some(change) = update.archived {
            self.change_archive(change)?;
        }
        for batch in update.committed {
            self.push(batch)?;
        }
        let evicted = self.tail.iter().take_while(|batch| batch.index <= update.evict_through).count();
        self.tail_bytes -= self.tail.drain(..evicted).map(|batch| batch.data.len()).sum::<usize>();
        if update.evict_through > 0 && self.tail.capacity() > 4 * self.tail.len() {
            self.tail.shrink_to(2 * self.tail.len());
        }
        if update.high_watermark != self.high_watermark {
            return Err(UpdateError::HighWatermark { found: update.high_watermark, end: self.high_watermark });
        }
        self.leader_epoch = update.leader_epoch;
        self.transactions = update.transactions;
        self.tier = update.tier;
        self.promoted_at = update.promoted_at;
        if self.local_start != update.log_start_offset {
            self.local_start = update.log_start_offset;
            self.index.forget_below(update.log_start_offset);
        }
        let unchanged = self.local_start.max(self.compacted_below);
        while let Some(oldest) = self.tail.front().filter(|batch| batch.last_offset < unchanged) {
            self.tail_bytes -= oldest.data.len();
            self.tail.pop_front();
        }
        assert!(
            self.tail.back().is_none_or(|newest| newest.last_offset + 1 == self.high_watermark),
            "the batches in memory end at the high watermark"
        );
        Ok(())
    }

    fn change_archive(&mut self, ArchiveChange { kept, added }: ArchiveChange) -> Result<(), UpdateError> {
        let known = self.archived.len();
        let gone = known.checked_sub(kept).ok_or(UpdateError::Archive { kept, known })?;
        let compacted = added.iter().rfind(|range| range.compacted).map_or(0, |range| range.next_offset);
        self.compacted_below = self.compacted_below.max(compacted);
        if kept == 0 {
            // Most partitions have few files, for which this leaves no spare capacity.
            self.archived = added.into();
        } else {
            self.archived.drain(..gone);
            self.archived.extend(added);
        }
        self.index.forget_below(self.archived.back().map_or(0, |range| range.next_offset));
        Ok(())
    }

    fn push(&mut self, batch: CommittedBatch) -> Result<(), UpdateError> {
        if batch.base_offset != self.high_watermark || batch.last_offset < batch.base_offset {
            return Err(UpdateError::Gap { found: batch.base_offset, expected: self.high_watermark });
        }
        if batch.index <= self.last_index {
            return Err(UpdateError::Index { found: batch.index, last: self.last_index });
        }
        self.index.push(&batch);
        self.high_watermark = batch.last_offset + 1;
        self.last_index = batch.index;
        self.tail_bytes += batch.data.len();
        self.tail.push_back(batch);
        while self.tail_bytes > self.tail_bytes_max
            && let Some(oldest) = self.tail.pop_front()
        {
            self.tail_bytes -= oldest.data.len();
        }
        Ok(())
    }

    /// Offset after the last record that can be read.
    #[must_use]
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// First offset that can be read.
    #[must_use]
    pub fn log_start_offset(&self) -> i64 {
        self.tier.as_ref().map_or(self.local_start, |tier| tier.start)
    }

    /// The records in the store, while tiering is on.
    #[must_use]
    pub fn tier(&self) -> Option<&Arc<Tier>> {
        self.tier.as_ref()
    }

    /// See [`crate::Partition::promoted_at`].
    #[must_use]
    pub fn promoted_at(&self) -> Option<i64> {
        self.promoted_at
    }

    /// Whether the offset can be read only from the store.
    #[must_use]
    pub fn is_offloaded(&self, offset: i64) -> bool {
        offset < self.local_start && self.tier.as_ref().is_some_and(|tier| (tier.start..tier.end()).contains(&offset))
    }

    /// The greatest timestamp of the objects that have such offsets. It may be that of a deleted record.
    #[must_use]
    pub fn offloaded_max_timestamp(&self) -> Option<i64> {
        let tier = self.tier.as_ref().filter(|tier| tier.start < self.local_start)?;
        tier.pieces.iter().take_while(|it| it.base < self.local_start).map(|it| it.max_timestamp).max()
    }

    /// First offset that can be read from the disk.
    #[must_use]
    pub fn local_start_offset(&self) -> i64 {
        self.local_start
    }

    /// Offset below which compaction may have left gaps.
    #[must_use]
    pub fn compacted_below(&self) -> i64 {
        self.compacted_below
    }

    /// Offset below which all transactions are decided.
    #[must_use]
    pub fn last_stable_offset(&self) -> i64 {
        self.transactions.last_stable_offset(self.local_start, self.high_watermark)
    }

    #[must_use]
    pub fn stability(&self) -> Stability {
        Stability {
            last_stable_offset: self.last_stable_offset(),
            compacted_below: self.compacted_below,
            compacted_bytes: self.archived.iter().take_while(|range| range.compacted).map(|range| range.bytes).sum(),
        }
    }

    /// The offset below which a consumer may read.
    fn end(&self, isolation: Isolation) -> i64 {
        match isolation {
            Isolation::ReadUncommitted => self.high_watermark,
            Isolation::ReadCommitted => self.last_stable_offset(),
        }
    }

    /// Cuts the fetched batches at the last stable offset, and returns them with the aborted transactions among them.
    /// `offset` is the consumer's position, which may lie within the first batch.
    #[must_use]
    pub fn decided(&self, offset: i64, mut batches: Vec<Bytes>) -> (Vec<Bytes>, Vec<AbortedTransaction>) {
        // They were deleted while they were read, and nobody knows any more which of them were aborted.
        if offset < self.local_start {
            return (Vec::new(), Vec::new());
        }
        let stable = self.last_stable_offset();
        let header = |batch: &Bytes| BatchHeader::read(batch).ok();
        // Ranges of the archive may reach further than the plan knew.
        let undecided = |batch: &Bytes| header(batch).is_none_or(|header| header.base_offset >= stable);
        batches.truncate(batches.iter().position(undecided).unwrap_or(batches.len()));
        let end = batches.last().and_then(header).map(|last| last.last_offset() + 1);
        let aborted = end.map(|end| self.transactions.aborted(offset, end)).unwrap_or_default();
        (batches, aborted)
    }

    /// This node's leader epoch, while it leads and may serve reads.
    #[must_use]
    pub fn leader_epoch(&self) -> Option<i32> {
        self.leader_epoch
    }

    /// Bytes from `offset` to the last record that a consumer may have, counted no further than `enough`: whether a long poll is due.
    #[must_use]
    pub fn bytes_available(&self, isolation: Isolation, offset: i64, enough: usize) -> usize {
        let end = self.end(isolation);
        if self.is_offloaded(offset) {
            return enough;
        }
        if offset >= end || offset < self.local_start {
            return 0;
        }
        if self.tail.front().is_some_and(|batch| batch.base_offset <= offset) {
            return sum_until(enough, self.tail_between(offset, end).map(|batch| batch.data.len()));
        }
        if self.archived_range(offset).is_some() {
            return enough;
        }
        sum_until(
            enough,
            self.index
                .places_from(offset)
                .take_while(|place| place.base_offset < end)
                .map(|place| place.bytes as usize),
        )
    }

    /// Decides a fetch of about `bytes_max` bytes from `offset`; with `min_one`, one batch comes however large.
    /// `current_leader_epoch` is what the client believes, if it says (KIP-320).
    #[must_use]
    pub fn plan_fetch(
        &self,
        isolation: Isolation,
        offset: i64,
        bytes_max: usize,
        current_leader_epoch: Option<i32>,
        min_one: bool,
    ) -> FetchPlan {
        match self.compare_epoch(current_leader_epoch) {
            EpochCheck::Current => {}
            EpochCheck::NotLeader => return FetchPlan::NotLeader,
            EpochCheck::Fenced => return FetchPlan::FencedEpoch,
            EpochCheck::Unknown => return FetchPlan::UnknownEpoch,
        }
        self.plan_read(isolation, offset, bytes_max, min_one)
    }

    /// As [`Reader::plan_fetch`], whether this node leads or not. An offset that is out of range on a follower may be valid.
    #[must_use]
    pub fn plan_read(&self, isolation: Isolation, offset: i64, bytes_max: usize, min_one: bool) -> FetchPlan {
        if self.is_offloaded(offset) {
            return if bytes_max == 0 && !min_one {
                FetchPlan::Tail(Vec::new())
            } else {
                FetchPlan::ReadTier { offset, bytes_max }
            };
        }
        if offset < self.local_start || offset > self.high_watermark {
            return FetchPlan::OutOfRange;
        }
        let end = self.end(isolation);
        assert!(end <= self.high_watermark, "the last stable offset never exceeds the high watermark");
        if offset >= end {
            return FetchPlan::Wait;
        }
        if self.tail.front().is_some_and(|batch| batch.base_offset <= offset) {
            return FetchPlan::Tail(self.tail_from(offset, end, bytes_max, min_one));
        }
        if let Some(range) = self.archived_range(offset) {
            let bytes = bytes_max.min(usize::try_from(range.bytes).unwrap_or(usize::MAX));
            let bytes_max = u32::try_from(bytes_max).unwrap_or(u32::MAX);
            if bytes_max == 0 && !min_one {
                return FetchPlan::Tail(Vec::new());
            }
            let seek = Some(Seek::Offset(offset));
            let ArchivedRange { first: low, last: high, .. } = *range;
            return FetchPlan::ReadLog { low, high, bytes_max, from_offset: offset, seek, bytes };
        }
        let mut range: Option<(u64, u64)> = None;
        let mut bytes = 0usize;
        let places = self.index.places_from(offset).take_while(|place| place.base_offset < end);
        for (count, place) in places.enumerate() {
            let sum = bytes.saturating_add(place.bytes as usize);
            let insist = range.is_none() && min_one;
            if (sum > bytes_max && !insist) || count >= FETCH_BATCHES_MAX {
                break;
            }
            bytes = sum;
            range = Some((range.map_or(place.index, |(low, _)| low), place.index));
        }
        let bytes_max = u32::try_from(bytes_max).unwrap_or(u32::MAX);
        match range {
            Some((low, high)) => FetchPlan::ReadLog { low, high, bytes_max, from_offset: offset, seek: None, bytes },
            None => FetchPlan::Tail(Vec::new()),
        }
    }

    /// Most consumers are near the end, where a binary search would only miss the processor's cache.
    fn tail_between(&self, offset: i64, end: i64) -> impl Iterator<Item = &CommittedBatch> {
        let is_consumed = |batch: &CommittedBatch| batch.last_offset < offset;
        let first = match self.tail.iter().rev().take(8).position(is_consumed) {
            Some(unread) => self.tail.len() - unread,
            None => self.tail.partition_point(is_consumed),
        };
        self.tail.range(first..).take_while(move |batch| batch.base_offset < end)
    }

    fn tail_from(&self, offset: i64, end: i64, bytes_max: usize, min_one: bool) -> Vec<Bytes> {
        let mut out: Vec<Bytes> = Vec::new();
        let mut bytes = 0usize;
        for batch in self.tail_between(offset, end) {
            bytes = bytes.saturating_add(batch.data.len());
            let insist = out.is_empty() && min_one;
            if (bytes > bytes_max && !insist) || out.len() >= FETCH_BATCHES_MAX {
                break;
            }
            out.push(batch.data.clone());
        }
        out
    }

    /// Decides an offset lookup. `archive`: whether what has left the log may hold the answer. It may not where somebody looked:
    /// the records with the times that are known of it may be deleted.
    ///
    /// An answer at or above [`Reader::last_stable_offset`] is none for a consumer of committed records.
    #[must_use]
    pub fn list_offset(&self, query: ListQuery, current_leader_epoch: Option<i32>, archive: bool) -> ListOffset {
        let epoch = match (self.compare_epoch(current_leader_epoch), self.leader_epoch) {
            (EpochCheck::Current, Some(epoch)) => epoch,
            (EpochCheck::Fenced, _) => return ListOffset::FencedEpoch,
            (EpochCheck::Unknown, _) => return ListOffset::UnknownEpoch,
            _ => return ListOffset::NotLeader,
        };
        let place = match query {
            ListQuery::Earliest => {
                let offset = self.log_start_offset();
                let leader_epoch = self.index.epoch_at(offset).unwrap_or(-1);
                return ListOffset::Found { offset, timestamp: -1, leader_epoch };
            }
            ListQuery::Latest => {
                return ListOffset::Found { offset: self.high_watermark, timestamp: -1, leader_epoch: epoch };
            }
            ListQuery::LastStable => {
                return ListOffset::Found { offset: self.last_stable_offset(), timestamp: -1, leader_epoch: epoch };
            }
            // All are deleted. The index may still know the last of them.
            _ if self.local_start == self.high_watermark => None,
            _ if !archive => self.in_log(query),
            ListQuery::Timestamp(timestamp) => {
                if let Some(found) = self.archived_since(timestamp) {
                    return found;
                }
                self.in_log(query)
            }
            ListQuery::MaxTimestamp => {
                let place = self.in_log(query);
                let archived = self.archived_ranges().map(|range| range.max_timestamp).max();
                if let Some(greatest) = archived.filter(|time| *time >= 0 || self.compacted_below == 0)
                    && place.is_none_or(|place| place.max_timestamp <= greatest)
                    && let Some(found) = self.archived_since(greatest)
                {
                    return found;
                }
                place
            }
        };
        match place {
            Some(place) => ListOffset::InBatch {
                index: place.index,
                seek: None,
                leader_epoch: self.index.epoch_at(place.base_offset).unwrap_or(-1),
                data: self.in_tail(place.base_offset),
            },
            None => ListOffset::NotFound,
        }
    }

    /// The batch that holds the answer to a lookup by time, among those that have not left the log.
    fn in_log(&self, query: ListQuery) -> Option<Place> {
        let from = Some(self.local_start.max(self.compacted_below)).filter(|from| *from < self.high_watermark)?;
        match query {
            ListQuery::Timestamp(timestamp) => self.index.at_timestamp(timestamp, from),
            ListQuery::MaxTimestamp => self.index.max_timestamp(from),
            ListQuery::Earliest | ListQuery::Latest | ListQuery::LastStable => None,
        }
    }

    /// (offset, timestamp) of the record that `query` asks for, in the batch that [`Reader::list_offset`] named.
    ///
    /// This takes time for compressed records, at most that of uncompressing [`base::limits::TIME_LOOKUP_BYTES_MAX`]. If
    /// the record is not found in them, or the records do not hold what their header promises (older releases did not check
    /// that), a time lookup gives the batch's first record: the consumer may then see earlier records, and misses
    /// none. The lookup of the greatest timestamp gives the batch's last offset.
    ///
    /// # Errors
    /// The batch is damaged.
    pub fn look_into(query: ListQuery, batch: &Bytes) -> Result<(i64, i64), BatchError> {
        let header = BatchHeader::parse(batch)?;
        if header.has_append_time() {
            // Compaction may have removed its first records.
            let first = scan::find(&header, batch, i64::MIN).map_or(header.base_offset, |(offset, _)| offset);
            return Ok((first, header.max_timestamp));
        }
        let wanted = match query {
            ListQuery::Timestamp(timestamp) => timestamp,
            ListQuery::MaxTimestamp => header.max_timestamp,
            ListQuery::Earliest | ListQuery::Latest | ListQuery::LastStable => header.base_timestamp,
        };
        Ok(match (scan::find(&header, batch, wanted), query) {
            (Some(found), _) => found,
            (None, ListQuery::MaxTimestamp) => (header.last_offset(), header.max_timestamp),
            (None, _) => (header.base_offset, header.base_timestamp),
        })
    }

    /// Where in the archive an offset lies that is not in the index any more.
    fn archived_range(&self, offset: i64) -> Option<&ArchivedRange> {
        if self.index.first_offset().is_some_and(|first| first.max(self.compacted_below) <= offset) {
            return None;
        }
        self.archived.get(self.archived.partition_point(|range| range.next_offset <= offset))
    }

    /// Those with records that can be read.
    fn archived_ranges(&self) -> impl Iterator<Item = &ArchivedRange> {
        self.archived.iter().skip_while(|range| range.next_offset <= self.local_start)
    }

    fn archived_since(&self, timestamp: i64) -> Option<ListOffset> {
        let range = self.archived_ranges().find(|range| range.max_timestamp >= timestamp)?;
        let seek = Some(Seek::Timestamp(timestamp, self.local_start));
        Some(ListOffset::InBatch { index: range.first, seek, leader_epoch: -1, data: None })
    }

    fn in_tail(&self, base_offset: i64) -> Option<Bytes> {
        let at = self.tail.binary_search_by_key(&base_offset, |batch| batch.base_offset).ok()?;
        self.tail.get(at).map(|batch| batch.data.clone())
    }

    fn compare_epoch(&self, client: Option<i32>) -> EpochCheck {
        match (self.leader_epoch, client) {
            (None, _) => EpochCheck::NotLeader,
            (Some(mine), Some(theirs)) if theirs < mine => EpochCheck::Fenced,
            (Some(mine), Some(theirs)) if theirs > mine => EpochCheck::Unknown,
            _ => EpochCheck::Current,
        }
    }
}

fn sum_until(enough: usize, sizes: impl Iterator<Item = usize>) -> usize {
    let mut sum = 0;
    for size in sizes {
        sum += size;
        if sum >= enough {
            break;
        }
    }
    sum
}

enum EpochCheck {
    Current,
    NotLeader,
    Fenced,
    Unknown,
}
