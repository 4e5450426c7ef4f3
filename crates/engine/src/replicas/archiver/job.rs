//! The steps by which the entries of one partition leave the log: deleted ones are passed over, the next ones get a segment of the
//! archive, and a checkpoint makes both count.

use archive::Outline;
use base::limits::LOG_READ_BYTES_MAX;
use base::simulation::{Mark, Plant, mark, planted};
use base::{GroupId, ReplicaId};
use journal::{Checkpoint, Extent};
use wire::Entry;

use crate::replicas::Replicas;
use crate::replicas::archived::Archived;
use crate::replicas::density::Form;
use crate::replicas::journal_io::ReadFor;

/// A partition whose entries leave the log.
pub(super) struct Job {
    pub group: GroupId,
    pub replica: ReplicaId,
    /// The last entry that may leave it.
    pub target: u64,
    /// Records below this offset are deleted.
    pub start: i64,
    /// The next entries are deleted as well: none before them is kept.
    pub deletes: bool,
    /// Nothing but deleted ones has to leave.
    pub only_deletes: bool,
    /// Segments that end before this entry are deleted.
    pub keep_from: u64,
    pub archived: Archived,
    /// Its segment becomes no larger than this and one read of the log.
    pub segment_bytes: u64,
    /// Token of what is being read.
    pub reading: Option<u64>,
    pub stage: Stage,
    /// No release that would overlook kept segments can open the log.
    pub may_index: bool,
    /// Its checkpoint is being written.
    pub checkpointing: bool,
}

/// How far the segment of a job has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    Beginning,
    /// The segments of the log that it will name are getting their second names.
    Linking,
    Copying,
    Indexing,
}

impl Replicas {
    /// Gets the next entries, or only their outlines if those will do.
    pub(super) fn read_next(&mut self) {
        let Some(job) = &mut self.archiver.job else { return };
        if job.stage == Stage::Beginning && !job.deletes {
            return self.begin_segment();
        }
        let (group, next, target) = (job.group, job.archived.meta.index + 1, job.target);
        let replica = self.groups.get(&group).filter(|_| job.stage != Stage::Copying);
        if let Some(outlines) = replica.map(|it| it.outlines.range(next, target)).filter(|it| !it.is_empty()) {
            return self.take_outlines(&outlines);
        }
        let token = self.reads.begin(ReadFor::Archive);
        job.reading = Some(token);
        self.journal.read(token, group, next, target, LOG_READ_BYTES_MAX);
    }

    /// Entries that are to leave the log were read.
    pub(in crate::replicas) fn archive_entries(&mut self, token: u64, entries: Vec<Entry>, verified: bool) {
        // Otherwise its replica was removed meanwhile.
        let Some(&Job { group, stage, .. }) = self.archiver.job.as_ref().filter(|job| job.reading == Some(token))
        else {
            return;
        };
        if !verified && !self.may_archive(group, &entries) {
            self.stop_archiving(group);
        } else if stage == Stage::Copying {
            self.copy_entries(entries);
        } else {
            self.take_outlines(&entries.iter().map(Outline::of).collect::<Vec<_>>());
        }
    }

    /// Indexes the entries, or passes over those that are deleted.
    fn take_outlines(&mut self, outlines: &[Outline]) {
        let Some(job) = &mut self.archiver.job else { return };
        let leaves = |it: &&Outline| !job.deletes || it.header().is_none_or(|header| header.last_offset() < job.start);
        let (taken, rest) = outlines.split_at(outlines.iter().take_while(leaves).count());
        if let Err(reason) = taken.iter().try_for_each(|outline| job.archived.apply_outline(outline)) {
            let group = job.group;
            return self.fatal(format!("group {group}: {reason}"));
        }
        self.pacing.passed(taken);
        if !job.deletes {
            self.archive.add_outlines(taken);
        } else if rest.is_empty() && job.archived.meta.index < job.target {
            self.read_next();
        } else {
            self.end_deleting();
        }
    }

