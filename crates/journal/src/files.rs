//! Writes checkpoint files so that a crash always leaves a complete one.
//!
//! A file is written under a temporary name, synced, renamed, and only then recorded in the WAL. Its predecessor is
//! removed once that record is durable. A large file is written alone and in pieces, so that it never crowds out small
//! writes. An amendment is appended to the present file instead, in blocks of its own, so a torn one harms nothing.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use base::simulation::{Mark, Plant, mark, mark_if, planted};
use base::{GroupId, limits};
use bytes::Bytes;
use crc32c::{crc32c, crc32c_append};

use crate::api::{DiskOpKind, FileId};
use crate::framing::padded;
use crate::io::{Io, Purpose};
use crate::limits::{CHECKPOINT_FILES_MAX, CHECKPOINT_WRITE_BYTES, SMALL_CHECKPOINT_BYTES};
use crate::table::Group;

/// CRC-32C of a state, and of each of its chunks.
pub(crate) fn checksums(state: &[u8]) -> (u32, Vec<u32>) {
    let chunks = state.chunks(limits::CHECKPOINT_CHUNK_BYTES);
    let whole = chunks.clone().fold(0, crc32c_append);
    (whole, chunks.map(crc32c).collect())
}

/// The blocks that are appended to a checkpoint's file, and the checksums of the whole file afterwards.
pub(crate) struct Amendment {
    pub offset: u64,
    pub blocks: Bytes,
    pub crc: u32,
    pub chunks: Vec<u32>,
}

impl Amendment {
    pub(crate) fn of(stored: &Group, state: &[u8]) -> Amendment {
        let offset = padded(stored.checkpoint_bytes);
        let hole = (offset - stored.checkpoint_bytes) as usize;
        let mut added = vec![0; hole + padded(state.len() as u64) as usize];
        added[hole..hole + state.len()].copy_from_slice(state);
        let mut chunks = stored.checkpoint_chunks.clone();
        let room = chunks.len() * limits::CHECKPOINT_CHUNK_BYTES - stored.checkpoint_bytes as usize;
        let (in_last_chunk, rest) = added.split_at(room.min(added.len()));
        let last = chunks.last_mut().expect("the checkpoint has a file");
        *last = crc32c_append(*last, in_last_chunk);
        chunks.extend(checksums(rest).1);
        Amendment {
            offset,
            crc: crc32c_append(stored.checkpoint_crc, &added),
            blocks: Bytes::from(added).slice(hole..),
            chunks,
        }
    }
}

#[derive(Debug)]
struct Job {
    /// The checkpoint's number in the queue.
    order: u64,
    group: GroupId,
    index: u64,
    state: Bytes,
    /// Later writes depend on this file.
    barrier: bool,
    /// Where an amendment goes in the file that exists.
    appends_at: Option<u64>,
    step: Step,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Waiting,
    Creating,
    Writing { from: usize },
    Renaming,
    Appending,
}

/// The checkpoint files under way.
#[derive(Debug, Default)]
pub(crate) struct CheckpointFiles {
    jobs: VecDeque<Job>,
    /// Groups whose end is queued or under way, by its order: their files are still referred to.
    removals: BTreeMap<u64, GroupId>,
    /// Files that nothing refers to any more; `true` while being removed.
    doomed: BTreeMap<FileId, bool>,
    readers: BTreeMap<FileId, usize>,
    /// The duplicates that exist or are being written.
    pub duplicates: BTreeSet<FileId>,
}

impl CheckpointFiles {
    pub(crate) fn new(duplicates: BTreeSet<FileId>) -> Self {
        CheckpointFiles { duplicates, ..Self::default() }
    }

    /// A checkpoint with a state was queued.
    pub(crate) fn write(&mut self, order: u64, group: GroupId, (index, state): (u64, Bytes), barrier: bool) {
        self.jobs.push_back(Job { order, group, index, state, barrier, appends_at: None, step: Step::Waiting });
    }

    /// An amendment to the file with that index was queued.
    pub(crate) fn append(&mut self, order: u64, group: GroupId, (index, state): (u64, Bytes), offset: u64) {
        self.jobs.push_back(Job {
            order,
            group,
            index,
            state,
            barrier: false,
            appends_at: Some(offset),
            step: Step::Waiting,
        });
    }

    /// Another checkpoint was queued that names the same file, which therefore cannot be given up.
    pub(crate) fn share(&mut self, group: GroupId, index: u64) {
        for job in
            self.jobs.iter_mut().filter(|job| job.group == group && (job.index == index || job.appends_at.is_some()))
        {
            job.barrier = true;
        }
    }

    /// A group's end was queued.
    pub(crate) fn removal_queued(&mut self, order: u64, group: GroupId) {
        self.removals.insert(order, group);
    }

    /// A group's end is durable.
    pub(crate) fn removal_durable(&mut self, order: u64) {
        self.removals.remove(&order);
    }

