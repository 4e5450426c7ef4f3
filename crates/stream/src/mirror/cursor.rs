//! Decides what a mirror does with the answers of its source.

use std::collections::BTreeSet;
use std::ops::Range;

use base::Wall;
use base::limits::LARGE_BATCH_BYTES_MAX;
use base::simulation::{Plant, planted};
use bytes::Bytes;

use super::search::Search;
use super::source::{EpochEnd, Fetched};
use super::{MirrorRequest, MirrorState, MirrorStatus, SourceMark};
use crate::batch::{self, BatchError, BatchHeader};
use crate::record::{Record, decode_batch};
use crate::restored::{without_gaps, without_producer};

/// A gap takes an empty batch for every 2^31 offsets, so this bounds their number.
const OFFSET_MAX: i64 = 1 << 46;
const APPEND_BATCHES_MAX: usize = 512;
/// A compacted mirror renews its mark so often within `delete.retention.ms`, ...
const MARKS_PER_RETENTION: u64 = 16;
/// ... but no more often than this.
const MARK_INTERVAL_MIN_MS: u64 = 1_000;

/// The reason why a mirror cannot continue.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum MirrorError {
    #[error("the source has lost its records from offset {from} on, and the copy reaches to {end}")]
    Truncated { from: i64, end: i64 },
    #[error("the source has lost records that were copied, and has others at their offsets")]
    Diverged,
    #[error(
        "the copy was behind for longer than delete.retention.ms, so it may have missed tombstones (raise that setting at the source)"
    )]
    MissedTombstones,
    #[error("the source's decided records end at offset {stable}, and the copy reaches to {end}")]
    Behind { stable: i64, end: i64 },
    #[error("the source cannot read its records at offset {0}; its own status says why")]
    Unreadable(i64),
    #[error("the source has offsets beyond {OFFSET_MAX}")]
    Offset,
    #[error("the source's next batch cannot be copied: {0}")]
    Batch(#[from] BatchError),
}

impl MirrorError {
    /// Whether the copy differs from the source, whatever the source sends later.
    #[must_use]
    pub fn is_final(&self) -> bool {
        matches!(self, MirrorError::Truncated { .. } | MirrorError::Diverged | MirrorError::MissedTombstones)
    }
}

/// The work that follows from one fetch.
#[derive(Debug, Default)]
pub struct Copied {
    /// The source deleted these offsets before they were copied.
    pub missed: Option<Range<i64>>,
    /// Each must succeed before the next is sent.
    pub requests: Vec<MirrorRequest>,
}

/// A mirror's place in the log of one leader of its source. It is void after any error, or if one of its requests fails.
#[derive(Debug)]
pub struct Cursor {
    /// The mirror will have this status after the requests so far.
    mirror: MirrorStatus,
    mark: SourceMark,
    source_start: i64,
    /// The source had this last stable offset at this time.
    goal: Option<(i64, Wall)>,
    comparison: Comparison,
}

/// How far the end of the copy has been compared with the source. No list of records is empty.
#[derive(Debug, Default)]
enum Comparison {
    /// The copy's last records wait for the source's.
    Copied(Vec<(i64, Record)>),
    /// The source has compacted those away.
    Searching(Search),
    /// The last records that the source has left below them wait for the copy's.
    Left(Vec<(i64, Record)>),
    #[default]
    Done,
}

impl Cursor {
    /// `epoch_end` is the offset at which the epoch of the mirror's mark ends, according to the leader of `epoch`.
    ///
    /// # Errors
    /// If that leader lacks records that were copied.
    pub fn new(
        mirror: MirrorStatus,
        epoch: i32,
        epoch_end: Option<EpochEnd>,
        now: Wall,
    ) -> Result<Cursor, MirrorError> {
        let mark =
            SourceMark { epoch, ..mirror.mark.unwrap_or(SourceMark { current_at: now, ..SourceMark::default() }) };
        match epoch_end.filter(|_| !planted(Plant::LinkIgnoresEpochs)) {
            Some(found) if found.offset < mirror.end => {
                return Err(MirrorError::Truncated { from: found.offset, end: mirror.end });
            }
            Some(found) if Some(found.epoch) < mark.batch_epoch => return Err(MirrorError::Diverged),
            _ => {}
        }
        Ok(Cursor { mirror, mark, source_start: 0, goal: None, comparison: Comparison::Done })
    }

    /// The link has known this partition since it was empty, so whatever its source lacks at the first look was missed.
    pub fn expect_all_records(&mut self) {
        self.mark.first_start.get_or_insert(0);
    }

    /// Nothing is copied until the source has shown the same at the offsets of the copy's last records. Epochs do not tell a
    /// source that came back from a snapshot, because it goes through the same ones again.
    pub fn expect_records(&mut self, last: Vec<(i64, Record)>) {
        self.comparison = if last.is_empty() { Comparison::Done } else { Comparison::Copied(last) };
    }

