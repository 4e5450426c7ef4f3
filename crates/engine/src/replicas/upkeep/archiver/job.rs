//! Takes the oldest entries of one partition out of the WAL, so that a crash at any moment loses none.
//!
//! The job applies the entries to its own copy of the partition's state. It skips deleted entries, and writes one archive file
//! for those that follow. Then it writes a checkpoint with that state and the list of files. Only the checkpoint makes the
//! file count, and lets the WAL forget the entries. Every step but the last may be left out:
//!
//! ```text
//! ReadingBaseState -> SkippingDeleted -> Linking -> Writing <-> Reading
//!                                                      '-> Checkpointing
//! ```

use archive::{ArchiveFile, Outline};
use base::simulation::{Mark, Plant, mark, planted};
use base::version::SEGMENT_FORMAT;
use base::{ClusterVersion, GroupId, ReplicaId};
use bytes::Bytes;
use journal::{Checkpoint, Extent};
use stream::Partition;
use stream::topic::Retention;
use wire::{Entry, SnapshotMeta};

use super::ArchiverEffect;
use crate::errors::EntryError;
use crate::replicas::partition::archived::Archived;
use crate::replicas::partition::pacing::batch_bytes;
use crate::replicas::reads::ReadFor;
use crate::replicas::upkeep::density::Form;
use crate::replicas::upkeep::{Context, StorageOp};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Goal {
    /// Deleted entries or files have to go. Others move only because a checkpoint needs a new index.
    FreeSpace,
    ShortenWal,
}

/// An archive file either holds its entries, or points to them in pinned segments.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Written {
    Copy,
    Index,
}

/// A job waits for one thing at a time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Step {
    /// The job reads the partition's state at the start of the oldest archive file that survives retention.
    ReadingBaseState,
    SkippingDeleted,
    /// The journal creates the hard links that pin the WAL segments which the archive file will index.
    Linking,
    Writing(Written),
    /// The job reads the entries for the next piece of the file.
    Reading(Written),
    Checkpointing {
        index: u64,
        written: Option<Written>,
    },
}

impl Step {
    pub fn may_copy(self) -> bool {
        match self {
            Step::ReadingBaseState | Step::SkippingDeleted => true,
            Step::Linking => false,
            Step::Writing(written) | Step::Reading(written) => written == Written::Copy,
            Step::Checkpointing { written, .. } => written == Some(Written::Copy),
        }
    }
}

/// A job ends without a checkpoint for these reasons.
pub(super) enum Stop {
    NothingToDo,
    /// The file of an earlier attempt has yet to be removed.
    NameTaken,
    Unreadable(EntryError),
}

impl<E: Into<EntryError>> From<E> for Stop {
    fn from(error: E) -> Stop {
        Stop::Unreadable(error.into())
    }
}

pub(super) struct Job {
    /// The reads of a stopped job may still complete, so they carry this number.
    pub number: u64,
    pub group: GroupId,
    pub goal: Goal,
    replica: ReplicaId,
    /// The last entry that may leave the WAL.
    target: u64,
    /// The records below this offset are deleted.
    start_offset: i64,
    /// The archive files that end before this entry are deleted.
    retain_from: u64,
    /// The partition as of the last entry that the job has passed.
    archived: Archived,
    /// The archive file exceeds this by one read at most.
    file_bytes_max: u64,
    halvings: u32,
    /// No release that would overlook pinned segments can open the WAL.
    may_index: bool,
    /// The checkpoint may be an amendment to the previous one, which has this index.
    pub may_amend: bool,
    previous: u64,
    effects: Vec<ArchiverEffect>,
}

/// A file without records is retained until some are deleted, because the log begins with it.
pub(super) fn is_deleted(file: &ArchiveFile, start_offset: i64) -> bool {
    start_offset > 0 && file.next_offset <= start_offset
}

