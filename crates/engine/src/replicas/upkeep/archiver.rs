//! Takes old entries out of the WAL, so that its segments can be reused.
//!
//! All groups share the WAL, and a segment is free only when no group needs it. So the archiver drops a partition's deleted
//! entries, and moves its other old entries to archive files. This file chooses the next partition, and a [`Job`] does the work.
//! A job mostly waits for syncs, so several partitions have one at a time.
//!
//! Raft still sees one log, from the oldest retained entry on. A replica that lacks older entries begins with the partition's
//! state before that entry, which every archive file has at its end.

mod job;

use std::collections::{BTreeMap, BTreeSet};

use base::limits::LOG_READ_BYTES_MAX;
use base::simulation::{Mark, mark, mark_if};
use base::version::SEGMENT_FORMAT_ARCHIVED;
use base::{GroupId, Millis, Mono};
use bytes::Bytes;
use wire::Entry;

use self::job::{Goal, Job, Step, Stop, Written, is_deleted};
use super::{Context, StorageOp};
use crate::limits::{ARCHIVE_GROUP_SHARE, ARCHIVER_BYTES_MAX, ARCHIVER_JOBS_MAX};
use crate::replicas::partition::archived::Archived;

/// The pause after the disk was full.
const RETRY: Millis = Millis(10_000);
const HALVINGS_MAX: u32 = 4;
/// So many bytes of deleted records are worth a job of their own. Fewer wait for the next job or sweep.
const DELETED_BYTES_MIN: u64 = 1 << 20;

pub(crate) struct ArchiverInput {
    pub now: Mono,
    /// The files of this partition must stay.
    pub compacting: Option<GroupId>,
    /// While so many jobs may copy entries, only sweeps and requests begin another. Indexing costs little.
    pub jobs_max: usize,
}

pub(crate) enum ArchiverEffect {
    Storage(GroupId, StorageOp),
    /// The entries that a partition has applied so far are about to leave the WAL.
    Begun(GroupId),
    /// Producers that wait for the archiver may write so much more.
    Progress {
        batch_bytes: u64,
    },
    /// The archiver waits for something that brings no event, so the next flush has to drive it again.
    RunAgain,
    /// The checkpoint is durable, and the WAL has forgotten the entries.
    Finished(GroupId, Box<Archived>),
    Warn(String),
    /// The node must stop.
    Fail(String),
}

#[derive(Default)]
pub(crate) struct Archiver {
    running: BTreeMap<GroupId, (Job, Step)>,
    jobs_begun: u64,
    paused_until: Mono,
    /// Each full disk halves the size of the next archive file, because small steps free space too.
    halvings: u32,
    /// The partitions that may have enough deleted records for a job.
    with_deletions: BTreeSet<GroupId>,
    /// The last of them that was checked.
    checked: Option<GroupId>,
    /// The partitions whose deleted entries have to go, however few they are.
    to_drop: BTreeSet<GroupId>,
    requested: BTreeSet<GroupId>,
}

impl Archiver {
    /// The partitions of the running jobs.
    pub fn archiving(&self) -> Vec<GroupId> {
        self.running.keys().copied().collect()
    }

    /// The partition of the job with this number, unless that job has ended.
    pub fn partition_of(&self, number: u64) -> Option<GroupId> {
        self.running.values().find(|(job, _)| job.number == number).map(|(job, _)| job.group)
    }

    /// Whether deleted entries are still on their way out of the WAL.
    pub fn is_dropping(&self) -> bool {
        !self.to_drop.is_empty() || self.running.values().any(|(job, _)| job.goal == Goal::FreeSpace)
    }

    /// Whether a job has to begin as soon as the WAL's format allows it.
    pub fn is_urgent(&self, cx: &Context<'_>) -> bool {
        is_wal_long(cx) || !self.requested.is_empty() || !self.to_drop.is_empty()
    }

    pub fn is_paused(&self, now: Mono) -> bool {
        now < self.paused_until
    }

    pub fn on_records_deleted(&mut self, group: GroupId) {
        self.with_deletions.insert(group);
    }

    pub fn drop_deleted(&mut self, groups: Vec<GroupId>) {
        self.to_drop.extend(groups);
    }

    /// Asks for one job for a partition, even if the WAL is short.
    pub fn request(&mut self, group: GroupId) {
        self.requested.insert(group);
        self.running.entry(group).and_modify(|(job, _)| job.may_amend = false);
    }

