//! Old entries leave the log of a partition: deleted ones for good, others for the archive, so that the log can be used again.
//!
//! One partition at a time, from its oldest entry on: read, applied to a state of their own, written into a segment unless they
//! are deleted. Then the partition gets a checkpoint with that state, and the log forgets the entries. The checkpoint names the
//! segments, so that files and log change in one moment. Dense entries get only an index ([`super::density`]).
//!
//! Raft still sees one log, from the oldest entry that is kept on. A replica that lacks older ones begins with the state before
//! that entry, which stands in its segment.

mod job;

use std::collections::BTreeSet;

use archive::LostRecords;

use base::simulation::{Mark, Plant, mark, mark_if, planted};
use base::version::{SEGMENT_FORMAT, SEGMENT_FORMAT_ARCHIVED};
use base::{ClusterVersion, GroupId, Millis, Mono};
use bytes::Bytes;
use journal::ReadError;
use stream::topic::Retention;
use stream::{ArchivedRange, Seek};
use wire::{SnapshotMeta, WireError};

use self::job::{Job, Stage};
use super::archived::Archived;
use super::group::{GroupStage, Machine};
use super::journal_io::ReadFor;
use super::{News, Replicas};
use crate::Effect;

/// After a full disk, the next attempt is made after this time.
const RETRY: Millis = Millis(10_000);

/// Segments become no smaller than by so many halvings.
const HALVED_MAX: u32 = 4;

/// Deleted records are taken out of the log by themselves when they have so many bytes. Fewer go with the next ones.
const DELETED_BYTES_MIN: u64 = 1 << 20;

/// What is under way.
#[derive(Default)]
pub(crate) struct Archiver {
    job: Option<Job>,
    retry_at: Option<Mono>,
    /// So often in a row there was no room. Each time the next segment is half as large: on a nearly full disk, small steps free
    /// space, too.
    without_room: u32,
    /// Partitions of which records were deleted since it was looked at them.
    deleted: BTreeSet<GroupId>,
    /// The last of them that it looked at.
    looked: Option<GroupId>,
    /// Partitions for which compaction waits.
    wanted: BTreeSet<GroupId>,
}

/// Whether nothing is kept of a segment, where records below `start` are deleted. One without records is kept until some are: the
/// log begins with it.
fn is_deleted(segment: &archive::Segment, start: i64) -> bool {
    start > 0 && segment.next_offset <= start
}

impl Archiver {
    pub fn is_busy(&self) -> bool {
        self.job.is_some()
    }

    /// Whether it is at work to take deleted entries out of a log.
    pub fn only_deletes(&self) -> bool {
        self.job.as_ref().is_some_and(|job| job.only_deletes)
    }

    /// Records of a partition were deleted.
    pub fn deleted(&mut self, group: GroupId) {
        self.deleted.insert(group);
    }

    /// Compaction waits for entries of a partition to leave the log, or for the checkpoint that comes with that.
    pub fn want(&mut self, group: GroupId) {
        self.wanted.insert(group);
    }

    pub fn works_on(&self, group: GroupId) -> bool {
        self.job.as_ref().is_some_and(|job| job.group == group)
    }

    /// Whether it pauses because the disk was full.
    pub fn waits(&self, now: Mono) -> bool {
        self.retry_at.is_some_and(|at| now < at)
    }

    /// In turn: one for which there is no room keeps no other from freeing some.
    fn next_deleted(&mut self) -> Option<GroupId> {
        let after = self.looked.and_then(|last| self.deleted.range(GroupId(last.0 + 1)..).next());
        let next = after.or(self.deleted.first()).copied()?;
        self.looked = Some(next);
        self.deleted.take(&next)
    }
}

impl Replicas {
    /// Begins with a partition: one of which much was deleted, or a large one if the log is too long, and its oldest part is
    /// needed for such only.
    pub fn drive_archiver(&mut self, now: Mono) {
        if self.metadata.cluster_version < ClusterVersion::V3 {
            return;
        }
        self.drive_scrubber(now);
        if self.archiver.job.as_ref().is_some_and(|job| job.stage == Stage::Linking) {
            // The end of a link brings no news, so the next flush has to look again.
            self.stirred = true;
            if !self.journal.is_linking() {
                self.begin_segment();
            }
            return;
        }
        let format =
            if self.metadata.cluster_version >= ClusterVersion::V4 { SEGMENT_FORMAT } else { SEGMENT_FORMAT_ARCHIVED };
        self.journal.use_format(format);
        let long = self.journal.is_long() || self.journal.is_renewing();
        let is_wanted = long || !self.archiver.wanted.is_empty() || !self.erasure.partitions.is_empty();
        if is_wanted && self.journal.format() < format {
            self.journal.close_outdated_segment();
        }
        // Until a segment of that format is open, an older release could be started again, and would overlook the archive.
        let waits = self.archiver.waits(now) || self.journal.format() < SEGMENT_FORMAT_ARCHIVED;
        if waits || self.archiver.job.is_some() {
            return;
        }
        if let Some(group) = self.next_deleted().or_else(|| self.next_swept()) {
            self.archive_partition(group, true);
        } else if let Some(group) = self.archiver.wanted.pop_first() {
            self.archive_partition(group, self.archive.has_replaced(group));
        } else if let Some(group) = self.journal.large_log().filter(|_| long) {
            self.archive_partition(group, false);
            if self.archiver.job.is_none() {
                self.journal.move_log();
            }
        }
    }