impl Job {
    /// `None` if nothing of the partition can leave the WAL now.
    pub fn plan(
        cx: &Context<'_>,
        number: u64,
        id: GroupId,
        goal: Goal,
        may_delete: bool,
        halvings: u32,
    ) -> Option<Job> {
        let record = cx.metadata.partitions.get(&id)?;
        let (group, partition) = cx.archivable(id)?;
        let archived = match &partition.archived {
            Some(archived) => (**archived).clone(),
            None => Archived::nothing(cx.journal.checkpoint_of(id)?, record.epoch_base),
        };
        // There is only one checkpoint for each index, so at least one entry has to leave the WAL.
        if archived.meta.index >= group.applied || cx.pulls.is_installing(id) {
            return None;
        }
        let limit = cx.journal.archive_limit(id).filter(|last| goal == Goal::ShortenWal && *last > archived.meta.index);
        Some(Job {
            number,
            group: id,
            goal,
            replica: group.replica,
            target: limit.unwrap_or(u64::MAX).min(group.applied),
            start_offset: if may_delete { partition.start_offset() } else { 0 },
            retain_from: archived.meta.index + 1,
            // Compaction replaces files, which an amendment cannot express.
            may_amend: cx.metadata.cluster_version >= ClusterVersion::V5 && !cx.archive.has_replaced(id),
            previous: archived.meta.index,
            archived,
            file_bytes_max: Retention::of(&cx.settings(id))
                .segment_bytes
                .unwrap_or(u64::MAX)
                .min(cx.config.segment_bytes),
            halvings,
            may_index: cx.journal.format() >= SEGMENT_FORMAT,
            effects: vec![ArchiverEffect::Begun(id)],
        })
    }

    pub fn take_effects(&mut self) -> Vec<ArchiverEffect> {
        std::mem::take(&mut self.effects)
    }

    fn store(&mut self, op: StorageOp) {
        self.effects.push(ArchiverEffect::Storage(self.group, op));
    }

    fn reader(&self) -> ReadFor {
        ReadFor::Archiver { group: self.group, job: self.number }
    }

    fn next_index(&self) -> u64 {
        self.archived.meta.index + 1
    }

    /// Lets the log begin with the oldest archive file that is retained.
    pub fn begin(&mut self, cx: &Context<'_>) -> Result<Step, Stop> {
        if let Some((group, partition)) = cx.partition(self.group).filter(|(_, it)| !it.lost_in_wal.is_empty()) {
            assert!(cx.has_no_records(self.group), "records cannot be restored from the state");
            // The entries cannot be read, so the job takes their result from the running replica.
            self.target = group.applied;
            self.archived.meta =
                SnapshotMeta { index: group.applied, term: group.applied_term, membership: group.membership.clone() };
            self.archived.basis = group.basis;
            self.archived.partition = Partition::restore(partition.state.snapshot(), 0);
            return self.skip(cx, &[]);
        }
        let files = cx.archive.files(self.group);
        let deleted = files.partition_point(|file| is_deleted(file, self.start_offset));
        if let Some(oldest) = files.get(deleted) {
            self.retain_from = oldest.first;
            if deleted > 0 && oldest.is_compacted() {
                self.archived.delete_compacted_below(oldest.base_offset)?;
            } else if deleted > 0 {
                self.store(StorageOp::ReadState { reader: self.reader(), first: self.retain_from });
                return Ok(Step::ReadingBaseState);
            }
        }
        let is_all_deleted =
            deleted == files.len() && self.start_offset >= self.archived.partition.next_offset().max(1);
        if is_all_deleted || cx.has_no_records(self.group) { self.skip_next(cx) } else { self.begin_file(cx) }
    }

    pub fn on_base_state_read(&mut self, cx: &Context<'_>, state: Result<Bytes, String>) -> Result<Step, Stop> {
        match state {
            Ok(state) => self.archived.begin_with(state)?,
            Err(reason) => {
                // No replica could begin at that file, so the older ones stay until it is deleted too.
                self.retain_from = 0;
                let warning = format!("deleted records of group {} keep their space for now: {reason}", self.group);
                self.effects.push(ArchiverEffect::Warn(warning));
                if self.goal == Goal::FreeSpace {
                    return Err(Stop::NothingToDo);
                }
            }
        }
        self.begin_file(cx)
    }