    /// Starts the jobs that are due.
    pub fn drive(&mut self, cx: &Context<'_>, input: &ArchiverInput) -> Vec<ArchiverEffect> {
        let mut effects = Vec::new();
        for group in self.archiving() {
            if self.running[&group].1 == Step::Linking {
                effects.push(ArchiverEffect::RunAgain);
                if !cx.journal.is_linking() {
                    effects.extend(self.advance(group, |job, _| job.begin_file(cx)));
                }
            }
        }
        // Until a segment of that format is open, an older release could be started again, and would overlook the archive.
        while cx.journal.format() >= SEGMENT_FORMAT_ARCHIVED && !self.is_paused(input.now) && self.has_room(cx) {
            let before = self.running.len();
            effects.extend(self.start_next(cx, input));
            if self.running.len() == before {
                break;
            }
        }
        effects
    }

    /// On a disk that is nearly full, each job has to free its space before the next takes any.
    fn has_room(&self, cx: &Context<'_>) -> bool {
        let copying = self.running.iter().filter(|(_, (_, step))| !matches!(step, Step::Checkpointing { .. }));
        let reads = copying.map(|(group, _)| cx.journal.bytes_of(*group).min(LOG_READ_BYTES_MAX as u64));
        let has_space = self.halvings == 0 && cx.journal.has_ample_space();
        self.running.is_empty()
            || has_space && self.running.len() < ARCHIVER_JOBS_MAX && reads.sum::<u64>() < ARCHIVER_BYTES_MAX
    }

    fn start_next(&mut self, cx: &Context<'_>, input: &ArchiverInput) -> Vec<ArchiverEffect> {
        let compacting = input.compacting;
        // A job for deleted files also copies the entries that its partition has in the WAL.
        let may_copy = self.running.values().filter(|(_, step)| step.may_copy()).count() < input.jobs_max;
        let with_deletions = if may_copy { self.next_with_deletions(cx, compacting) } else { None };
        if let Some(group) = with_deletions.or_else(|| self.next_to_drop(cx, compacting)) {
            return self.start(cx, group, Goal::FreeSpace, compacting);
        }
        let is_idle = |group: &&GroupId| !self.running.contains_key(group);
        if let Some(&group) = self.requested.iter().find(is_idle) {
            let goal = if cx.archive.has_replaced(group) { Goal::FreeSpace } else { Goal::ShortenWal };
            return self.start(cx, group, goal, compacting);
        }
        if !may_copy {
            return Vec::new();
        }
        let Some(&group) = cx.journal.large_logs().iter().find(is_idle).filter(|group| is_due(cx, **group)) else {
            return Vec::new();
        };
        let mut effects = self.start(cx, group, Goal::ShortenWal, compacting);
        if self.running.is_empty() {
            effects.push(ArchiverEffect::Storage(group, StorageOp::MoveLog));
        }
        effects
    }

    /// The partitions take turns, so that one for which the disk has no room keeps no other from freeing some.
    fn next_with_deletions(&mut self, cx: &Context<'_>, compacting: Option<GroupId>) -> Option<GroupId> {
        loop {
            let later = self.with_deletions.range(GroupId(self.checked.map_or(0, |last| last.0 + 1))..);
            let id = *later.chain(&self.with_deletions).find(|id| !self.running.contains_key(id))?;
            self.with_deletions.remove(&id);
            self.checked = Some(id);
            let is_worth = cx.partition(id).is_some_and(|(group, partition)| {
                let start = partition.start_offset();
                let frees_file = cx.archive.files(id).first().is_some_and(|file| is_deleted(file, start));
                let frees_wal =
                    partition.spans.bytes_below(start) >= DELETED_BYTES_MIN.min(cx.config.segment_bytes / 16);
                group.running() && (frees_file || frees_wal)
            });
            if is_worth && compacting != Some(id) {
                return Some(id);
            }
        }
    }

    fn next_to_drop(&mut self, cx: &Context<'_>, compacting: Option<GroupId>) -> Option<GroupId> {
        let is_ready = |id: &GroupId| {
            compacting != Some(*id)
                && !self.running.contains_key(id)
                && cx.partition(*id).is_none_or(|(group, it)| group.running() || !it.health.is_wal_sound())
        };
        let id = self.to_drop.extract_if(.., is_ready).next()?;
        cx.partition(id)?.1.has_deleted_entries_in_wal().then_some(id)
    }

    fn start(
        &mut self,
        cx: &Context<'_>,
        group: GroupId,
        goal: Goal,
        compacting: Option<GroupId>,
    ) -> Vec<ArchiverEffect> {
        assert!(!self.running.contains_key(&group), "a partition has one job at a time");
        let is_requested = self.requested.remove(&group);
        let Some(mut job) = Job::plan(cx, self.jobs_begun, group, goal, compacting != Some(group), self.halvings)
        else {
            return Vec::new();
        };
        self.jobs_begun += 1;
        mark(Mark::ArchivingBegun);
        mark_if(Mark::ArchivingInParallel, || !self.running.is_empty());
        // The request may be for a checkpoint that is damaged.
        job.may_amend &= !is_requested;
        let step = job.begin(cx);
        self.settle(job, step)
    }

