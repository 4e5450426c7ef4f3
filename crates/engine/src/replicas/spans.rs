//! What stands in the log of a partition, in pieces: deletion works in such steps.

use std::collections::VecDeque;

use archive::Segment;
use minicbor::{Decode, Encode};

/// Of one, unless [`Spans::limit`] says less.
const SPAN_BYTES: u64 = 1 << 20;

/// Some records that lie together.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub(crate) struct Span {
    #[n(0)]
    pub base_offset: i64,
    /// Offset after the last of them.
    #[n(1)]
    pub next_offset: i64,
    /// The greatest timestamp in their first batch, in milliseconds since 1970.
    #[n(2)]
    pub first_timestamp: i64,
    /// The greatest of all.
    #[n(3)]
    pub max_timestamp: i64,
    #[n(4)]
    pub bytes: u64,
}

impl Span {
    pub fn of(segment: &Segment) -> Span {
        let Segment { base_offset, next_offset, first_timestamp, max_timestamp, batch_bytes: bytes, .. } = *segment;
        Span { base_offset, next_offset, first_timestamp, max_timestamp, bytes }
    }

    pub fn of_batch(base_offset: i64, last_offset: i64, max_timestamp: i64, bytes: usize) -> Span {
        let (next_offset, bytes) = (last_offset + 1, bytes as u64);
        Span { base_offset, next_offset, first_timestamp: max_timestamp, max_timestamp, bytes }
    }

    /// The bytes of its records from `offset` on, assuming that all have the same size.
    pub fn bytes_from(self, offset: i64) -> u64 {
        if offset <= self.base_offset {
            return self.bytes;
        }
        let kept = self.next_offset.abs_diff(offset.min(self.next_offset));
        self.bytes.saturating_mul(kept) / self.next_offset.abs_diff(self.base_offset).max(1)
    }

    /// With the records that follow.
    pub fn and(self, next: Span) -> Span {
        let max_timestamp = self.max_timestamp.max(next.max_timestamp);
        Span { next_offset: next.next_offset, max_timestamp, bytes: self.bytes + next.bytes, ..self }
    }
}

/// All of a log, oldest first.
#[derive(Debug)]
pub(crate) struct Spans {
    /// A piece is complete when it has so many bytes.
    bytes_max: u64,
    spans: VecDeque<Span>,
    /// The last one takes no more.
    closed: bool,
    /// No span covers more time than this, in milliseconds.
    time_max: Option<i64>,
}

impl Default for Spans {
    fn default() -> Spans {
        Spans { bytes_max: SPAN_BYTES, spans: VecDeque::new(), closed: false, time_max: None }
    }
}

impl Spans {
    /// Adds the next records.
    pub fn add(&mut self, next: Span) {
        let closed = std::mem::take(&mut self.closed);
        let long = |since| self.time_max.is_some_and(|max| next.max_timestamp.saturating_sub(since) >= max);
        match self.spans.back_mut() {
            Some(last) if last.bytes < self.bytes_max && !long(last.first_timestamp) && !closed => {
                *last = last.and(next)
            }
            _ => self.spans.push_back(next),
        }
    }

    /// The next records begin a span of their own, because those so far are about to leave the log.
    pub fn close(&mut self) {
        self.closed = true;
    }

    /// From now on, spans are complete at these bytes and cover no more than that time, in milliseconds: otherwise records that
    /// come in one by one would keep old ones.
    pub fn limit(&mut self, bytes_max: u64, time_max: Option<u64>) {
        self.bytes_max = bytes_max.min(SPAN_BYTES);
        self.time_max = time_max.map(|ms| i64::try_from(ms).unwrap_or(i64::MAX));
    }

    /// Records below `offset` have left the log.
    pub fn forget_below(&mut self, offset: i64) {
        let gone = self.spans.partition_point(|span| span.next_offset <= offset);
        self.spans.drain(..gone);
        if let Some(first) = self.spans.front_mut().filter(|first| first.base_offset < offset) {
            // How much of it is left is not known: counted as nothing, it makes nobody delete too much.
            (first.base_offset, first.bytes) = (offset, 0);
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = &Span> {
        self.spans.iter()
    }

    pub fn clear(&mut self) {
        self.spans.clear();
    }

    /// Bytes of records below `offset`.
    pub fn bytes_below(&self, offset: i64) -> u64 {
        self.spans.iter().take_while(|span| span.next_offset <= offset).map(|span| span.bytes).sum()
    }
}
