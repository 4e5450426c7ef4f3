//! Overwrites a damaged record or index with what it was.
//!
//! Archive files never change, so the right bytes are known: a record's from its entry, which another replica has, and an index's
//! from the records. A crash in the middle leaves the damage no worse. A damaged record may have a wrong length, so records
//! are found by walking from the start of their slot, and are mended from the first to the last.

mod index;

use base::simulation::{Plant, planted};
use base::{GroupId, ReplicaId};
use bytes::{Buf, Bytes};
use journal::{DiskDone, DiskError, DiskOpKind, FileId, restored_record, take_entry};
use wire::Entry;

use self::index::Scan;
use crate::archive_file::{ArchiveFile, Index, Parsed, parse, parse_index, record, seed, state_record};
use crate::{Archive, Output, Purpose};

/// Damage that can be mended.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Flaw {
    /// The record of this entry.
    Entry(u64),
    /// The index of the archive file that begins with this entry.
    Index(u64),
}

impl Flaw {
    /// An indexed file holds no records, so it can be made again as a whole.
    pub(crate) fn of_own_file(archive_file: &ArchiveFile) -> Option<Flaw> {
        let is_indexed = archive_file.shares.is_some() && !planted(Plant::MissingIndexNotRebuilt);
        is_indexed.then_some(Flaw::Index(archive_file.first))
    }
}

#[derive(Debug)]
pub(crate) struct Mending {
    token: u64,
    group: GroupId,
    replica: ReplicaId,
    archive_file: ArchiveFile,
}

#[derive(Debug)]
pub(crate) enum Step {
    ReadingIndex(Entry),
    /// `first` is the entry at `offset`.
    ReadingSlot {
        entry: Entry,
        file: FileId,
        offset: u64,
        first: u64,
    },
    Scanning(Box<Scan>),
    /// The WAL has moved the batch after it was damaged, so the record and its frame have checksums of the damaged bytes. Recovery
    /// would refuse the mended frame. The patch therefore waits until the WAL is done with this segment.
    AwaitingRetirement(u64),
    /// The head and index of an indexed file. If the file is gone, it is created for them.
    WritingFront(Bytes),
    Creating(Bytes),
    Writing,
}

/// The next step with its disk operation, or why the damage cannot be mended.
pub(crate) type Next = Result<(Step, DiskOpKind), &'static str>;

fn patch(file: FileId, offset: u64, data: Bytes) -> DiskOpKind {
    DiskOpKind::Patch { file, offset, data, zeroes_bad_blocks: false }
}

impl Mending {
    fn file(&self) -> FileId {
        self.archive_file.file(self.group, self.replica)
    }

    fn seed(&self) -> u32 {
        seed(self.group, self.replica, self.archive_file.identity())
    }

    fn on_read(&self, step: Step, data: Bytes) -> Next {
        match step {
            Step::ReadingIndex(entry) => {
                self.read_slot(&parse_index(self.seed(), &data).ok_or("its index is damaged too")?, entry)
            }
            Step::ReadingSlot { entry, file, offset, first } => {
                let mut rest = data.clone();
                let record = match file {
                    FileId::Pinned(number) => self.restore_pinned(&mut rest, number, first, &entry),
                    _ => self.restore_copied(&mut rest, first, &entry),
                };
                let record = record.filter(|it| it.len() <= rest.len()).ok_or("the sound copy does not fit")?;
                let skipped = if planted(Plant::RepairAtStartOfSlot) { 0 } else { data.len() - rest.len() };
                let has_other_checksum = |number| {
                    record[4..8] != rest[4..8]
                        && take_entry(&mut rest.clone(), number, (self.group, entry.index), false).is_some()
                };
                let step = match file {
                    FileId::Pinned(number) if has_other_checksum(number) => Step::AwaitingRetirement(number),
                    _ => Step::Writing,
                };
                Ok((step, patch(file, offset + skipped as u64, record)))
            }
            Step::Scanning(scan) => scan.on_read(self, data),
            Step::AwaitingRetirement(_) | Step::WritingFront(_) | Step::Creating(_) | Step::Writing => {
                unreachable!("nothing is being read")
            }
        }
    }

    fn read_slot(&self, index: &Index, entry: Entry) -> Next {
        let absent = "its index does not name the entry";
        let (file, bytes, first) = match index {
            Index::Places(slots) => {
                let at = slots.iter().rposition(|slot| slot.index <= entry.index).ok_or(absent)?;
                let end = slots.get(at + 1).map_or(self.archive_file.index_at, |next| next.at);
                (self.file(), slots[at].at..end, slots[at].index)
            }
            Index::Extents(slots) => {
                let slot = slots.iter().rfind(|slot| slot.index <= entry.index).ok_or(absent)?;
                (FileId::Pinned(slot.at.segment), slot.at.range(), slot.index)
            }
        };
        let offset = bytes.start;
        Ok((
            Step::ReadingSlot { entry, file, offset, first },
            DiskOpKind::Read { file, offset, len: (bytes.end - offset) as usize },
        ))
    }

    /// Advances `slot` to the entry's record, and returns what that has to be.
    fn restore_pinned(&self, slot: &mut Bytes, number: u64, first: u64, entry: &Entry) -> Option<Bytes> {
        for index in first..entry.index {
            take_entry(slot, number, (self.group, index), false)?;
        }
        restored_record(slot, number, self.group, entry)
    }