    pub fn on_entries_read(&mut self, cx: &Context<'_>, step: Step, entries: Vec<Entry>) -> Result<Step, Stop> {
        let outlines = || entries.iter().map(Outline::of).collect::<Vec<_>>();
        match step {
            Step::SkippingDeleted => self.skip(cx, &outlines()),
            Step::Reading(Written::Index) => self.index(outlines()),
            Step::Reading(Written::Copy) => self.copy(cx, entries),
            _ => unreachable!("no entries are read in {step:?}"),
        }
    }

    /// The next outlines, if the replica still has them in memory.
    fn outlines(&self, cx: &Context<'_>) -> Option<Vec<Outline>> {
        let (_, partition) = cx.partition(self.group)?;
        Some(partition.outlines.range(self.next_index(), self.target)).filter(|outlines| !outlines.is_empty())
    }

    /// Only a copy needs the entries whose outlines are in memory.
    fn read_for(&mut self, cx: &Context<'_>, step: Step) -> Step {
        assert!(self.next_index() <= self.target, "a job reads only up to its target");
        let low = self.next_index();
        let high = match cx.partition(self.group).and_then(|(_, partition)| partition.outlines.first_index()) {
            Some(outlined) if outlined > low && step != Step::Reading(Written::Copy) => self.target.min(outlined - 1),
            _ => self.target,
        };
        self.store(StorageOp::ReadWal { reader: self.reader(), low, high });
        step
    }

    fn apply(&mut self, outlines: &[Outline]) -> Result<(), EntryError> {
        outlines.iter().try_for_each(|outline| self.archived.apply_outline(outline))?;
        let batch_bytes = outlines.iter().filter_map(Outline::header).map(|header| header.bytes as u64).sum();
        self.effects.push(ArchiverEffect::Progress { batch_bytes });
        Ok(())
    }

    fn skip_next(&mut self, cx: &Context<'_>) -> Result<Step, Stop> {
        match self.outlines(cx) {
            Some(outlines) => self.skip(cx, &outlines),
            None => Ok(self.read_for(cx, Step::SkippingDeleted)),
        }
    }

    fn skip(&mut self, cx: &Context<'_>, outlines: &[Outline]) -> Result<Step, Stop> {
        let is_deleted = |it: &&Outline| it.header().is_none_or(|header| header.last_offset() < self.start_offset);
        let deleted = outlines.iter().take_while(is_deleted).count();
        self.apply(&outlines[..deleted])?;
        let is_at_target = self.next_index() > self.target;
        if deleted == outlines.len() && !is_at_target {
            return self.skip_next(cx);
        }
        self.retain_from = self.next_index();
        self.archived.begin_with(self.archived.snapshot())?;
        mark(Mark::EntriesDeleted);
        let has_skipped = self.retain_from > cx.journal.first_index(self.group).unwrap_or(0);
        if is_at_target || self.goal == Goal::FreeSpace && has_skipped {
            return Ok(self.checkpoint(cx, None));
        }
        self.begin_file(cx)
    }

    pub fn begin_file(&mut self, cx: &Context<'_>) -> Result<Step, Stop> {
        let first = self.next_index();
        if !cx.archive.can_begin(self.group, self.replica, first) {
            return Err(Stop::NameTaken);
        }
        // Retention deletes whole files, so the young records of a file would keep its old ones.
        let last_in_time = cx.partition(self.group).and_then(|(_, partition)| partition.spans.last_of_file(first));
        self.target = self.target.min(last_in_time.unwrap_or(u64::MAX));
        let extents = match self.form(cx) {
            Form::Indexed(extents) => {
                if !self.pin(cx, &extents) {
                    self.effects.push(ArchiverEffect::RunAgain);
                    return Ok(Step::Linking);
                }
                self.target = first + extents.len() as u64 - 1;
                Some(extents)
            }
            Form::Copied(last) => {
                self.target = last;
                None
            }
        };
        let written = if extents.is_some() { Written::Index } else { Written::Copy };
        let base_offset = self.archived.partition.next_offset();
        let state = self.archived.snapshot();
        self.store(StorageOp::BeginFile { replica: self.replica, first, base_offset, state, extents });
        Ok(Step::Writing(written))
    }

