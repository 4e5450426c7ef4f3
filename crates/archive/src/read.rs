//! Reads entries from archive files.
//!
//! A read needs the file's index to know where to begin. That costs a disk read of its own, so recent indexes are
//! cached.

mod indexed;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use base::simulation::{Plant, planted};
use base::{GroupId, ReplicaId};
use bytes::Bytes;
use journal::{DiskOpKind, FileId};
use minicbor::{Decode, Encode};
use stream::{BatchHeader, Seek};
use wire::{Entry, EntryKind};

use crate::Flaw;
use crate::archive_file::{
    ArchiveFile, HEAD_BYTES, Index, Parsed, SLOT_BYTES, Slot, check, claimed_index, parse, parse_index, seed,
};

/// The most indexes that are cached.
const INDEXES_MAX: usize = 256;
/// The most slots in all cached indexes together. A slot takes up to 48 bytes.
const SLOTS_MAX: usize = 256 << 10;

/// Entries to be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Range {
    pub group: GroupId,
    pub low: u64,
    /// The last entry to read. A compacted file ignores this bound, because it may have nothing left up to there.
    pub high: u64,
    /// What to begin with, instead of `low`.
    pub seek: Option<Seek>,
    /// A read returns at least one entry, even if that is larger.
    pub bytes_max: usize,
}

/// A read under way.
#[derive(Debug)]
pub(crate) struct Reading {
    pub token: u64,
    pub range: Range,
    pub file: FileId,
    seed: u32,
    pub archive_file: ArchiveFile,
    /// This is `None` while the index is being read.
    index: Option<Arc<Index>>,
    /// Where the read of an archive file's own records begins, and its length.
    data: Option<(u64, usize)>,
    /// The entry that is expected there. A compacted file may have a later one.
    expected: u64,
    progress: indexed::Progress,
    /// All records so far were verified where they were read.
    pub verified: bool,
}

impl Reading {
    pub(crate) fn plan(token: u64, range: Range, replica: ReplicaId, files: &[ArchiveFile]) -> Option<Reading> {
        let at = match range.seek {
            None => files.partition_point(|archive_file| archive_file.last < range.low),
            Some(Seek::Offset(offset)) => files.partition_point(|archive_file| archive_file.next_offset <= offset),
            Some(Seek::Timestamp(time, offset)) => {
                let holds = |archive_file: &ArchiveFile| {
                    archive_file.last >= range.low
                        && archive_file.max_timestamp >= time
                        && archive_file.next_offset > offset
                };
                files.iter().position(holds)?
            }
        };
        // The entries before the first archive file are deleted.
        let begins = |archive_file: &&ArchiveFile| match range.seek {
            None => archive_file.first <= range.low,
            Some(Seek::Offset(offset)) => archive_file.base_offset <= offset,
            Some(Seek::Timestamp(..)) => true,
        };
        let archive_file =
            files.get(at).filter(begins).filter(|it| it.first <= range.high || it.is_compacted())?.clone();
        let (file, seed) =
            (archive_file.file(range.group, replica), seed(range.group, replica, archive_file.identity()));
        Some(Reading {
            token,
            range,
            file,
            seed,
            archive_file,
            data: None,
            expected: 0,
            index: None,
            progress: indexed::Progress::default(),
            verified: true,
        })
    }

    pub(crate) fn lacks_index(&self) -> bool {
        self.index.is_none()
    }

    /// Whether the entry lies before what is wanted.
    fn passes(&self, entry: &Entry) -> bool {
        let Some(seek) = self.range.seek else { return entry.index < self.range.low };
        let header = crate::outline::header_of(entry);
        match (seek, header) {
            (_, None) => true,
            (Seek::Offset(offset), Some(header)) => {
                header.last_offset() < offset + i64::from(planted(Plant::ArchiveSeekSkips))
            }
            (Seek::Timestamp(time, offset), Some(header)) => {
                header.max_timestamp < time || header.last_offset() < offset
            }
        }
    }