    /// A partition of which so much is deleted that it is worth a checkpoint.
    fn next_deleted(&mut self) -> Option<GroupId> {
        while let Some(group) = self.archiver.next_deleted() {
            let Some(entry) = self.groups.get(&group).filter(|entry| entry.running() && !self.cleaner.reads(group))
            else {
                continue;
            };
            let Machine::Partition(partition) = &entry.machine else { continue };
            let start = partition.log_start_offset();
            let whole = self.archive.segments(group).first().is_some_and(|segment| is_deleted(segment, start));
            if whole || entry.spans.bytes_below(start) >= DELETED_BYTES_MIN.min(self.config.segment_bytes / 16) {
                return Some(group);
            }
        }
        None
    }

    /// A partition whose deleted entries a sweep waits for, however few they are.
    fn next_swept(&mut self) -> Option<GroupId> {
        let is_ready =
            |id: &GroupId| !self.cleaner.reads(*id) && self.groups.get(id).is_none_or(|it| it.running() || it.damaged);
        let group = self.erasure.partitions.extract_if(.., is_ready).next();
        group.filter(|id| self.groups.get(id).is_some_and(|it| it.has_deleted_entries()))
    }

    fn archive_partition(&mut self, group: GroupId, only_deletes: bool) {
        self.archiver.wanted.remove(&group);
        let Some(record) = self.metadata.partitions.get(&group) else { return };
        let Some(entry) = self.groups.get(&group).filter(|it| it.running() && !it.damaged) else { return };
        let Machine::Partition(partition) = &entry.machine else { return };
        let archived = match &entry.archived {
            Some(archived) => (**archived).clone(),
            None => match self.journal.checkpoint_of(group) {
                Some(birth) => Archived::nothing(birth, record.epoch_base),
                None => return,
            },
        };
        // At an index there is one checkpoint: something has to leave the log.
        if archived.meta.index >= entry.applied || self.installs(group) {
            return;
        }
        mark(Mark::ArchivingBegun);
        // Nothing is deleted under the hands of compaction.
        let start = if self.cleaner.reads(group) { 0 } else { partition.log_start_offset() };
        let limit = self.journal.archive_limit(group).filter(|last| !only_deletes && *last > archived.meta.index);
        let (replica, target) = (entry.replica, limit.map_or(entry.applied, |last| last.min(entry.applied)));
        let topic = self.metadata.topics.get(&record.topic);
        let segments = self.archive.segments(group);
        let deleted = segments.partition_point(|segment| is_deleted(segment, start));
        let kept = segments.get(deleted);
        let job = Job {
            group,
            replica,
            target,
            start,
            // Without records the state is all that is needed.
            deletes: record.coordinates.is_some()
                || kept.is_none() && start > 0 && start >= archived.partition.next_offset(),
            only_deletes,
            keep_from: kept.map_or(archived.meta.index + 1, |segment| segment.first),
            archived,
            segment_bytes: topic
                .and_then(|topic| Retention::of(&self.metadata.topic_config(topic)).segment_bytes)
                .unwrap_or(u64::MAX),
            reading: None,
            stage: Stage::Beginning,
            may_index: self.journal.format() >= SEGMENT_FORMAT,
            checkpointing: false,
        };
        self.begin_job(job, kept.filter(|_| deleted > 0).cloned());
    }

    /// `begins` is the first segment that is kept, if others are deleted.
    fn begin_job(&mut self, mut job: Job, begins: Option<archive::Segment>) {
        let group = job.group;
        if let Some(entry) = self.groups.get_mut(&group) {
            entry.spans.close();
        }
        if let Some(segment) = begins.as_ref().filter(|segment| segment.is_compacted())
            && let Err(reason) = job.archived.delete_compacted_below(segment.base_offset)
        {
            return self.fatal(format!("the archive of group {group} cannot be read: {reason}"));
        }
        match begins.filter(|segment| !segment.is_compacted()).map(|segment| segment.first) {
            Some(first) => {
                let token = self.reads.begin(ReadFor::Archive);
                job.reading = Some(token);
                self.archiver.job = Some(job);
                self.archive.read_state(token, group, first);
            }
            None => {
                self.archiver.job = Some(job);
                self.read_next();
            }
        }
    }

