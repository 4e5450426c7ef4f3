//! The entries of an indexed file lie in pinned WAL segments, among those of other groups. This module reads them, and
//! combines slots that are small or lie close together into one disk read.

use std::ops::Range;

use base::simulation::{Mark, mark};
use bytes::Bytes;
use journal::limits::{WAL_READ_GAP_BYTES, WAL_SCATTERED_PIECE_BYTES};
use journal::{DiskOpKind, Extent, FileId, segment_check, take_entry};
use stream::Seek;
use wire::Entry;

use super::{Damage, LostRecords, Reading};
use crate::Flaw;
use crate::archive_file::Slot;
use crate::outline::header_of;

/// How far a read has come.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The slots that are being read; none before the first read.
    stretch: Range<usize>,
    entries: Vec<Entry>,
    /// The bytes of their data.
    bytes: usize,
}

/// The bytes that each slot takes in a read that begins with the first.
fn spans(slots: &[Slot<Extent>]) -> impl Iterator<Item = Range<usize>> {
    slots.iter().map(|slot| {
        let start = (slot.at.offset - slots[0].at.offset) as usize;
        start..start + slot.at.bytes as usize
    })
}

impl Reading {
    /// Whether all of a slot is wanted, behind `planned` bytes that have yet to be read.
    fn has_room_for(&self, slot: &Slot<Extent>, planned: usize) -> bool {
        slot.index <= self.range.high && self.progress.bytes + planned + slot.at.bytes as usize <= self.range.bytes_max
    }

    /// The read of the next slot, and of those behind it that can be read along.
    pub(super) fn next_stretch(&mut self, slots: &[Slot<Extent>]) -> DiskOpKind {
        mark(Mark::KeptSegmentRead);
        let first = if self.progress.stretch.is_empty() { self.begin(slots) } else { self.progress.stretch.end };
        let (segment, mut bytes) = (slots[first].at.segment, slots[first].at.range());
        let (mut end, mut planned) = (first + 1, slots[first].at.bytes as usize);
        let mut pieces = 1;
        while let Some(slot) = slots.get(end)
            && slot.at.segment == segment
            && let is_far = slot.at.range().start - bytes.end > WAL_READ_GAP_BYTES
            && (!is_far || planned < pieces * WAL_SCATTERED_PIECE_BYTES)
            && self.has_room_for(slot, planned)
        {
            bytes.end = slot.at.range().end;
            planned += slot.at.bytes as usize;
            end += 1;
            pieces += usize::from(is_far);
        }
        self.progress.stretch = first..end;
        let check = segment_check(segment, spans(&slots[first..end]).collect());
        DiskOpKind::ReadRecords {
            file: FileId::Pinned(segment),
            offset: bytes.start,
            len: (bytes.end - bytes.start) as usize,
            check,
        }
    }

    /// Takes what was read. `None`: more is needed.
    pub(super) fn take_stretch(&mut self, slots: &[Slot<Extent>], data: &Bytes) -> Result<Option<Vec<Entry>>, Damage> {
        let stretch = self.progress.stretch.clone();
        let check = segment_check(slots[stretch.start].at.segment, spans(&slots[stretch.clone()]).collect());
        for (at, span) in stretch.clone().zip(check.places()) {
            let next = slots.get(at + 1).map_or(self.archive_file.next_offset, |next| next.base_offset);
            match self.take_slot(&slots[at], next, data.slice_ref(data.get(span).unwrap_or_default())) {
                Ok(true) => {}
                Err(damage) if self.progress.entries.is_empty() => return Err(damage),
                // The entries before any damage are good.
                Ok(false) | Err(_) => return self.finish(),
            }
        }
        let goes_on = |next| self.progress.entries.is_empty() || self.has_room_for(next, 0);
        if slots.get(stretch.end).is_some_and(goes_on) { Ok(None) } else { self.finish() }
    }

    /// Takes the wanted entries of a slot whose records end before offset `next`. Returns whether more are wanted.
    fn take_slot(&mut self, slot: &Slot<Extent>, next: i64, mut records: Bytes) -> Result<bool, Damage> {
        let mut lost = LostRecords { first: slot.base_offset, next, segment_end: self.archive_file.next_offset };
        for index in slot.index.. {
            let Some(entry) = take_entry(&mut records, slot.at.segment, (self.range.group, index), self.verified)
            else {
                let (file, at) = (FileId::Pinned(slot.at.segment), slot.at.range().end - records.len() as u64);
                return Err(Damage {
                    file,
                    at,
                    reason: "an entry is missing or has a wrong checksum",
                    lost,
                    flaw: Some(Flaw::Entry(index)),
                });
            };
            lost.first =
                header_of(&entry).map_or(lost.first, |header| header.last_offset().saturating_add(1).min(next));
            let is_first = self.progress.entries.is_empty();
            if index > self.range.high || !is_first && self.progress.bytes + entry.data.len() > self.range.bytes_max {
                return Ok(false);
            }
            if !is_first || !self.passes(&entry) {
                self.progress.bytes += entry.data.len();
                self.progress.entries.push(entry);
            }
            if records.is_empty() {
                break;
            }
        }
        Ok(true)
    }

    fn finish(&mut self) -> Result<Option<Vec<Entry>>, Damage> {
        if self.progress.entries.is_empty() && !matches!(self.range.seek, Some(Seek::Timestamp(..))) {
            let (reason, lost) = ("it does not hold what its index says", LostRecords::all_of(&self.archive_file));
            return Err(Damage { file: self.file, at: self.archive_file.index_at, reason, lost, flaw: None });
        }
        Ok(Some(std::mem::take(&mut self.progress.entries)))
    }
}