    /// The entries that are kept begin here.
    fn end_deleting(&mut self) {
        let Some(job) = &mut self.archiver.job else { return };
        job.keep_from = job.archived.meta.index + 1;
        job.deletes = false;
        let state = job.archived.snapshot();
        if let Err(reason) = job.archived.begin_with(state) {
            return self.fatal(reason.to_string());
        }
        mark(Mark::EntriesDeleted);
        let has_deleted = job.keep_from > self.journal.first_index(job.group).unwrap_or(0);
        if job.archived.meta.index == job.target || job.only_deletes && has_deleted {
            return self.checkpoint_partition();
        }
        self.begin_segment();
    }

    /// Begins the job's segment in the archive, unless it has to wait for the log.
    pub(super) fn begin_segment(&mut self) {
        let Some(mut job) = self.archiver.job.take() else { return };
        let (group, replica, first) = (job.group, job.replica, job.archived.meta.index + 1);
        if !self.archive.can_begin(group, replica, first) {
            self.archiver.deleted.insert(group);
            return;
        }
        let begins = (first, job.archived.partition.next_offset());
        match self.form_of(&job) {
            Form::Indexed(extents) if self.keep_segments(&extents) => {
                (job.stage, job.target) = (Stage::Indexing, first + extents.len() as u64 - 1);
                self.archive.begin_indexed(group, replica, begins, job.archived.snapshot(), extents);
            }
            Form::Indexed(_) => (job.stage, self.stirred) = (Stage::Linking, true),
            Form::Copied(last) => {
                (job.stage, job.target) = (Stage::Copying, last);
                self.archive.begin(group, replica, begins, job.archived.snapshot());
            }
        }
        self.archiver.job = Some(job);
    }

    fn form_of(&self, job: &Job) -> Form {
        let first = job.archived.meta.index + 1;
        if job.only_deletes && self.archiver.without_room > 0 {
            // Something has to leave the log with each checkpoint. On a full disk, one entry will do.
            Form::Copied(first)
        } else if job.may_index && !self.journal.lacks_room_for_names() {
            self.choose_form(job.group, (first, job.target), job.segment_bytes.min(self.config.segment_bytes))
        } else {
            Form::Copied(job.target)
        }
    }

    /// Asks the log to keep the segments of these extents, and returns whether it does so by now.
    fn keep_segments(&mut self, extents: &[Extent]) -> bool {
        let segments = extents.chunk_by(|one, next| one.segment == next.segment);
        segments.filter(|extents| !self.journal.keep(extents[0].segment)).count() == 0
            || planted(Plant::IndexedBeforeLinked)
    }

    fn copy_entries(&mut self, mut entries: Vec<Entry>) {
        let Some(job) = &mut self.archiver.job else { return };
        if let Err(reason) = entries.iter().try_for_each(|entry| job.archived.apply(entry)) {
            let group = job.group;
            return self.fatal(format!("group {group}: {reason}"));
        }
        self.pacing.archived(&entries);
        if planted(Plant::ArchiveLosesEntry) && entries.len() > 1 {
            entries.pop();
        }
        let bytes: usize = entries.iter().map(|entry| entry.data.len()).sum();
        let segment_bytes = job.segment_bytes.min(self.config.segment_bytes >> self.archiver.without_room);
        let full = self.archive.written() + bytes as u64 >= segment_bytes;
        self.archive.add(&entries, full || job.archived.meta.index == job.target);
    }

    /// The entries are deleted, or durable elsewhere: the log may forget them.
    pub(super) fn checkpoint_partition(&mut self) {
        let Some(job) = &mut self.archiver.job else { return };
        job.checkpointing = true;
        let segments = self.archive.segments(job.group).iter().filter(|segment| segment.last >= job.keep_from);
        let mut segments: Vec<_> = segments.cloned().collect();
        if planted(Plant::ArchiveForgetsSegment) {
            segments.pop();
        }
        self.journal.checkpoint(Checkpoint {
            group: job.group,
            replica: job.replica,
            meta: job.archived.meta.clone(),
            state: job.archived.checkpoint(segments),
            install: false,
            keep_from: job.archived.meta.index + 1,
            hard_state: None,
        });
    }
}