    /// Takes the next thing that the archive has to say, if there is one.
    pub fn next_from_archive(&mut self, now: Mono) -> bool {
        let Some(output) = self.archive.poll() else { return false };
        self.stirred = true;
        match output {
            archive::Output::Disk(op) => self.tell(News::Effect(Effect::Disk(op))),
            archive::Output::Written if self.archiver.job.is_some() => self.read_next(),
            archive::Output::Written => self.archive.abandon(),
            archive::Output::Unused(segment) => {
                // It may become a spare with all its old bytes.
                self.erasure.wanted = true;
                self.journal.free_kept(segment);
            }
            archive::Output::IndexDamaged { group, reason } => {
                if !self.found_damage(group, &reason, None) {
                    self.warn(reason);
                }
            }
            archive::Output::Stored(_) => self.checkpoint_partition(),
            archive::Output::Drafted(group) => self.drafted(group, now),
            archive::Output::NoRoom => {
                mark(Mark::ArchivingWithoutRoom);
                let group = self.archiver.job.take().map(|job| job.group);
                self.archiver.deleted.extend(group);
                self.erasure.wanted = true;
                self.archiver.retry_at = Some(now.plus(RETRY));
                self.archiver.without_room = self.archiver.without_room.saturating_add(1).min(HALVED_MAX);
            }
            archive::Output::Read { token, entries, verified } => self.log_was_read(token, Ok(entries), verified),
            archive::Output::Deleted { token, low } => self.log_was_read(token, Err(ReadError::Compacted(low)), false),
            archive::Output::State { token, state } => self.state_was_read(token, state),
            archive::Output::Removed(group) => self.removed(group),
            archive::Output::Unreadable { token, group, reason, lost } => {
                self.archive_unreadable(token, group, reason, lost);
            }
            archive::Output::Failed(reason) => self.fatal(format!("the archive cannot be written: {reason}")),
        }
        true
    }

    /// If others have the partition, this replica is built anew from them. Otherwise only this read fails, and all else stays
    /// readable.
    fn archive_unreadable(&mut self, token: u64, group: GroupId, reason: String, lost: Option<LostRecords>) {
        if let Some(job) = self.archiver.job.as_mut().filter(|job| job.reading == Some(token)) {
            // No replica could begin there: what comes before it goes when the next segment does.
            (job.keep_from, job.deletes) = (0, false);
            let done = job.only_deletes;
            self.warn(format!("deleted records of group {group} keep their space for now: {reason}"));
            self.reads.end(token);
            if done {
                self.archiver.job = None;
                return;
            }
            return self.read_next();
        }
        self.read_failed(token, group, reason, lost);
    }

    /// What the kept segments stand on from now on.
    fn state_was_read(&mut self, token: u64, state: Bytes) {
        if let Some(ReadFor::Cleaner(_)) = self.reads.end(token) {
            return self.round_state_was_read(token, state);
        }
        let Some(job) = self.archiver.job.as_mut().filter(|job| job.reading == Some(token)) else { return };
        if let Err(reason) = job.archived.begin_with(state) {
            let group = job.group;
            return self.fatal(format!("the archive of group {group} cannot be read: {reason}"));
        }
        self.read_next();
    }

    /// A partition's checkpoint is durable.
    pub(super) fn partition_checkpointed(&mut self, group: GroupId, index: u64) {
        let done = |job: &mut Job| job.group == group && job.checkpointing && job.archived.meta.index == index;
        let Some(job) = self.archiver.job.take_if(done) else { return };
        mark_if(Mark::EntriesArchived, || job.stage == Stage::Copying);
        mark_if(Mark::EntriesIndexed, || job.stage == Stage::Indexing);
        self.archiver.without_room = self.archiver.without_room.saturating_sub(1);
        self.archive.remove_before(group, job.keep_from);
        self.archive.remove_replaced(group);
        self.log_begins(group, job.archived);
    }

    /// Whether an entry has been compacted.
    pub(super) fn is_compacted(&self, group: GroupId, index: u64) -> bool {
        let archived = self.groups.get(&group).and_then(|entry| entry.archived.as_ref());
        archived.is_some_and(|it| it.origin.compacted.is_some() && index <= it.origin.meta.index)
    }