    /// An offset up to which the caller must read the copy's last batch with records, for [`Cursor::compare_earlier`].
    #[must_use]
    pub fn earlier_offset(&self) -> Option<i64> {
        let Comparison::Left(there) = &self.comparison else { return None };
        there.last().map(|(offset, _)| *offset)
    }

    /// # Errors
    /// If the source has other records at the offsets of these.
    pub fn compare_earlier(&mut self, here: &[(i64, Record)]) -> Result<(), MirrorError> {
        let Comparison::Left(there) = std::mem::take(&mut self.comparison) else { return Ok(()) };
        if common(here, &there).any(|(own, other)| own != other) { Err(MirrorError::Diverged) } else { Ok(()) }
    }

    #[must_use]
    pub fn is_confirmed(&self) -> bool {
        matches!(self.comparison, Comparison::Done)
    }

    /// Whether it fetches earlier records, which say nothing of how far the copy is.
    #[must_use]
    pub fn is_searching(&self) -> bool {
        matches!(self.comparison, Comparison::Searching(_))
    }

    #[must_use]
    pub fn end(&self) -> i64 {
        self.mirror.end
    }

    #[must_use]
    pub fn fetch_offset(&self) -> i64 {
        match &self.comparison {
            Comparison::Copied(records) | Comparison::Left(records) => records[records.len() - 1].0,
            Comparison::Searching(search) => search.fetch_offset(),
            Comparison::Done => self.mirror.end.max(self.source_start),
        }
    }

    /// Takes the answer to a fetch that was under way `during` that time. `tombstones_ms` is the `delete.retention.ms` of a
    /// compacted topic.
    ///
    /// # Errors
    /// See [`MirrorError`].
    pub fn take(
        &mut self,
        fetched: &Fetched,
        during: Range<Wall>,
        tombstones_ms: Option<u64>,
    ) -> Result<Copied, MirrorError> {
        let from = self.mirror.end;
        if fetched.is_damaged {
            // The link skips comparing records that the source cannot read. It may hold their last copy.
            let was_compared = !matches!(std::mem::take(&mut self.comparison), Comparison::Done);
            return was_compared.then(Copied::default).ok_or(MirrorError::Unreadable(self.fetch_offset()));
        }
        if fetched.is_out_of_range && fetched.end < from {
            return Err(MirrorError::Truncated { from: fetched.end, end: from });
        }
        // The answers of a search begin anywhere, so nothing is copied from them.
        if let Comparison::Searching(search) = &mut self.comparison {
            if let Some(mut there) = search.take(fetched)? {
                there.retain(|(offset, _)| *offset < from);
                self.comparison = if there.is_empty() { Comparison::Done } else { Comparison::Left(there) };
            }
            return Ok(Copied::default());
        }
        self.confirm(fetched)?;
        if !self.is_confirmed() {
            return Ok(Copied::default());
        }
        self.source_start = fetched.start;
        let Committed { batches, mut end, is_compacted, epoch } = committed(fetched, from)?;
        self.mark.batch_epoch = self.mark.batch_epoch.max(epoch);
        let wanted_from = from.max(*self.mark.first_start.get_or_insert(fetched.start));
        // Otherwise the start may lie within a batch, which has to be copied whole.
        if fetched.start == fetched.end {
            end = end.max(fetched.start);
        }
        if end > OFFSET_MAX {
            return Err(MirrorError::Offset);
        }
        if let Some((_, time)) = self.goal.take_if(|(offset, _)| *offset <= from) {
            self.mark.current_at = time;
        }
        if from <= fetched.start {
            self.mark.current_at = during.start;
        } else if is_compacted
            && tombstones_ms.is_some_and(|ms| self.mark.current_at.0.saturating_add_unsigned(ms) < during.end.0)
        {
            return Err(MirrorError::MissedTombstones);
        }
        self.goal.get_or_insert((fetched.stable, during.start));

        let mut requests = Vec::from_iter(self.renew_mark(tombstones_ms));
        requests.extend(
            without_gaps(&batches, from, end)?.chunks(APPEND_BATCHES_MAX).map(|it| MirrorRequest::Append(it.to_vec())),
        );
        assert!(end >= from, "a mirror goes back from offset {from} to {end}");
        self.mirror.end = end;
        let start = fetched.start.min(end);
        if start > self.mirror.start {
            self.mirror.start = start;
            requests.push(MirrorRequest::StartAt(start));
        }
        Ok(Copied { missed: (wanted_from < start).then_some(wanted_from..start), requests })
    }

