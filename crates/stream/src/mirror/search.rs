//! Finds the last records that a source still has below an offset, by bisection.
//!
//! A mirror compares its last records with the source's. If compaction has removed them there, that proves nothing, and the
//! last ones that are left take their place.

use std::ops::Range;

use bytes::Bytes;

use super::cursor::{MirrorError, checked_header};
use super::source::Fetched;
use crate::batch::BatchError;
use crate::record::{Record, decode_batch};

#[derive(Debug)]
pub(super) struct Search {
    /// The offsets in which a later batch than `found` may lie.
    open: Range<i64>,
    /// The source has no records from the middle of `open` up to this offset.
    next: i64,
    found: Option<Bytes>,
}

impl Search {
    pub fn within(open: Range<i64>) -> Search {
        Search { next: open.start.midpoint(open.end), open, found: None }
    }

    pub fn fetch_offset(&self) -> i64 {
        self.next
    }

    /// Takes the answer to a fetch from [`Search::fetch_offset`]. Once the search has ended, it returns the records, if any.
    pub fn take(&mut self, fetched: &Fetched) -> Result<Option<Vec<(i64, Record)>>, MirrorError> {
        if fetched.start > self.next {
            self.narrow(fetched.start..self.open.end);
        } else {
            self.scan(fetched.records.clone())?;
        }
        if !self.open.is_empty() {
            return Ok(None);
        }
        Ok(Some(self.found.as_ref().map(decode_batch).transpose()?.unwrap_or_default()))
    }

    fn scan(&mut self, mut batches: Bytes) -> Result<(), MirrorError> {
        let mut has_records = false;
        while self.next < self.open.end {
            let header = match checked_header(&batches) {
                Err(MirrorError::Batch(BatchError::Truncated { .. })) => break,
                checked => checked?,
            };
            let batch = batches.split_to(header.bytes);
            if header.base_offset < self.open.end && header.record_count > 0 && !header.is_control() {
                self.found = Some(batch);
                has_records = true;
            }
            self.next = self.next.max(header.last_offset() + 1);
        }
        if has_records {
            self.narrow(self.next..self.open.end);
        } else if self.next >= self.open.end {
            self.narrow(self.open.start..self.open.start.midpoint(self.open.end));
        }
        Ok(())
    }

    fn narrow(&mut self, open: Range<i64>) {
        *self = Search { found: self.found.take(), ..Search::within(open) };
    }
}
