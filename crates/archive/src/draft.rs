//! Writes compacted files, for a compaction pass or from another replica's records.
//!
//! Readers must never see half of a pass. So the new files form a *draft*, which nobody reads until it replaces the
//! beginning of the partition's archive as a whole.
//!
//! Each file has a number of its own, so it needs no temporary name. What it replaces stays on the disk until a checkpoint
//! without it is durable.

use std::collections::VecDeque;

use base::simulation::{Plant, planted};
use base::{GroupId, ReplicaId};
use journal::{DiskError, DiskOpKind, FileId};
use stream::BatchHeader;
use wire::Entry;

use crate::archive_file::{Builder, RECORD_HEAD_BYTES};
use crate::{Archive, ArchiveFile, Output, Purpose, ReplicaFiles};

/// Producers choose the timestamps, so this limits the number of files that cuts by time can cause.
const CUTS_BY_TIME_MAX: usize = 64;

/// Where one archive file of a draft ends and the next begins. Retention deletes whole archive files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Cuts {
    pub bytes: u64,
    /// The time that one covers, in milliseconds.
    pub time: Option<u64>,
}

#[derive(Debug)]
pub(crate) struct Draft {
    replica: ReplicaId,
    base_offset: i64,
    cuts: Cuts,
    cuts_by_time: usize,
    complete: Vec<ArchiveFile>,
    open: Option<Builder>,
    /// They are carried out one after the other.
    waiting: VecDeque<(FileId, DiskOpKind)>,
    under_way: Option<FileId>,
}

impl Draft {
    /// How many of the entries belong into the open archive file.
    fn fitting(&mut self, open: &ArchiveFile, entries: &[Entry]) -> usize {
        let (mut bytes, mut since) = (open.bytes, (open.batch_bytes > 0).then_some(open.first_timestamp));
        let time = self.cuts.time.filter(|_| self.cuts_by_time < CUTS_BY_TIME_MAX);
        for (count, entry) in entries.iter().enumerate() {
            let timestamp = BatchHeader::read(&entry.data).map_or(-1, |header| header.max_timestamp);
            let late = since.zip(time).is_some_and(|(since, time)| timestamp > since.saturating_add_unsigned(time));
            if late || since.is_some() && bytes >= self.cuts.bytes {
                self.cuts_by_time += usize::from(late);
                return count;
            }
            since.get_or_insert(timestamp);
            bytes += (RECORD_HEAD_BYTES + entry.data.len()) as u64;
        }
        entries.len()
    }

    fn begin_file(&mut self, group: GroupId, number: u64) -> Builder {
        // The first one stands for all entries before it as well.
        let begins = self.complete.last().map_or((1, self.base_offset), |last| (last.last + 1, last.next_offset));
        let builder = Builder::compacted(group, self.replica, begins, number);
        let file = builder.archive_file.file(group, self.replica);
        self.waiting.push_back((file, DiskOpKind::Create { file, len: 0 }));
        builder
    }
}

impl Archive {
    /// Begins the compacted files of a group, with no records below `base_offset`. An earlier draft of it is given up.
    pub fn begin_draft(&mut self, group: GroupId, replica: ReplicaId, base_offset: i64, cuts: Cuts) {
        self.abandon_draft(group);
        let (complete, waiting) = (Vec::new(), VecDeque::new());
        let draft =
            Draft { replica, base_offset, cuts, cuts_by_time: 0, complete, open: None, waiting, under_way: None };
        self.drafts.insert(group, draft);
    }

    /// Adds the next batches; with `last` no more follow. [`Output::Drafted`] comes when they are durable.
    pub fn add_to_draft(&mut self, group: GroupId, mut entries: &[Entry], last: bool) {
        let Some(draft) = self.drafts.get_mut(&group) else { return };
        while !entries.is_empty() || last && draft.open.is_some() {
            let mut builder = draft.open.take().unwrap_or_else(|| {
                self.last_number += 1;
                draft.begin_file(group, self.last_number)
            });
            let (piece, rest) = entries.split_at(draft.fitting(&builder.archive_file, entries));
            let ends = last || !rest.is_empty();
            let (offset, data) = builder.add(piece, ends);
            let (file, sync) = (builder.archive_file.file(group, draft.replica), !planted(Plant::CompactedNotSynced));
            draft.waiting.push_back((file, DiskOpKind::Write { file, offset, data, sync }));
            match ends {
                true => draft.complete.push(builder.archive_file),
                false => draft.open = Some(builder),
            }
            entries = rest;
        }
        self.write_draft(group);
    }