    /// The slot to begin with.
    fn begin<Place>(&self, slots: &[Slot<Place>]) -> usize {
        match self.range.seek {
            None => slots.partition_point(|slot| slot.index <= self.range.low).saturating_sub(1),
            Some(Seek::Offset(offset)) => slots.partition_point(|slot| slot.base_offset <= offset).saturating_sub(1),
            Some(Seek::Timestamp(time, offset)) => {
                let first = slots.partition_point(|slot| slot.base_offset <= offset).saturating_sub(1);
                let late = slots.iter().skip(first).position(|slot| slot.max_timestamp >= time);
                first + late.unwrap_or(0)
            }
        }
    }
}

/// What cannot be read.
pub(crate) struct Damage {
    pub file: FileId,
    /// Place in the file.
    pub at: u64,
    pub reason: &'static str,
    pub lost: LostRecords,
    pub flaw: Option<Flaw>,
}

/// Records that cannot be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct LostRecords {
    /// Offset of the first.
    #[n(0)]
    pub first: i64,
    /// Offset after the last.
    #[n(1)]
    pub next: i64,
    /// Offset after the last record in their archive file. As long as the partition has the archive file, nobody can
    /// get all of its records.
    #[n(2)]
    pub segment_end: i64,
}

impl LostRecords {
    pub(crate) fn all_of(archive_file: &ArchiveFile) -> LostRecords {
        LostRecords {
            first: archive_file.base_offset,
            next: archive_file.next_offset,
            segment_end: archive_file.next_offset,
        }
    }
}

/// Which files are read, and their indexes.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    under_way: BTreeMap<FileId, usize>,
    indexes: BTreeMap<FileId, Arc<Index>>,
    /// The one that was read longest ago comes first.
    order: VecDeque<FileId>,
}

impl Reads {
    pub(crate) fn is_read(&self, file: FileId) -> bool {
        self.under_way.contains_key(&file)
    }

    pub(crate) fn cached_index(&self, file: FileId) -> Option<&Index> {
        self.indexes.get(&file).map(Arc::as_ref)
    }

    pub(crate) fn forget(&mut self, file: FileId) {
        self.indexes.remove(&file);
        self.order.retain(|cached| *cached != file);
    }

    /// What to read next.
    pub(crate) fn next(&mut self, reading: &mut Reading) -> DiskOpKind {
        let file = reading.file;
        self.hold(file);
        reading.index = reading.index.take().or_else(|| self.indexes.get(&file).cloned());
        match reading.index.clone().as_deref() {
            None => {
                let (offset, len) = reading.archive_file.index_range();
                DiskOpKind::Read { file, offset, len }
            }
            Some(Index::Extents(slots)) => reading.next_stretch(slots),
            Some(Index::Places(slots)) => {
                let (at, first) = slots.get(reading.begin(slots)).map_or((HEAD_BYTES, 0), |slot| (slot.at, slot.index));
                reading.expected = reading.expected.max(first);
                let len = bounded(&reading.archive_file, at, reading.range.bytes_max + SLOT_BYTES as usize);
                let (offset, len) = *reading.data.get_or_insert((at, len));
                DiskOpKind::ReadRecords { file, offset, len, check: check(reading.seed, len) }
            }
        }
    }

    /// Takes what was read. `None`: more is needed.
    ///
    /// # Errors
    /// If it is not what was written.
    pub(crate) fn take(&mut self, reading: &mut Reading, data: &Bytes) -> Result<Option<Vec<Entry>>, Damage> {
        self.release(reading.file);
        match reading.index.clone().as_deref() {
            Some(Index::Extents(slots)) => reading.take_stretch(slots, data),
            Some(Index::Places(slots)) => Reads::take_records(reading, slots, data),
            None => {
                let (file, archive_file) = (reading.file, &reading.archive_file);
                let Some(index) = parse_index(reading.seed, data).map(Arc::new) else {
                    return Err(Damage {
                        file,
                        at: archive_file.index_at,
                        reason: "the index has a wrong checksum",
                        lost: LostRecords::all_of(archive_file),
                        flaw: Some(Flaw::Index(archive_file.first)),
                    });
                };
                reading.index = Some(index.clone());
                self.cache_index(file, index);
                Ok(None)
            }
        }
    }