    /// Raft's log begins behind the origin. Followers that lack what is deleted or compacted get the state there.
    pub(super) fn log_begins(&mut self, group: GroupId, archived: Archived) {
        let origin = archived.origin.meta.clone();
        self.has_archived(group, archived);
        let first = origin.index + 1;
        self.raft.checkpointed(group, origin, first);
    }

    /// Takes note of what has left the log of a partition.
    fn has_archived(&mut self, group: GroupId, archived: Archived) {
        let range = |segment: &archive::Segment| ArchivedRange {
            first: segment.first,
            last: segment.last,
            next_offset: segment.next_offset,
            max_timestamp: segment.max_timestamp,
            bytes: segment.stored_bytes(),
            compacted: segment.is_compacted(),
        };
        let segments = self.archive.segments(group);
        let begins = archived.origin.meta.index + 1;
        let first = segments.iter().find(|segment| !segment.is_compacted());
        debug_assert!(first.is_none_or(|first| first.first == begins), "entries {begins} on are missing");
        self.scrubber.waiting.extend(segments.iter().any(|segment| segment.kept.is_some()).then_some(group));
        let ranges = segments.iter().map(range).collect();
        let Some(entry) = self.groups.get_mut(&group) else { return };
        entry.outlines.forget_through(archived.meta.index);
        entry.spans.forget_below(archived.partition.next_offset());
        let begins = entry.start_offset();
        entry.lost.retain(|_, lost| lost.next > begins);
        entry.archived = Some(Box::new(archived));
        entry.archived(ranges);
        self.unpublished.insert(group);
    }

    /// A replica is about to go.
    pub(super) fn stop_archiving(&mut self, group: GroupId) {
        if self.archiver.job.take_if(|job| job.group == group).is_some() {
            mark(Mark::ArchivingReplicaRemoved);
            self.archive.abandon();
        }
    }

    /// Reads entries from the log or, if they have left it, from the archive.
    pub(super) fn read_entries(
        &mut self,
        token: u64,
        group: GroupId,
        (low, high): (u64, u64),
        seek: Option<Seek>,
        bytes_max: usize,
    ) {
        let first = self.journal.first_index(group).unwrap_or(0);
        if low < first && !self.archive.segments(group).is_empty() {
            mark(Mark::ArchiveRead);
            let high = high.min(first - 1);
            return self.archive.read(token, archive::Range { group, low, high, seek, bytes_max });
        }
        self.journal.read(token, group, low, high, bytes_max);
    }

    /// The checkpoint of a partition was read, after a restart: it goes on from there.
    pub(super) fn partition_checkpoint_loaded(&mut self, group: GroupId, state: &Bytes) -> Result<(), WireError> {
        let Some(entry) = self.groups.get_mut(&group) else { return Ok(()) };
        let GroupStage::Replay { recovered, checkpoint, .. } = &mut entry.stage else { return Ok(()) };
        let (archived, segments) = Archived::read(state)?;
        mark(Mark::ArchiveReplayed);
        **recovered = archived.join(recovered);
        *checkpoint = archived.origin.meta.clone();
        let replica = entry.replica;
        for (reason, lost) in self.archive.adopt(group, replica, segments) {
            self.found_damage(group, &reason, Some(lost).filter(|lost| lost.first < lost.next));
        }
        self.begin_with(group, archived);
        Ok(())
    }

    /// The state of another node's replica is durable here, and takes the place of all that was.
    pub(super) fn partition_installed(&mut self, group: GroupId, meta: SnapshotMeta, state: &Bytes) {
        let read = super::archived::checkpoint_from(state, &[]).and_then(|checkpoint| Archived::read(&checkpoint));
        let archived = match read {
            Ok((archived, _)) => archived,
            Err(reason) => return self.fatal(format!("the checkpoint of group {group} cannot be read: {reason}")),
        };
        mark(Mark::PartitionInstalled);
        self.erasure.wanted = true;
        self.archive.remove_before(group, u64::MAX);
        self.archive.adopt_draft(group, meta.index);
        self.archive.remove_replaced(group);
        if let Some(entry) = self.groups.get_mut(&group) {
            entry.set_applied(&meta);
            entry.spans.clear();
        }
        self.begin_with(group, archived);
        self.fail_replaced(group);
        self.raft.snapshot_installed(group, meta.index);
    }

    /// A replica's state is the one behind what has left its log.
    fn begin_with(&mut self, group: GroupId, archived: Archived) {
        let Some(entry) = self.groups.get_mut(&group) else { return };
        entry.basis = archived.basis;
        entry.replace_partition(archived.partition.clone());
        if planted(Plant::ArchiveNotAnnounced) {
            entry.archived = Some(Box::new(archived));
            return;
        }
        self.has_archived(group, archived);
    }
}