    /// Gives up checkpoints of groups whose end is queued, if the disk has not begun with them or has no room for them: what
    /// makes room must not wait for it. Returns their orders.
    pub(crate) fn give_up_removed(&mut self, io: &mut Io) -> Vec<u64> {
        if self.removals.is_empty() {
            return Vec::new();
        }
        let mut given_up = Vec::new();
        for job in std::mem::take(&mut self.jobs) {
            let removed = !job.barrier && self.removals.range(job.order..).any(|(_, group)| *group == job.group);
            let begun = job.step != Step::Waiting;
            if removed && (!begun || io.cancel_waiting(&Purpose::CheckpointFile(job.order))) {
                mark(Mark::CheckpointOfRemovedGivenUp);
                if begun {
                    self.doom(FileId::CheckpointTemporary { group: job.group, index: job.index });
                }
                given_up.push(job.order);
            } else {
                self.jobs.push_back(job);
            }
        }
        given_up
    }

    /// Nothing durable refers to the file any more.
    pub(crate) fn doom(&mut self, file: FileId) {
        mark_if(Mark::CheckpointReplacedWhileRead, || self.readers.contains_key(&file));
        self.doomed.entry(file).or_insert(false);
        self.doom_duplicate_of(file);
    }

    pub(crate) fn doom_duplicate_of(&mut self, file: FileId) {
        if let Some(duplicate) = file.duplicate().filter(|it| self.duplicates.remove(it)) {
            self.doomed.insert(duplicate, false);
        }
    }

    pub(crate) fn is_doomed(&self, file: FileId) -> bool {
        self.doomed.contains_key(&file)
    }

    /// A read of the file begins.
    pub(crate) fn hold(&mut self, file: FileId) {
        *self.readers.entry(file).or_default() += 1;
    }

    /// A read has ended.
    pub(crate) fn release(&mut self, file: FileId) {
        let readers = self.readers.get_mut(&file).expect("held");
        *readers -= 1;
        if *readers == 0 {
            self.readers.remove(&file);
        }
    }

    /// The file is gone.
    pub(crate) fn removed(&mut self, file: FileId) {
        self.doomed.remove(&file);
    }

    /// Takes a file's next step. Returns whether the file is durable.
    pub(crate) fn step_done(&mut self, order: u64, io: &mut Io) -> bool {
        let at = self.jobs.iter().position(|job| job.order == order).expect("a step belongs to a file under way");
        let job = &mut self.jobs[at];
        let (group, index) = (job.group, job.index);
        let temporary = FileId::CheckpointTemporary { group, index };
        let from = match job.step {
            Step::Waiting => unreachable!("nothing was asked of the disk yet"),
            Step::Creating => 0,
            Step::Writing { from } => from + CHECKPOINT_WRITE_BYTES,
            Step::Renaming | Step::Appending => return self.jobs.remove(at).is_some(),
        };
        if from < job.state.len() {
            job.step = Step::Writing { from };
            let piece = job.state.slice(from..job.state.len().min(from + CHECKPOINT_WRITE_BYTES));
            let sync = !planted(Plant::CheckpointNotSynced);
            let write = DiskOpKind::Write { file: temporary, offset: from as u64, data: vec![piece], sync };
            io.issue(write, Purpose::CheckpointFile(order));
        } else {
            job.step = Step::Renaming;
            let to = FileId::Checkpoint { group, index };
            io.issue(DiskOpKind::Rename { from: temporary, to }, Purpose::CheckpointFile(order));
        }
        false
    }

    /// Begins the next files and removes the doomed ones that nobody reads.
    pub(crate) fn advance(&mut self, io: &mut Io) {
        for (file, removing) in &mut self.doomed {
            if !*removing && !self.readers.contains_key(file) {
                *removing = true;
                io.issue(DiskOpKind::Remove { file: *file }, Purpose::RemoveFile(*file));
            }
        }
        for at in 0..self.jobs.len().min(if io.is_full() { 1 } else { CHECKPOINT_FILES_MAX }) {
            if self.jobs[at].step == Step::Waiting && self.may_begin(at) {
                self.jobs[at].begin(io);
            }
        }
    }

    fn may_begin(&self, at: usize) -> bool {
        let Job { order, group, index, ref state, .. } = self.jobs[at];
        let has_turn =
            at == 0 || state.len() <= SMALL_CHECKPOINT_BYTES && self.jobs.range(..at).all(|job| job.group != group);
        // A new life of a group may reuse a name: not before the old file is gone, and nothing refers to it.
        let is_referred = self.removals.range(..order).any(|(_, removed)| *removed == group);
        let names = [FileId::Checkpoint { group, index }, FileId::CheckpointTemporary { group, index }];
        has_turn && !is_referred && !names.iter().any(|name| self.doomed.contains_key(name))
    }
}

impl Job {
    fn begin(&mut self, io: &mut Io) {
        let Job { group, index, .. } = *self;
        let op = if let Some(offset) = self.appends_at {
            self.step = Step::Appending;
            let sync = !planted(Plant::AmendmentNotSynced);
            DiskOpKind::Write {
                file: FileId::Checkpoint { group, index },
                offset,
                data: vec![self.state.clone()],
                sync,
            }
        } else {
            self.step = Step::Creating;
            DiskOpKind::Create { file: FileId::CheckpointTemporary { group, index }, len: 0 }
        };
        io.issue(op, Purpose::CheckpointFile(self.order));
    }
}