    fn advance(
        &mut self,
        group: GroupId,
        next: impl FnOnce(&mut Job, Step) -> Result<Step, Stop>,
    ) -> Vec<ArchiverEffect> {
        let Some((mut job, step)) = self.running.remove(&group) else { return Vec::new() };
        let step = next(&mut job, step);
        self.settle(job, step)
    }

    fn settle(&mut self, mut job: Job, step: Result<Step, Stop>) -> Vec<ArchiverEffect> {
        let mut effects = job.take_effects();
        match step {
            Ok(step) => _ = self.running.insert(job.group, (job, step)),
            Err(Stop::NothingToDo) => {}
            Err(Stop::NameTaken) => self.on_records_deleted(job.group),
            Err(Stop::Unreadable(reason)) => {
                effects.push(ArchiverEffect::Fail(format!("group {} cannot be archived: {reason}", job.group)));
            }
        }
        effects
    }

    pub fn on_base_state_read(
        &mut self,
        cx: &Context<'_>,
        number: u64,
        state: Result<Bytes, String>,
    ) -> Vec<ArchiverEffect> {
        let Some(group) = self.partition_of(number) else { return Vec::new() };
        self.advance(group, |job, step| {
            assert_eq!(step, Step::ReadingBaseState);
            job.on_base_state_read(cx, state)
        })
    }

    /// Takes the entries that the partition's job has asked for.
    pub fn on_entries_read(&mut self, cx: &Context<'_>, group: GroupId, entries: Vec<Entry>) -> Vec<ArchiverEffect> {
        self.advance(group, |job, step| job.on_entries_read(cx, step, entries))
    }

    pub fn on_piece_written(&mut self, cx: &Context<'_>, group: GroupId) -> Vec<ArchiverEffect> {
        match self.writing(group) {
            Some(written) => self.advance(group, |job, _| job.next_piece(cx, written)),
            None => vec![ArchiverEffect::Storage(group, StorageOp::AbandonFile)],
        }
    }

    pub fn on_file_durable(&mut self, cx: &Context<'_>, group: GroupId) -> Vec<ArchiverEffect> {
        let Some(written) = self.writing(group) else { return Vec::new() };
        self.advance(group, |job, _| Ok(job.checkpoint(cx, Some(written))))
    }

    /// The archive has given up a file.
    pub fn on_disk_full(&mut self, group: GroupId, now: Mono) {
        mark(Mark::ArchivingWithoutRoom);
        if self.writing(group).is_some() {
            self.running.remove(&group);
            self.on_records_deleted(group);
        }
        self.paused_until = now.plus(RETRY);
        self.halvings = (self.halvings + 1).min(HALVINGS_MAX);
    }

    /// The archive may still report on the file of a job that was stopped. No job is writing then.
    fn writing(&self, group: GroupId) -> Option<Written> {
        if let Step::Writing(written) = self.running.get(&group)?.1 { Some(written) } else { None }
    }

    pub fn on_checkpoint_durable(&mut self, group: GroupId, durable: u64) -> Vec<ArchiverEffect> {
        match self.running.get(&group) {
            Some(&(_, Step::Checkpointing { index, written })) if index == durable => {
                mark_if(Mark::EntriesArchived, || written == Some(Written::Copy));
                mark_if(Mark::EntriesIndexed, || written == Some(Written::Index));
                self.halvings = self.halvings.saturating_sub(1);
                self.running.remove(&group).map(|(job, _)| job.finish()).unwrap_or_default()
            }
            _ => Vec::new(),
        }
    }

    /// Gives up the job of a partition, if it has one.
    pub fn stop(&mut self, group: GroupId) -> Vec<ArchiverEffect> {
        if self.running.remove(&group).is_none() {
            return Vec::new();
        }
        mark(Mark::ArchivingReplicaRemoved);
        vec![ArchiverEffect::Storage(group, StorageOp::AbandonFile)]
    }
}

/// Whether a log that holds back the oldest segment has to leave the WAL now.
fn is_due(cx: &Context<'_>, group: GroupId) -> bool {
    let worth_a_file = cx.config.segment_bytes / ARCHIVE_GROUP_SHARE;
    is_wal_long(cx) && (cx.journal.bytes_of(group) >= worth_a_file || !cx.journal.may_grow(worth_a_file))
}

fn is_wal_long(cx: &Context<'_>) -> bool {
    cx.journal.is_long() || cx.journal.is_renewing()
}