    fn take_records(reading: &mut Reading, slots: &[Slot], data: &Bytes) -> Result<Option<Vec<Entry>>, Damage> {
        let archive_file = &reading.archive_file;
        let (at, len) = reading.data.expect("records were read");
        let (mut rest, mut entries, mut bytes) = (data.clone(), Vec::new(), 0);
        // Offset after the last record that is sound.
        let (mut position, mut sound) = (at, archive_file.base_offset);
        let damaged = |at, sound, flaw, reason| {
            let next = slots.get(slots.partition_point(|slot| slot.at <= at));
            let begins =
                slots.iter().rev().find(|slot| slot.at <= at).map_or(sound, |slot| slot.base_offset.max(sound));
            let segment_end = archive_file.next_offset;
            let next = next.map_or(segment_end, |slot| slot.base_offset);
            Err(Damage { file: reading.file, at, reason, flaw, lost: LostRecords { first: begins, next, segment_end } })
        };
        let flaw = |expected: u64, record: &[u8]| {
            let index = if archive_file.is_compacted() { claimed_index(record)? } else { expected };
            (expected..=archive_file.last).contains(&index).then_some(Flaw::Entry(index))
        };
        if data.len() < len {
            return damaged(at + data.len() as u64, sound, None, "the file ends before its length");
        }
        while position < reading.archive_file.index_at {
            let (taken, parsed) = parse(reading.seed, &rest, reading.verified);
            if let Parsed::Entry(entry) = &parsed
                && entry.kind == EntryKind::Batch
                && let Ok(header) = BatchHeader::read(&entry.data)
            {
                sound = header.last_offset() + 1;
            }
            if let Parsed::Entry(entry) = &parsed {
                reading.expected = entry.index + 1;
            }
            match parsed {
                Parsed::Entry(entry) if entries.is_empty() && reading.passes(&entry) => {}
                Parsed::Entry(entry) => {
                    let full = bytes + entry.data.len() > reading.range.bytes_max && !entries.is_empty();
                    if full || entry.index > reading.range.high && !reading.archive_file.is_compacted() {
                        break;
                    }
                    bytes += entry.data.len();
                    entries.push(entry);
                }
                // What comes before the damage is good.
                Parsed::Short(_) | Parsed::Damaged if !entries.is_empty() => break,
                Parsed::Short(needed) => {
                    let len = bounded(&reading.archive_file, position, needed.max(SLOT_BYTES as usize));
                    if len < needed {
                        return damaged(
                            position,
                            sound,
                            flaw(reading.expected, &rest),
                            "an entry is longer than the file",
                        );
                    }
                    reading.data = Some((position, len));
                    return Ok(None);
                }
                Parsed::Index | Parsed::Damaged => {
                    return damaged(position, sound, flaw(reading.expected, &rest), "an entry has a wrong checksum");
                }
            }
            rest = rest.slice(taken..);
            position += taken as u64;
        }
        let by_time = matches!(reading.range.seek, Some(Seek::Timestamp(..)));
        if entries.is_empty() && !by_time {
            return damaged(position, sound, None, "it does not hold what its index says");
        }
        Ok(Some(entries))
    }

    pub(crate) fn hold(&mut self, file: FileId) {
        *self.under_way.entry(file).or_default() += 1;
    }

    pub(crate) fn release(&mut self, file: FileId) {
        if let Some(readers) = self.under_way.get_mut(&file) {
            *readers -= 1;
            if *readers == 0 {
                self.under_way.remove(&file);
            }
        }
    }

    fn cache_index(&mut self, file: FileId, index: Arc<Index>) {
        if self.indexes.insert(file, index).is_none() {
            self.order.push_back(file);
        }
        while (self.order.len() > INDEXES_MAX || self.indexes.values().map(|it| it.len()).sum::<usize>() > SLOTS_MAX)
            && let Some(oldest) = self.order.pop_front()
        {
            self.indexes.remove(&oldest);
        }
    }
}

/// So many bytes from `at` on, but no further than the entries go.
fn bounded(archive_file: &ArchiveFile, at: u64, len: usize) -> usize {
    len.min(usize::try_from(archive_file.index_at.saturating_sub(at)).unwrap_or(usize::MAX))
}
