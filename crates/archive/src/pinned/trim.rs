//! Erases the unused parts of a pinned WAL segment.
//!
//! One retained entry would otherwise preserve the whole file: deleted entries, those that were copied elsewhere, and
//! those of `__meta`. Trimming punches holes over all entries that no index names, which erases them and frees their
//! space.
//!
//! Afterwards a note replaces the file's header: "musterKT", the WAL segment's number u64, and the bytes of the
//! remaining shares u64. Shares are never added, so the next process can tell from the note whether it has to trim
//! again. `tar` and `rsync -a` copy the note but fill the holes, so a file that has none is trimmed in spite of it.

use std::ops::Range;

use base::simulation::{Mark, Plant, mark, planted};
use bytes::Bytes;
use journal::{BLOCK_BYTES, DiskDone, DiskError, DiskOpKind, Extent, FileId};

use crate::archive_file::{Index, Slot, parse_index};
use crate::{Archive, Output, Purpose};

/// Filled holes are punched again only if they may be this part of the file.
const WASTE_SHARE: u64 = 16;

#[derive(Clone, Copy, Debug)]
enum Step {
    ReadingNote,
    Measuring,
    ReadingIndex(FileId),
    Punching,
    WritingNote,
}

#[derive(Debug)]
pub(super) struct Trim {
    pub segment: u64,
    file_bytes: u64,
    step: Step,
    /// The owners whose indexes have yet to be read.
    unread: Vec<FileId>,
    /// The runs of the others, and the bytes of their records.
    runs: Vec<Range<u64>>,
    bytes: u64,
}

fn note(segment: u64, bytes: u64) -> Bytes {
    [*b"musterKT", segment.to_le_bytes(), bytes.to_le_bytes()].concat().into()
}

impl Trim {
    fn protect(&mut self, slots: &[Slot<Extent>]) {
        for (at, extent) in slots.iter().map(|slot| slot.at).filter(|it| it.segment == self.segment).enumerate() {
            self.bytes += u64::from(extent.bytes);
            match self.runs.last_mut().filter(|_| at > 0 && extent.continues) {
                Some(run) => run.end = extent.range().end,
                None => self.runs.push(extent.range()),
            }
        }
    }

    fn holes(&mut self) -> Vec<Range<u64>> {
        self.runs.sort_by_key(|run| run.start);
        let starts = [BLOCK_BYTES].into_iter().chain(self.runs.iter().map(|run| run.end));
        let ends = self.runs.iter().map(|run| run.start).chain([self.file_bytes]);
        starts.zip(ends).map(|(start, end)| start..end.min(self.file_bytes)).filter(|hole| !hole.is_empty()).collect()
    }
}

impl Archive {
    pub(super) fn begin_trim(&mut self, segment: u64) {
        let Some(file) = self.pinned.files.get_mut(&segment) else { return };
        file.awaits_trim = false;
        let file_bytes = file.retired.expect("only a retired segment is trimmed");
        let owners = if planted(Plant::TrimForgetsOwner) { 1 } else { usize::MAX };
        let unread = file.shares.keys().copied().take(owners).collect();
        let trim = Trim { segment, file_bytes, step: Step::ReadingNote, unread, runs: Vec::new(), bytes: 0 };
        let read = DiskOpKind::Read { file: FileId::Pinned(segment), offset: 0, len: note(0, 0).len() };
        self.trim_on(trim, Step::ReadingNote, read);
    }

    fn trim_on(&mut self, trim: Trim, step: Step, op: DiskOpKind) {
        self.pinned.trim = Some(Trim { step, ..trim });
        self.issue(op, Purpose::Trim);
    }

    pub(crate) fn trim_step_done(&mut self, result: Result<DiskDone, DiskError>) {
        let trim = self.pinned.trim.take().expect("a step belongs to a trim");
        let segment = trim.segment;
        self.pinned.failed = false;
        if let Step::ReadingIndex(file) = trim.step {
            self.reads.release(file);
        }
        match (trim.step, result) {
            (Step::ReadingNote, Ok(DiskDone::Data(found))) => {
                let used = self.pinned.files[&segment].shares.values().sum();
                if found != note(segment, used) {
                    self.read_next_index(trim);
                } else if used < trim.file_bytes - trim.file_bytes / WASTE_SHARE {
                    self.trim_on(trim, Step::Measuring, DiskOpKind::Measure { file: FileId::Pinned(segment) });
                }
            }
            (Step::Measuring, Ok(DiskDone::Allocated(bytes))) => {
                if bytes >= trim.file_bytes {
                    self.read_next_index(trim);
                }
            }
            (Step::ReadingIndex(file), Ok(DiskDone::Data(data))) => self.index_was_read(trim, file, &data),

            (Step::Punching, Ok(_)) => {
                mark(Mark::KeptSegmentTrimmed);
                let data = vec![note(segment, trim.bytes)];
                let write = DiskOpKind::Write { file: FileId::Pinned(segment), offset: 0, data, sync: true };
                self.trim_on(trim, Step::WritingNote, write);
            }
            (Step::WritingNote, Ok(_)) => {}
            (Step::ReadingNote | Step::Measuring | Step::ReadingIndex(_), _) | (_, Err(DiskError::Full)) => {
                self.pinned.failed = true;
                self.pinned.changed.insert(segment);
            }
            (_, Err(error)) => self.outputs.push_back(Output::Failed(error.to_string())),
        }
        self.advance();
    }

    fn read_next_index(&mut self, mut trim: Trim) {
        while let Some(file) = trim.unread.pop() {
            let is_being_removed = self.doomed.get(&file) == Some(&true);
            if let Some(owner) = self.pinned.owners.get(&file).filter(|_| !is_being_removed) {
                let (offset, len) = owner.index;
                self.reads.hold(file);
                return self.trim_on(trim, Step::ReadingIndex(file), DiskOpKind::Read { file, offset, len });
            }
        }
        let punch = DiskOpKind::Punch { file: FileId::Pinned(trim.segment), holes: trim.holes() };
        self.trim_on(trim, Step::Punching, punch);
    }

    /// If one of its indexes is damaged, a WAL segment is not trimmed until that index is mended or removed.
    fn index_was_read(&mut self, mut trim: Trim, file: FileId, data: &[u8]) {
        if let Some(Index::Extents(slots)) = parse_index(self.pinned.owners[&file].seed, data) {
            trim.protect(&slots);
            self.read_next_index(trim);
        } else if let FileId::Archive { group, first, .. } = file
            && !self.doomed.contains_key(&file)
        {
            let reason = format!(
                "the index in {} is damaged, so {} keeps deleted data",
                file.name(),
                FileId::Pinned(trim.segment).name()
            );
            self.outputs.push_back(Output::IndexDamaged { group, first, reason });
        }
    }
}
