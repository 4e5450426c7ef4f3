//! The search of one partition: which offset to read next, and what the batches from there contain.
//!
//! A log can only be read forwards, and the sizes of its records are unknown. To go backwards, we read a window of
//! offsets that ends where the last one began. It shrinks if one read does not reach its end, and grows while it fills
//! less than half a read.

use std::collections::VecDeque;
use std::ops::Range;

use engine::PartitionBatches;
use records::visible_records;
use stream::{BatchError, BatchHeader};

use super::{Match, Order, Query, READ_BYTES};
use crate::topic::decoding::decoded_at_once;

pub(super) struct PartitionScan<'a> {
    query: &'a Query,
    pub partition: usize,
    unread: Range<i64>,
    /// How many offsets there were to search at first.
    offsets: i64,
    window: i64,
    /// In the order of the search.
    pub found: VecDeque<Match>,
    /// Reading stops when `found` weighs this much.
    found_bytes_max: usize,
    /// The time of the last record that was looked at.
    reached_ms: Option<i64>,
    /// How many records are decoded and judged together.
    at_once: usize,
}

impl<'a> PartitionScan<'a> {
    pub fn new(query: &'a Query, partition: usize, unread: Range<i64>, partitions: usize) -> Self {
        let found_bytes_max = crate::limits::SEARCH_PAGE_BYTES_MAX / partitions;
        let at_once = decoded_at_once(partitions).min(if query.filter.is_empty() { query.limit } else { usize::MAX });
        let (window, found) = (query.limit as i64, VecDeque::new());
        let offsets = unread.end - unread.start;
        PartitionScan { query, partition, unread, offsets, window, found, found_bytes_max, reached_ms: None, at_once }
    }

    /// The offsets that a later call has to search.
    pub fn remaining(&self) -> Range<i64> {
        match (self.found.front(), self.query.order) {
            (None, _) => self.unread.clone(),
            (Some(next), Order::Newest) => self.unread.start..next.record.offset + 1,
            (Some(next), Order::Oldest) => next.record.offset..self.unread.end,
        }
    }

    pub fn searched(&self) -> i64 {
        let remaining = self.remaining();
        self.offsets - (remaining.end - remaining.start)
    }

    /// Of several partitions, the one with the lowest rank goes on.
    pub fn rank(&self) -> Option<i64> {
        let time = self.found.front().map(|next| next.record.timestamp_ms).or(self.reached_ms)?;
        Some(if self.query.order == Order::Newest { time.saturating_neg() } else { time })
    }

    pub fn next_offset(&self) -> i64 {
        match self.query.order {
            Order::Newest => self.unread.start.max(self.unread.end - self.window),
            Order::Oldest => self.unread.start,
        }
    }

    /// Takes what was read at [`next_offset`](Self::next_offset). Returns false if that was too far back.
    pub async fn on_read(&mut self, source: &dyn super::Source, read: &PartitionBatches) -> Result<bool, BatchError> {
        let from = self.next_offset();
        let parsed = read.batches.iter().map(|batch| Ok((BatchHeader::parse(batch)?, batch)));
        let mut batches = parsed.collect::<Result<Vec<_>, BatchError>>()?;
        // Without batches, the rest was removed or belongs to an open transaction.
        let to = batches.last().map_or(i64::MAX, |(last, _)| last.last_offset() + 1).clamp(from + 1, self.unread.end);
        batches.retain(|(header, _)| header.base_offset < to);
        let backwards = self.query.order == Order::Newest;
        if backwards && to < self.unread.end {
            self.window = ((to - from) * 3 / 4).max(1);
            return Ok(false);
        }
        let from = batches.first().map_or(from, |(first, _)| first.base_offset.clamp(self.unread.start, from));
        if backwards {
            batches.reverse();
            if batches.iter().map(|(_, batch)| batch.len()).sum::<usize>() < READ_BYTES as usize / 2 {
                self.window = (to - from).saturating_mul(2);
            }
        }

        let mut unpacked_bytes = 0;
        let mut waiting = Vec::new();
        for (header, batch) in batches {
            let mut records = visible_records(read, &header, batch)?;
            if backwards {
                records.reverse();
            }
            for (offset, record) in records.into_iter().filter(|(offset, _)| (from..to).contains(offset)) {
                unpacked_bytes += record.size();
                waiting.push((offset, record));
                if waiting.len() == self.at_once && self.judge(source, std::mem::take(&mut waiting)).await {
                    return Ok(true);
                }
            }
            // Compressed batches can hold a thousand times their size, and the clock is only read between reads.
            if unpacked_bytes > 16 * READ_BYTES as usize {
                self.judge(source, waiting).await;
                return Ok(true);
            }
        }
        if !self.judge(source, waiting).await {
            self.pass(from..to);
        }
        Ok(true)
    }

    /// Keeps the records that match. Returns whether that is enough for now.
    async fn judge(&mut self, source: &dyn super::Source, records: Vec<(i64, stream::record::Record)>) -> bool {
        let mut decoded = source.decode(&records).await.into_iter();
        let mut found_bytes: usize = self.found.iter().map(|it| it.weight).sum();
        for (offset, record) in &records {
            self.pass(*offset..offset + 1);
            self.reached_ms = Some(record.timestamp);
            let decoded = decoded.next().unwrap_or_default();
            if self.query.filter.matches(record, &decoded) {
                let preview_bytes = self.query.preview_bytes;
                let found =
                    Match::new(self.partition, *offset, record, preview_bytes).with_decoded(decoded, preview_bytes);
                found_bytes += found.weight;
                self.found.push_back(found);
                if self.found.len() >= self.query.limit || found_bytes >= self.found_bytes_max {
                    return true;
                }
            }
        }
        // Decoding a whole read can take seconds.
        records.len() == self.at_once && !source.has_time()
    }

    fn pass(&mut self, offsets: Range<i64>) {
        match self.query.order {
            Order::Newest => self.unread.end = offsets.start,
            Order::Oldest => self.unread.start = offsets.end,
        }
    }
}