    fn write_draft(&mut self, group: GroupId) {
        let Some(draft) = self.drafts.get_mut(&group).filter(|draft| draft.under_way.is_none()) else { return };
        let Some((file, op)) = draft.waiting.pop_front() else { return self.outputs.push_back(Output::Drafted(group)) };
        draft.under_way = Some(file);
        // If the draft is given up, the file is not removed before the disk is done with it.
        self.reads.hold(file);
        self.issue(op, Purpose::Draft(group, file));
    }

    pub(crate) fn draft_step_done(&mut self, group: GroupId, file: FileId, failure: Option<DiskError>) {
        self.reads.release(file);
        let under_way = self.drafts.get_mut(&group).and_then(|draft| draft.under_way.take_if(|it| *it == file));
        match failure {
            Some(error @ (DiskError::Io(_) | DiskError::Exhausted(_) | DiskError::BadSector(_))) => {
                self.abandon_draft(group);
                self.outputs.push_back(Output::Failed(error.to_string()));
            }
            _ if under_way.is_none() => self.advance(),
            Some(DiskError::Full) => {
                self.abandon_draft(group);
                self.outputs.push_back(Output::Drafted(group));
            }
            None => self.write_draft(group),
        }
    }

    /// Whether all that was added to a draft is durable. `None`: there is none, or the disk had no room for it.
    #[must_use]
    pub fn draft_is_durable(&self, group: GroupId) -> Option<bool> {
        self.drafts.get(&group).map(|draft| draft.under_way.is_none())
    }

    /// The complete archive files of a draft.
    #[must_use]
    pub fn draft(&self, group: GroupId) -> &[ArchiveFile] {
        self.drafts.get(&group).map_or(&[], |draft| &draft.complete)
    }

    /// Removes what there is of a draft.
    pub fn abandon_draft(&mut self, group: GroupId) {
        let Some(draft) = self.drafts.remove(&group) else { return };
        let files = draft.complete.iter().chain(draft.open.as_ref().map(|builder| &builder.archive_file));
        self.doomed.extend(files.map(|archive_file| (archive_file.file(group, draft.replica), false)));
        self.advance();
    }

    /// A durable draft takes the place of the archive files up to entry `through`. Their files stay until
    /// [`Archive::remove_replaced`].
    pub fn adopt_draft(&mut self, group: GroupId, through: u64) {
        let Some(Draft { replica, complete, open, under_way, .. }) = self.drafts.remove(&group) else { return };
        assert!(open.is_none() && under_way.is_none(), "only a complete, durable draft replaces files");
        let stored = self.replicas.entry(group).or_insert(ReplicaFiles { replica, files: Vec::new() });
        let count = stored.files.partition_point(|archive_file| archive_file.last <= through);
        let replaced = stored.files.splice(..count, complete).map(|archive_file| archive_file.file(group, replica));
        self.replaced.entry(group).or_default().extend(replaced);
        if planted(Plant::ReplacedSegmentsRemovedEarly) {
            self.remove_replaced(group);
        }
    }

    /// Whether the last checkpoint of a group names archive files that a draft has replaced.
    #[must_use]
    pub fn has_replaced(&self, group: GroupId) -> bool {
        self.replaced.contains_key(&group)
    }

    /// Removes the files that drafts have replaced. No checkpoint may name them any more.
    pub fn remove_replaced(&mut self, group: GroupId) {
        self.doomed.extend(self.replaced.remove(&group).into_iter().flatten().map(|file| (file, false)));
        self.advance();
    }

    /// Whether a group has files other than its archive files: of a draft, replaced, or about to be removed.
    #[must_use]
    pub fn has_other_files(&self, group: GroupId) -> bool {
        let doomed = crate::files_of(&self.doomed, group).next().is_some();
        doomed || self.has_replaced(group) || self.drafts.contains_key(&group)
    }
}
