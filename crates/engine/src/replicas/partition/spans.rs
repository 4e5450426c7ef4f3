//! Retention needs the age and size of records without reading them. A span sums up a range of a partition's log, and
//! retention deletes in such steps.

use std::collections::VecDeque;

use archive::ArchiveFile;
use minicbor::{Decode, Encode};

/// Of one, unless [`Spans::limit`] says less.
const SPAN_BYTES: u64 = 1 << 20;

/// Producers choose the timestamps, and each archive file costs several syncs. So a file covers at least this many
/// milliseconds, and at least this part of a partition's spans in the WAL.
const FILE_TIME_MIN: i64 = 1_000;
const FILE_SHARE_MIN: usize = 64;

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
    pub fn of(file: &ArchiveFile) -> Span {
        let ArchiveFile { base_offset, next_offset, first_timestamp, max_timestamp, batch_bytes: bytes, .. } = *file;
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
        let retained = self.next_offset.abs_diff(offset.min(self.next_offset));
        self.bytes.saturating_mul(retained) / self.next_offset.abs_diff(self.base_offset).max(1)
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
    /// Each with the index of its first entry.
    spans: VecDeque<(u64, Span)>,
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
    pub fn add(&mut self, index: u64, next: Span) {
        let closed = std::mem::take(&mut self.closed);
        let long = |since| self.time_max.is_some_and(|max| next.max_timestamp.saturating_sub(since) >= max);
        match self.spans.back_mut() {
            Some((_, last)) if last.bytes < self.bytes_max && !long(last.first_timestamp) && !closed => {
                *last = last.and(next)
            }
            _ => self.spans.push_back((index, next)),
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
        let gone = self.spans.partition_point(|(_, span)| span.next_offset <= offset);
        self.spans.drain(..gone);
        if let Some((_, first)) = self.spans.front_mut().filter(|(_, first)| first.base_offset < offset) {
            // How much of it is left is not known: counted as nothing, it makes nobody delete too much.
            (first.base_offset, first.bytes) = (offset, 0);
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = &Span> {
        self.spans.iter().map(|(_, span)| span)
    }

    /// The last entry of an archive file that begins with entry `first`, if time limits it.
    pub fn last_of_file(&self, first: u64) -> Option<u64> {
        let at = self.spans.partition_point(|(index, _)| *index <= first).saturating_sub(1);
        let until = self.spans.get(at)?.1.first_timestamp.saturating_add(self.time_max?.max(FILE_TIME_MIN));
        let mut later = self.spans.iter().skip(at + self.spans.len().div_ceil(FILE_SHARE_MIN));
        later.find(|(_, span)| span.max_timestamp >= until).map(|(index, _)| index - 1)
    }

    pub fn clear(&mut self) {
        self.spans.clear();
    }

    /// Bytes of records below `offset`.
    pub fn bytes_below(&self, offset: i64) -> u64 {
        self.iter().take_while(|span| span.next_offset <= offset).map(|span| span.bytes).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The entries from 10 on, one for each second.
    fn spans(seconds: i64, time_max: Option<u64>) -> Spans {
        let mut spans = Spans::default();
        spans.limit(SPAN_BYTES, time_max);
        (0..seconds).for_each(|n| spans.add(10 + n as u64, Span::of_batch(n, n, n * 1_000, 100)));
        spans
    }

    #[test]
    fn archive_files_are_cut_by_time_but_not_into_crumbs() {
        let cut = spans(15, Some(5_000));
        assert_eq!([2, 14, 15, 20].map(|first| cut.last_of_file(first)), [Some(14), Some(14), Some(19), None]);
        assert_eq!(spans(15, None).last_of_file(10), None);
        assert_eq!(spans(6_400, Some(1)).last_of_file(10), Some(109));
    }
}