    /// Has the segments of these extents pinned, and returns whether all are pinned already.
    fn pin(&mut self, cx: &Context<'_>, extents: &[Extent]) -> bool {
        let segments = extents.chunk_by(|one, next| one.segment == next.segment).map(|run| run[0].segment);
        let mut are_pinned = true;
        for segment in segments.filter(|segment| !cx.journal.is_pinned(*segment)) {
            self.store(StorageOp::PinSegment(segment));
            are_pinned = false;
        }
        are_pinned || planted(Plant::IndexedBeforeLinked)
    }

    fn form(&self, cx: &Context<'_>) -> Form {
        if self.goal == Goal::FreeSpace && self.halvings > 0 {
            // The disk is full, and one entry is enough for a checkpoint.
            Form::Copied(self.next_index())
        } else if self.may_index && !cx.journal.link_failed_on_full_disk() {
            cx.choose_form(self.group, (self.next_index(), self.target), self.file_bytes_max)
        } else {
            Form::Copied(self.target)
        }
    }

    pub fn next_piece(&mut self, cx: &Context<'_>, written: Written) -> Result<Step, Stop> {
        if written == Written::Index
            && let Some(outlines) = self.outlines(cx)
        {
            return self.index(outlines);
        }
        Ok(self.read_for(cx, Step::Reading(written)))
    }

    fn index(&mut self, outlines: Vec<Outline>) -> Result<Step, Stop> {
        self.apply(&outlines)?;
        self.store(StorageOp::AddOutlines(outlines));
        Ok(Step::Writing(Written::Index))
    }

    fn copy(&mut self, cx: &Context<'_>, mut entries: Vec<Entry>) -> Result<Step, Stop> {
        entries.iter().try_for_each(|entry| self.archived.apply(entry))?;
        self.effects.push(ArchiverEffect::Progress { batch_bytes: batch_bytes(&entries) });
        if planted(Plant::ArchiveLosesEntry) && entries.len() > 1 {
            entries.pop();
        }
        let bytes = cx.archive.written(self.group) + entries.iter().map(|entry| entry.data.len() as u64).sum::<u64>();
        let is_full = bytes >= self.file_bytes_max.min(cx.config.segment_bytes >> self.halvings);
        self.store(StorageOp::AddEntries { entries, is_last: is_full || self.next_index() > self.target });
        Ok(Step::Writing(Written::Copy))
    }

    /// The entries are deleted or durable elsewhere, so the WAL may forget them.
    pub fn checkpoint(&mut self, cx: &Context<'_>, written: Option<Written>) -> Step {
        assert!(self.archived.meta.index <= self.target, "only applied entries leave the WAL");
        let all = cx.archive.files(self.group);
        let retained = &all[all.partition_point(|file| file.last < self.retain_from)..];
        let amends = self.may_amend
            && cx.journal.can_amend(self.group, self.previous)
            && self.archived.is_worth_amending(retained.len(), cx.config.segment_bytes);
        let listed = if amends { retained.partition_point(|file| file.last <= self.previous) } else { 0 };
        let mut files = retained[listed..].to_vec();
        if planted(Plant::ArchiveForgetsSegment) {
            files.pop();
        }
        let checkpoint = Checkpoint {
            group: self.group,
            replica: self.replica,
            meta: self.archived.meta.clone(),
            state: if amends {
                self.archived.amendment(files, self.retain_from)
            } else {
                self.archived.checkpoint(files)
            },
            install: false,
            keep_from: self.next_index(),
            hard_state: None,
        };
        let op = if amends { StorageOp::AmendCheckpoint } else { StorageOp::Checkpoint };
        self.store(op(Box::new(checkpoint)));
        Step::Checkpointing { index: self.archived.meta.index, written }
    }

    /// Removes the files that the durable checkpoint no longer names.
    pub fn finish(mut self) -> Vec<ArchiverEffect> {
        self.store(StorageOp::RemoveFilesBefore(self.retain_from));
        self.effects.push(ArchiverEffect::Finished(self.group, Box::new(self.archived)));
        self.effects
    }
}
