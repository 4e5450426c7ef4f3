//! A journal that nobody else uses: every call is carried out before it returns.

use std::collections::BTreeMap;

use archive::{Archive, Cuts};
use base::limits::{DURABLE_MARK_IDLE, LOG_READ_BYTES_MAX, WAL_SEGMENT_BYTES};
use base::{GroupId, Mono, ReplicaId};
use bytes::Bytes;
use journal::{
    Checkpoint, DiskDone, DiskError, DiskOpKind, FileId, GroupAppend, Journal, JournalConfig, Output, RecoveredGroup,
    WriteBatch,
};
use wire::Entry;

use super::OfflineError;
use crate::Engines;
use crate::replicas::Archived;

/// Carries out one disk operation of one journal at once.
pub type Hands<'a> = Box<dyn FnMut(DiskOpKind) -> Result<DiskDone, DiskError> + 'a>;

/// The journals of all engines of a node.
pub(super) struct Journals<'a> {
    engines: Engines,
    all: Vec<SyncJournal<'a>>,
}

impl<'a> Journals<'a> {
    /// # Panics
    /// If no node has that many engines.
    pub fn open(segment_bytes: u64, hands: Vec<Hands<'a>>) -> Result<Journals<'a>, OfflineError> {
        Journals::open_each(segment_bytes, hands, SyncJournal::open)
    }

    /// The same, but a journal that has lost its WAL is read as far as its checkpoints go.
    pub fn open_remains(segment_bytes: u64, hands: Vec<Hands<'a>>) -> Result<Journals<'a>, OfflineError> {
        Journals::open_each(segment_bytes, hands, SyncJournal::open_remains)
    }

    /// Creates the journal of volumes, which must be unused.
    pub fn create_for_volumes(&mut self) -> Result<(), OfflineError> {
        let journal = &mut self.all[self.engines.volumes().0];
        journal.journal.start();
        journal.run().map(drop)
    }

    pub fn has_lost_wal(&self) -> bool {
        self.all.iter().any(|journal| journal.has_lost_wal)
    }

    fn open_each(
        segment_bytes: u64,
        hands: Vec<Hands<'a>>,
        open: fn(SyncJournal<'a>) -> Result<SyncJournal<'a>, OfflineError>,
    ) -> Result<Journals<'a>, OfflineError> {
        let engines = Engines::new(hands.len() - 1).expect("there are hands for each engine");
        let all = engines.all_with_volumes().zip(hands).map(|(engine, hands)| {
            let mut journal = SyncJournal::new(segment_bytes, hands);
            let is_unused =
                engine == engines.volumes() && journal.carry_out(DiskOpKind::List) == Ok(DiskDone::Listed(Vec::new()));
            if is_unused { Ok(journal) } else { open(journal) }
        });
        Ok(Journals { engines, all: all.collect::<Result<_, _>>()? })
    }

    /// What was found at the start, in the order of the groups.
    pub fn groups(&self) -> Vec<RecoveredGroup> {
        let mut groups: Vec<_> = self.all.iter().flat_map(|journal| journal.groups.iter().cloned()).collect();
        groups.sort_by_key(|found| found.group);
        groups
    }

    pub fn of(&mut self, group: GroupId) -> &mut SyncJournal<'a> {
        &mut self.all[self.engines.of_group(group).0]
    }

    /// Everything is durable, and marked as such: damage to it is noticed from now on.
    pub fn settle(&mut self) -> Result<(), OfflineError> {
        self.all.iter_mut().try_for_each(SyncJournal::settle)
    }
}

pub(super) struct SyncJournal<'a> {
    journal: Journal,
    hands: Hands<'a>,
    groups: Vec<RecoveredGroup>,
    archive: Archive,
    origins: BTreeMap<GroupId, Bytes>,
    write_batch: u64,
    /// The journal has not been started, and only checkpoint files and the archive are read.
    pub has_lost_wal: bool,
    /// The file from which records were read last.
    last_read: Option<FileId>,
}

impl<'a> SyncJournal<'a> {
    fn new(segment_bytes: u64, hands: Hands<'a>) -> SyncJournal<'a> {
        SyncJournal {
            journal: Journal::new(JournalConfig { segment_bytes }),
            hands,
            groups: Vec::new(),
            archive: Archive::default(),
            origins: BTreeMap::new(),
            write_batch: 0,
            has_lost_wal: false,
            last_read: None,
        }
    }

    fn open(mut self) -> Result<SyncJournal<'a>, OfflineError> {
        self.journal.start();
        self.run()?;
        let files = self.journal.take_archive_files();
        self.with_archive(files)
    }