    fn confirm(&mut self, fetched: &Fetched) -> Result<(), MirrorError> {
        let Comparison::Copied(here) = &self.comparison else { return Ok(()) };
        let last = self.fetch_offset();
        if last < fetched.start {
            // The source has deleted them, so there is nothing to compare.
            self.comparison = Comparison::Done;
            return Ok(());
        }
        if fetched.stable <= last {
            return Err(MirrorError::Behind { stable: fetched.stable, end: self.mirror.end });
        }
        let header = match checked_header(&fetched.records) {
            // Other partitions have filled the answer.
            Err(MirrorError::Batch(BatchError::Truncated { .. })) => return Ok(()),
            checked => checked?,
        };
        // Compaction may have removed records on either side, so only those that both have are compared.
        let there = decode_batch(&fetched.records.slice(..header.bytes))?;
        if common(here, &there).any(|(own, other)| header.is_control() || own != other) {
            return Err(MirrorError::Diverged);
        }
        let earlier = fetched.start.max(self.mirror.start)..last;
        let is_proved = common(here, &there).next().is_some() || planted(Plant::LinkTrustsCompactedEnd);
        self.comparison = if is_proved || earlier.is_empty() {
            Comparison::Done
        } else {
            Comparison::Searching(Search::within(earlier))
        };
        Ok(())
    }

    fn renew_mark(&mut self, tombstones_ms: Option<u64>) -> Option<MirrorRequest> {
        let interval = tombstones_ms.map_or(u64::MAX, |ms| (ms / MARKS_PER_RETENTION).max(MARK_INTERVAL_MIN_MS));
        let mark = self.mark;
        if self.mirror.mark.is_some_and(|old| {
            SourceMark { current_at: mark.current_at, ..old } == mark
                && old.current_at.0.abs_diff(mark.current_at.0) < interval
        }) {
            return None;
        }
        self.mirror.mark = Some(mark);
        Some(MirrorRequest::Set(MirrorState::Following(mark)))
    }
}

/// The pairs of records with the same offset.
fn common<'a>(here: &'a [(i64, Record)], there: &'a [(i64, Record)]) -> impl Iterator<Item = (&'a Record, &'a Record)> {
    there.iter().filter_map(|(offset, record)| {
        let place = here.binary_search_by_key(offset, |(offset, _)| *offset).ok()?;
        Some((&here[place].1, record))
    })
}

/// A consumer of committed records gets this from a fetch.
struct Committed {
    batches: Vec<Bytes>,
    end: i64,
    /// Compaction has removed records below `end`.
    is_compacted: bool,
    /// The last batch has this leader epoch.
    epoch: Option<i32>,
}

fn committed(fetched: &Fetched, from: i64) -> Result<Committed, MirrorError> {
    let mut out = Committed { batches: Vec::new(), end: from, is_compacted: false, epoch: None };
    let mut aborted = BTreeSet::from_iter(fetched.aborted.iter().copied()).into_iter().peekable();
    let mut aborting = BTreeSet::new();
    let mut rest = fetched.records.clone();
    loop {
        let header = match checked_header(&rest) {
            Err(MirrorError::Batch(BatchError::Truncated { .. })) => break,
            // The next fetch begins with that batch.
            Err(_) if out.end > from => break,
            checked => checked?,
        };
        let batch = rest.split_to(header.bytes);
        while let Some((_, producer)) = aborted.next_if(|(first, _)| *first <= header.last_offset()) {
            aborting.insert(producer);
        }
        let is_aborted =
            header.is_transactional() && aborting.contains(&header.producer_id) && !planted(Plant::LinkCopiesAborted);
        if header.is_control() {
            aborting.remove(&header.producer_id);
        } else if header.base_offset < out.end {
            // The copy ends between batches, so only a gap of the same log can reach across its end.
            if decode_batch(&batch)?.last().is_some_and(|(offset, _)| *offset >= out.end) {
                return Err(MirrorError::Truncated { from: header.base_offset, end: out.end });
            }
        } else if header.record_count > 0 && !is_aborted {
            out.batches.push(without_producer(&header, &batch));
        }
        if header.last_offset() >= out.end {
            out.is_compacted |= header.base_offset > out.end || header.record_count <= header.last_offset_delta;
            out.end = header.last_offset() + 1;
            out.epoch = Some(header.leader_epoch);
        }
    }
    Ok(out)
}

pub(super) fn checked_header(batches: &[u8]) -> Result<BatchHeader, MirrorError> {
    let header = BatchHeader::read(batches)?;
    if header.bytes > LARGE_BATCH_BYTES_MAX {
        return Err(BatchError::TooLarge { bytes: header.bytes, max: LARGE_BATCH_BYTES_MAX }.into());
    }
    if !(0..=OFFSET_MAX).contains(&header.base_offset) {
        return Err(MirrorError::Offset);
    }
    header.compression()?;
    batch::check_crc(&batches[..header.bytes], &header)?;
    Ok(header)
}
