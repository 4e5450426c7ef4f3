//! Keeps a second file of each checkpoint, which recovery uses if the first is damaged.
//!
//! A running node can write a checkpoint again from memory, but a starting one cannot, and no other replica has the same one.
//! Nothing waits for a duplicate. One that cannot be written is tried again when its checkpoint is next scrubbed.

use std::collections::{BTreeMap, BTreeSet};

use base::GroupId;
use base::limits::CHECKPOINT_CHUNK_BYTES;
use base::simulation::{Plant, planted};
use crc32c::crc32c;

use crate::api::{DiskDone, DiskOpKind, FileId};
use crate::files::CheckpointFiles;
use crate::io::{Io, Purpose};
use crate::table::{Group, Table};

#[derive(Debug, Default)]
pub(crate) struct Duplicator {
    pub is_enabled: bool,
    waiting: BTreeSet<GroupId>,
    /// Each tick allows one of them, which bounds the syncs that many partitions can cause.
    pub has_turn: bool,
    /// These duplicates lack the amendments from an offset on. They are useless until they have them, so they need no turn.
    amended: BTreeMap<GroupId, u64>,
    /// The groups take turns, so that a busy one does not keep the others waiting.
    next_turn: u64,
    job: Option<Job>,
}

#[derive(Debug)]
struct Job {
    group: GroupId,
    original: FileId,
    duplicate: FileId,
    step: Step,
}

/// The operation that is under way.
#[derive(Clone, Copy, Debug)]
enum Step {
    Uncaching,
    Verifying { chunk: usize },
    CheckingOriginal { chunk: usize },
    Creating,
    Reading { chunk: usize },
    Writing { chunk: usize },
    ReadingAmendments { offset: u64 },
    Appending,
}

enum Next {
    Step(Step, DiskOpKind),
    Complete,
    Failed,
}

impl Duplicator {
    /// Has the group's duplicate verified, and written if it is missing or damaged.
    pub fn request(&mut self, group: GroupId) {
        self.waiting.insert(group);
    }

    /// The group has a new file, or one that was `amended` behind so many bytes.
    pub fn on_checkpoint(&mut self, group: GroupId, amended: Option<u64>) {
        if let Some(bytes) = amended {
            self.amended.entry(group).or_insert(bytes);
        } else {
            self.amended.remove(&group);
            self.request(group);
        }
    }

    fn next_group(&self) -> Option<GroupId> {
        let waiting = self.waiting.range(GroupId(self.next_turn)..).next().or(self.waiting.first());
        waiting.filter(|_| self.has_turn).or(self.amended.keys().next()).copied()
    }

    /// Begins the next job, if one is due.
    pub fn begin(&mut self, table: &Table, files: &mut CheckpointFiles, io: &mut Io) {
        // A duplicate would make up for that mistake.
        while self.is_enabled
            && !planted(Plant::OldCheckpointRemovedEarly)
            && self.job.is_none()
            && let Some(group) = self.next_group()
        {
            let original = table.get(group).and_then(|stored| stored.file(group));
            let duplicate = original.and_then(FileId::duplicate);
            if duplicate.is_some_and(|file| files.is_doomed(file)) {
                return;
            }
            let amended_from = self.amended.remove(&group);
            if amended_from.is_none() {
                self.waiting.remove(&group);
                self.next_turn = group.0.wrapping_add(1);
            }
            let Some((original, duplicate)) = original.zip(duplicate) else { continue };
            self.has_turn &= amended_from.is_some();
            files.hold(original);
            files.hold(duplicate);
            let (step, op) = if files.duplicates.insert(duplicate) {
                (Step::Creating, DiskOpKind::Create { file: duplicate, len: 0 })
            } else if let Some((offset, stored)) = amended_from.zip(table.get(group)) {
                let len = (stored.checkpoint_bytes - offset) as usize;
                (Step::ReadingAmendments { offset }, DiskOpKind::Read { file: original, offset, len })
            } else {
                (Step::Uncaching, DiskOpKind::Uncache { file: duplicate })
            };
            self.job = Some(Job { group, original, duplicate, step });
            io.issue(op, Purpose::Duplicate);
        }
    }

    /// A failed operation arrives as empty data.
    pub fn step_done(&mut self, done: DiskDone, table: &Table, files: &mut CheckpointFiles, io: &mut Io) {
        let job = self.job.take().expect("a step belongs to a job");
        let current = table.get(job.group).filter(|_| !files.is_doomed(job.original));
        match current.map_or(Next::Failed, |stored| job.next(done, stored)) {
            Next::Step(step, op) => {
                self.job = Some(Job { step, ..job });
                return io.issue(op, Purpose::Duplicate);
            }
            Next::Failed => files.doom_duplicate_of(job.original),
            Next::Complete => {}
        }
        files.release(job.original);
        files.release(job.duplicate);
    }
}

impl Job {
    fn next(&self, done: DiskDone, stored: &Group) -> Next {
        let offset = |chunk: usize| (chunk * CHECKPOINT_CHUNK_BYTES) as u64;
        let is_sound = |chunk: usize, data: &[u8]| !data.is_empty() && stored.checkpoint_chunks[chunk] == crc32c(data);
        let read = |step, file, chunk| match stored.checkpoint_bytes.saturating_sub(offset(chunk)) {
            0 => Next::Complete,
            left => Next::Step(
                step,
                DiskOpKind::Read { file, offset: offset(chunk), len: CHECKPOINT_CHUNK_BYTES.min(left as usize) },
            ),
        };
        let verify = |chunk| read(Step::Verifying { chunk }, self.duplicate, chunk);
        let check = |chunk| read(Step::CheckingOriginal { chunk }, self.original, chunk);
        let copy = |chunk| read(Step::Reading { chunk }, self.original, chunk);
        match (self.step, done) {
            (Step::Uncaching, _) => verify(0),
            (Step::Verifying { chunk }, DiskDone::Data(data)) if is_sound(chunk, &data) => verify(chunk + 1),
            // The duplicate may be the better file after all, so it stays until the original has proved sound.
            (Step::Verifying { .. }, _) => check(0),
            (Step::CheckingOriginal { chunk }, DiskDone::Data(data)) if is_sound(chunk, &data) => {
                match check(chunk + 1) {
                    Next::Complete => Next::Step(Step::Creating, DiskOpKind::Create { file: self.duplicate, len: 0 }),
                    next => next,
                }
            }
            (Step::CheckingOriginal { .. }, _) => Next::Complete,
            (Step::Creating, DiskDone::Done) => copy(0),
            (Step::Reading { chunk }, DiskDone::Data(data)) if is_sound(chunk, &data) => {
                let sync = !planted(Plant::CheckpointNotSynced);
                Next::Step(
                    Step::Writing { chunk },
                    DiskOpKind::Write { file: self.duplicate, offset: offset(chunk), data: vec![data], sync },
                )
            }
            (Step::Writing { chunk }, DiskDone::Done) => copy(chunk + 1),
            // These bytes replace nothing, so their verification can wait for the scrubber.
            (Step::ReadingAmendments { offset }, DiskDone::Data(data)) if !data.is_empty() => {
                let sync = !planted(Plant::AmendmentNotSynced);
                Next::Step(Step::Appending, DiskOpKind::Write { file: self.duplicate, offset, data: vec![data], sync })
            }
            (Step::Appending, DiskDone::Done) => Next::Complete,
            (
                Step::Creating
                | Step::Reading { .. }
                | Step::Writing { .. }
                | Step::ReadingAmendments { .. }
                | Step::Appending,
                _,
            ) => Next::Failed,
        }
    }
}