    /// The same in an archive file.
    fn restore_copied(&self, slot: &mut Bytes, first: u64, entry: &Entry) -> Option<Bytes> {
        let mut next = first;
        while let (bytes, Parsed::Entry(earlier)) = parse(self.seed(), slot, false)
            && earlier.index < entry.index
        {
            next = earlier.index + 1;
            slot.advance(bytes);
        }
        let record = record(self.seed(), entry);
        let found = slot.get(..record.len())?;
        // Replicas compact independently, so only the stored checksum, or all the rest, proves that this is the same batch.
        let is_same = found[4..8] == record[4..8] || found[8..] == record[8..];
        (if self.archive_file.is_compacted() { is_same } else { next == entry.index }).then_some(record)
    }
}

impl Archive {
    /// Writes a sound copy of an entry over its record. Ends with [`Output::Mended`].
    pub fn mend_entry(&mut self, token: u64, group: GroupId, entry: Entry) {
        let Some(mending) = self.begin_mending(token, group, entry.index) else { return };
        let file = mending.file();
        let (offset, len) = mending.archive_file.index_range();
        let next = match self.reads.cached_index(file) {
            Some(index) => mending.read_slot(index, entry),
            None => Ok((Step::ReadingIndex(entry), DiskOpKind::Read { file, offset, len })),
        };
        self.mend_on(mending, next);
    }

    /// Rebuilds the index of the file that begins with entry `first`. `terms` has the first entry and the number of
    /// each term. Ends with [`Output::Mended`].
    pub fn mend_index(&mut self, token: u64, group: GroupId, first: u64, terms: Vec<(u64, u64)>) {
        let Some(mending) = self.begin_mending(token, group, first) else { return };
        let next = Scan::begin(&mending, terms);
        self.mend_on(mending, next);
    }

    /// Writes the state record of the file that begins with entry `first` again. Ends with [`Output::Mended`].
    pub fn mend_state(&mut self, token: u64, group: GroupId, first: u64, state: &[u8]) {
        let Some(mending) = self.begin_mending(token, group, first) else { return };
        let file = &mending.archive_file;
        let record = state_record(mending.seed(), state);
        let fits = file.first == first && !file.is_compacted() && file.state_at + record.len() as u64 == file.bytes;
        let write = (Step::Writing, patch(mending.file(), file.state_at, record));
        self.mend_on(mending, fits.then_some(write).ok_or("the rebuilt state has another size"));
    }

    fn begin_mending(&mut self, token: u64, group: GroupId, index: u64) -> Option<Box<Mending>> {
        let Some(archive_file) = self.files(group).iter().find(|it| (it.first..=it.last).contains(&index)).cloned()
        else {
            // The file has been deleted, and its damage with it.
            self.outputs.push_back(Output::Mended { token, group, result: Ok(()) });
            return None;
        };
        let mending = Mending { token, group, replica: self.replicas[&group].replica, archive_file };
        // While the file is held, its parts of pinned segments are neither trimmed nor recycled.
        self.reads.hold(mending.file());
        Some(Box::new(mending))
    }

    pub(crate) fn mend_step_done(&mut self, mending: Box<Mending>, step: Step, result: Result<DiskDone, DiskError>) {
        let file = mending.file();
        match (result, step) {
            (Err(_), Step::WritingFront(front)) => {
                // The state record stays zeros, and is rebuilt when it is read.
                let create = DiskOpKind::Create { file, len: mending.archive_file.bytes };
                self.mend_on(mending, Ok((Step::Creating(front), create)));
            }
            (Ok(_), Step::Creating(front)) => self.mend_on(mending, Ok((Step::Writing, patch(file, 0, front)))),
            (Ok(DiskDone::Data(data)), step) => {
                let next = mending.on_read(step, data);
                self.mend_on(mending, next);
            }
            (Ok(_), _) => {
                // A damaged index has kept its pinned segments from being trimmed.
                self.pinned.look_again(mending.archive_file.shares());
                self.end_mending(&mending, Ok(()));
            }
            (Err(error), _) => self.end_mending(&mending, Err(error.to_string())),
        }
    }

    pub(crate) fn resume_mendings(&mut self) {
        for (mending, next) in std::mem::take(&mut self.postponed) {
            self.mend_on(mending, next);
        }
    }

    fn mend_on(&mut self, mending: Box<Mending>, next: Next) {
        match next {
            Ok((Step::AwaitingRetirement(_), _)) if self.doomed.contains_key(&mending.file()) => {
                self.end_mending(&mending, Ok(()))
            }
            Ok((Step::AwaitingRetirement(number), _)) if !self.pinned.is_retired(number) => {
                self.postponed.push((mending, next));
                self.outputs.push_back(Output::RenewalWanted);
            }
            Ok((Step::AwaitingRetirement(_), op)) => self.issue(op, Purpose::Mend(mending, Step::Writing)),
            Ok((step, op)) => self.issue(op, Purpose::Mend(mending, step)),
            Err(reason) => self.end_mending(&mending, Err(reason.to_owned())),
        }
    }

    fn end_mending(&mut self, mending: &Mending, result: Result<(), String>) {
        self.reads.release(mending.file());
        self.outputs.push_back(Output::Mended { token: mending.token, group: mending.group, result });
        self.advance();
    }
}
