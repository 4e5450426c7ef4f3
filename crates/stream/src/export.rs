//! Decides which batches of a partition go into a backup: every record that was committed when the export began.
//!
//! An export reads as a consumer of committed records does. Such a consumer stops at an open transaction, but committed
//! records may lie behind it. That part is read twice, first for the markers and then for the records.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use base::simulation::{Plant, planted};
use bytes::Bytes;

use crate::restored::without_producer;
use crate::{AbortedTransaction, BatchError, BatchHeader, Isolation, batch, marker};

/// The leader's answer to [`Export::next_read`].
#[derive(Clone, Debug, Default)]
pub struct Fetched {
    pub batches: Vec<Bytes>,
    pub log_start_offset: i64,
    pub high_watermark: i64,
    pub aborted: Vec<AbortedTransaction>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Pass {
    /// Below the last stable offset, the leader names the aborted transactions.
    #[default]
    Stable,
    /// The markers from this offset on are still to be read.
    Markers(i64),
    /// The markers decide.
    Unstable,
}

/// The export of one partition.
#[derive(Debug, Default)]
pub struct Export {
    /// Everything below this offset is exported.
    position: i64,
    end: i64,
    pass: Pass,
    /// By producer and offset: whether the marker commits.
    markers: BTreeMap<(i64, i64), bool>,
    /// Offsets at which damage may hide a marker.
    unreadable: BTreeSet<i64>,
    lost: Vec<Range<i64>>,
    open_at: Option<i64>,
    last_stable_batch: Option<BatchHeader>,
}

/// Whether compaction has removed records in this batch, or between `position` and it.
fn is_compacted(header: &BatchHeader, position: i64) -> bool {
    header.base_offset > position || header.record_count <= header.last_offset_delta
}

impl Export {
    /// An export from `position` to `end`, which is the partition's high watermark.
    #[must_use]
    pub fn new(position: i64, end: i64) -> Export {
        Export { position, end, ..Export::default() }
    }

    /// The offset below which everything is exported.
    #[must_use]
    pub fn position(&self) -> i64 {
        self.position
    }

    /// The offset of the first open transaction that was met. A later export has to read from there again.
    #[must_use]
    pub fn open_at(&self) -> Option<i64> {
        self.open_at
    }

    /// The last batch that was read before that.
    #[must_use]
    pub fn last_stable_batch(&self) -> Option<BatchHeader> {
        self.last_stable_batch
    }

    /// Where and how to read next; `None` at the end.
    #[must_use]
    pub fn next_read(&self) -> Option<(i64, Isolation)> {
        (self.position < self.end).then_some(match self.pass {
            Pass::Stable => (self.position, Isolation::ReadCommitted),
            Pass::Markers(offset) => (offset, Isolation::ReadUncommitted),
            Pass::Unstable => (self.position, Isolation::ReadUncommitted),
        })
    }

    /// The offsets that were left out, in order: damaged records, and those whose marker may be among the damaged.
    #[must_use]
    pub fn lost(&self) -> &[Range<i64>] {
        &self.lost
    }

    /// Passes over the damaged records that [`Export::next_read`] has met, up to `next`.
    pub fn skip_to(&mut self, next: i64) {
        if let Pass::Markers(offset) = self.pass {
            self.unreadable.insert(offset);
            self.pass = self.markers_from(next);
        } else {
            self.lost.push(self.position..next);
            self.position = next;
        }
    }

    fn markers_from(&self, offset: i64) -> Pass {
        if offset < self.end { Pass::Markers(offset) } else { Pass::Unstable }
    }

    /// Returns the batches that belong into the backup, without their producers.
    ///
    /// # Errors
    /// If a batch is damaged.
    pub fn take(&mut self, fetched: &Fetched) -> Result<Vec<Bytes>, BatchError> {
        if fetched.log_start_offset > self.position {
            self.position = fetched.log_start_offset;
            if std::mem::replace(&mut self.pass, Pass::Stable) != Pass::Stable || fetched.batches.is_empty() {
                return Ok(Vec::new());
            }
        }
        match self.pass {
            Pass::Stable if fetched.batches.is_empty() && planted(Plant::BackupEndsAtOpenTransaction) => {
                self.end = self.position;
            }
            Pass::Stable if fetched.batches.is_empty() => {
                self.open_at.get_or_insert(self.position);
                self.pass = Pass::Markers(self.position);
            }
            Pass::Markers(offset) => self.pass = self.take_markers(offset, &fetched.batches)?,
            Pass::Stable | Pass::Unstable => return self.take_records(fetched),
        }
        Ok(Vec::new())
    }

    fn take_markers(&mut self, mut offset: i64, batches: &[Bytes]) -> Result<Pass, BatchError> {
        for batch in batches {
            let header = BatchHeader::parse(batch)?;
            // Only stable records are compacted, so the transaction has ended meanwhile.
            if is_compacted(&header, offset) {
                return Ok(Pass::Stable);
            }
            if header.is_control() {
                self.markers.insert((header.producer_id, header.base_offset), marker::read(&header, batch)?.commit);
            }
            offset = offset.max(header.last_offset() + 1);
        }
        Ok(self.markers_from(offset))
    }

    fn take_records(&mut self, fetched: &Fetched) -> Result<Vec<Bytes>, BatchError> {
        let mut kept = Vec::new();
        for batch in &fetched.batches {
            let skips_at_end = planted(Plant::BackupSkipsBatchAtEnd);
            if self.position >= self.end && !skips_at_end {
                break;
            }
            let header = BatchHeader::parse(batch)?;
            if skips_at_end && header.base_offset == self.end {
                continue;
            }
            if header.last_offset() < self.position {
                continue;
            }
            if is_compacted(&header, self.position) {
                if std::mem::replace(&mut self.pass, Pass::Stable) == Pass::Unstable {
                    break;
                }
                // A value may have been removed for a newer one that lies behind the end.
                self.end = self.end.max(fetched.high_watermark);
            }
            batch::check_crc(batch, &header)?;
            self.position = header.last_offset() + 1;
            if self.open_at.is_none() {
                self.last_stable_batch = Some(header);
            }
            if header.is_control() || header.record_count == 0 {
                continue;
            }
            match self.is_committed(&header, fetched) {
                Some(true) => kept.push(without_producer(&header, batch)),
                Some(false) => {}
                None => self.lost.push(header.base_offset..self.position),
            }
        }
        Ok(kept)
    }

    /// `None` if damage may hide the batch's marker.
    fn is_committed(&self, header: &BatchHeader, fetched: &Fetched) -> Option<bool> {
        if self.pass == Pass::Stable {
            return Some(!fetched.aborted.iter().any(|aborted| aborted.includes(header)));
        }
        if !header.is_transactional() {
            return Some(true);
        }
        let later = (header.producer_id, header.base_offset)..(header.producer_id, i64::MAX);
        let marker = self.markers.range(later).next();
        let marker_offset = marker.map_or(i64::MAX, |((_, offset), _)| *offset);
        if self.unreadable.range(header.base_offset..marker_offset).next().is_some() {
            return None;
        }
        Some(marker.is_some_and(|(_, commit)| *commit))
    }
}

#[cfg(test)]
mod tests;