    fn open_remains(mut self) -> Result<SyncJournal<'a>, OfflineError> {
        let Ok(DiskDone::Listed(files)) = self.carry_out(DiskOpKind::List) else { return self.open() };
        self.groups = super::salvage::replicas_without_wal(&files);
        self.has_lost_wal = !self.groups.is_empty();
        if self.has_lost_wal { self.with_archive(files) } else { self.open() }
    }

    fn with_archive(mut self, files: Vec<(FileId, u64)>) -> Result<SyncJournal<'a>, OfflineError> {
        let sizes = BTreeMap::from_iter(files.iter().copied());
        self.archive.start(files, |_, _| true);
        for at in 0..self.groups.len() {
            self.find_archive(at, &sizes)?;
        }
        Ok(self)
    }

    /// Partitions with a checkpoint have their older entries in the archive: it is shown as a part of the log.
    fn find_archive(&mut self, at: usize, sizes: &BTreeMap<FileId, u64>) -> Result<(), OfflineError> {
        let mut found = self.groups[at].clone();
        if found.group == GroupId::META || found.group.is_volume() || found.checkpoint_bytes == 0 {
            return Ok(());
        }
        let state = self.read_checkpoint(found.group, found.checkpoint_bytes)?;
        let exists = |file: &archive::ArchiveFile| {
            !self.has_lost_wal || sizes.get(&file.file(found.group, found.replica)) == Some(&file.bytes)
        };
        let (archived, segments) =
            Archived::read_remains(&state, exists).map_err(|why| OfflineError::group(found.group, why))?;
        if let Some(archive::Absent { mut reason, flaw, .. }) =
            self.archive.adopt(found.group, found.replica, segments).pop()
        {
            if flaw.is_some() {
                reason += "; it is only an index, which the node makes again if you start it for a minute";
            }
            return Err(OfflineError::group(found.group, reason));
        }
        if self.has_lost_wal {
            // The file's name has the index before any amendments.
            found.last_index = archived.meta.index;
            found.hard_state.commit = archived.meta.index;
        }
        let checkpoint = archived.origin.meta.clone();
        self.groups[at] = RecoveredGroup { checkpoint_bytes: 0, checkpoint, ..archived.join(&found) };
        self.groups[at].hard_state.term = found.hard_state.term.max(archived.meta.term);
        self.origins.insert(found.group, archived.origin.state);
        Ok(())
    }

    /// The partition before the first entry of its log; empty at its birth.
    pub fn origin(&self, group: GroupId) -> Bytes {
        self.origins.get(&group).cloned().unwrap_or_default()
    }

    /// The segments of a group in the archive.
    pub fn archive_files(&self, group: GroupId) -> Vec<archive::ArchiveFile> {
        self.archive.files(group).to_vec()
    }

    /// Reads entries of the archive.
    fn read_archive(&mut self, group: GroupId, low: u64, high: u64) -> Result<Vec<Entry>, OfflineError> {
        self.archive.read(0, archive::Range { group, low, high, seek: None, bytes_max: LOG_READ_BYTES_MAX });
        self.run_archive(group)?.ok_or_else(|| OfflineError::group(group, "its archive was not read"))
    }

    /// Hands over what compaction has left of a group's entries, piece by piece; `true` with the last one.
    pub fn read_compacted(
        &mut self,
        group: GroupId,
        mut take: impl FnMut(&[Entry], bool) -> Result<(), OfflineError>,
    ) -> Result<(), OfflineError> {
        let segments = self.archive_files(group);
        let Some(last) = segments.iter().rfind(|it| it.is_compacted()).map(|it| it.last) else { return Ok(()) };
        let mut next = segments[0].first;
        while next <= last {
            let entries = self.read_archive(group, next, last)?;
            next = entries.last().map_or(last, |entry| entry.index) + 1;
            take(&entries, next > last)?;
        }
        Ok(())
    }

    /// Writes the compacted records that another journal has of a group. They count once a checkpoint names their segments.
    pub fn copy_compacted(
        &mut self,
        from: &mut SyncJournal<'_>,
        group: GroupId,
        replica: ReplicaId,
    ) -> Result<Vec<archive::ArchiveFile>, OfflineError> {
        let base_offset = from.archive.files(group).first().map_or(0, |segment| segment.base_offset);
        self.archive.begin_draft(group, replica, base_offset, Cuts { bytes: WAL_SEGMENT_BYTES, time: None });
        from.read_compacted(group, |entries, last| {
            self.archive.add_to_draft(group, entries, last);
            self.run_archive(group)?;
            self.archive.draft_is_durable(group).map(drop).ok_or(OfflineError::DiskFull)
        })?;
        Ok(self.archive.draft(group).to_vec())
    }

    fn carry_out(&mut self, kind: DiskOpKind) -> Result<DiskDone, DiskError> {
        if let DiskOpKind::ReadRecords { file, .. } = kind {
            self.last_read = Some(file);
        }
        (self.hands)(kind)
    }

    /// Reads one entry again, to learn which file holds it.
    pub fn file_of(&mut self, group: GroupId, index: u64) -> Option<FileId> {
        self.last_read = None;
        self.read(group, index, index).ok().and(self.last_read)
    }

    /// Carries out what the archive asks, until something was read.
    fn run_archive(&mut self, group: GroupId) -> Result<Option<Vec<Entry>>, OfflineError> {
        while let Some(output) = self.archive.poll() {
            match output {
                archive::Output::Disk(op) => {
                    let result = self.carry_out(op.kind);
                    self.archive.complete(op.id, result);
                }
                archive::Output::Read { entries, .. } => return Ok(Some(entries)),
                archive::Output::Unreadable { reason, .. } | archive::Output::Failed(reason) => {
                    return Err(OfflineError::group(group, reason));
                }
                _ => {}
            }
        }
        Ok(None)
    }

    /// On a disk that is only read, a duplicate has not really taken the place of its damaged checkpoint.
    fn carry_out_for_journal(&mut self, kind: DiskOpKind) -> Result<DiskDone, journal::DiskError> {
        let is_repaired = |file: FileId| {
            self.journal.repaired_at_start().iter().any(
                |damage| matches!(damage, journal::JournalError::Corrupt { file: name, .. } if *name == file.name()),
            )
        };
        if let DiskOpKind::Read { file, offset, len } = kind
            && let Some(file) = file.duplicate().filter(|_| is_repaired(file))
            && let Ok(done) = self.carry_out(DiskOpKind::Read { file, offset, len })
        {
            return Ok(done);
        }
        self.carry_out(kind)
    }

    /// Carries out all that is asked; gives back what was read.
    fn run(&mut self) -> Result<Option<Output>, OfflineError> {
        let mut read = None;
        while let Some(output) = self.journal.poll() {
            match output {
                Output::Disk(op) => {
                    let result = self.carry_out_for_journal(op.kind);
                    self.journal.complete(op.id, result);
                }
                Output::Recovered(groups) => self.groups = groups,
                Output::Fatal(error) => return Err(error.into()),
                Output::DiskFull(full) if full => return Err(OfflineError::DiskFull),
                Output::Read { .. } | Output::CheckpointRead { .. } => read = Some(output),
                _ => {}
            }
        }
        Ok(read)
    }

    /// Entries from `low` on, at least one, at most up to `high`.
    pub fn read(&mut self, group: GroupId, low: u64, high: u64) -> Result<Vec<Entry>, OfflineError> {
        if self.has_lost_wal {
            return self.read_archive(group, low, high);
        }
        if let Some(first) =
            self.journal.first_index(group).filter(|first| low < *first && !self.archive.files(group).is_empty())
        {
            return self.read_archive(group, low, high.min(first - 1));
        }
        self.journal.read(0, group, low, high, LOG_READ_BYTES_MAX);
        match self.run()? {
            Some(Output::Read { result, .. }) => result.map_err(|error| OfflineError::group(group, error)),
            _ => Err(OfflineError::group(group, "its log was not read")),
        }
    }

    /// The whole state of a group's checkpoint.
    pub fn read_checkpoint(&mut self, group: GroupId, bytes: u64) -> Result<Vec<u8>, OfflineError> {
        if let Some(found) = self.groups.iter().find(|found| self.has_lost_wal && found.group == group) {
            let file = FileId::Checkpoint { group, index: found.last_index };
            return match self.carry_out(DiskOpKind::Read { file, offset: 0, len: bytes as usize }) {
                Ok(DiskDone::Data(state)) => Ok(state.into()),
                _ => Err(OfflineError::group(group, format!("{} cannot be read", file.name()))),
            };
        }
        let mut state = Vec::new();
        while (state.len() as u64) < bytes {
            self.journal.read_checkpoint(0, group, state.len() as u64, LOG_READ_BYTES_MAX);
            match self.run()? {
                Some(Output::CheckpointRead { result: Ok(part), .. }) if !part.data.is_empty() => {
                    state.extend_from_slice(&part.data);
                }
                Some(Output::CheckpointRead { result: Err(error), .. }) => {
                    return Err(OfflineError::group(group, error));
                }
                _ => return Err(OfflineError::group(group, "its checkpoint was not read")),
            }
        }
        Ok(state)
    }

    pub fn checkpoint(&mut self, checkpoint: Checkpoint) -> Result<(), OfflineError> {
        self.journal.checkpoint(checkpoint);
        self.run().map(drop)
    }

    pub fn append(&mut self, append: GroupAppend) -> Result<(), OfflineError> {
        self.write_batch += 1;
        self.journal.append(WriteBatch { number: self.write_batch, groups: vec![append] });
        self.run().map(drop)
    }

    fn settle(&mut self) -> Result<(), OfflineError> {
        for tick in 1..=2 {
            self.journal.tick(Mono(0).plus(base::Millis(tick * DURABLE_MARK_IDLE.0)));
            self.run()?;
        }
        match self.journal.durable_write_batch() == self.write_batch {
            true => Ok(()),
            false => Err(OfflineError::group(GroupId::META, "the new journal is not durable")),
        }
    }
}
