//! Writes checkpoint files so that a crash always leaves a complete one.
//!
//! A file is written under a temporary name, synced, renamed, and only then recorded in the WAL. Its predecessor is
//! removed once that record is durable. One file is written at a time, in pieces, so that a large state never crowds
//! out small writes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use base::simulation::{Mark, Plant, mark, mark_if, planted};
use base::{GroupId, limits};
use bytes::Bytes;
use crc32c::{crc32c, crc32c_append};

use crate::api::{DiskOpKind, FileId};
use crate::io::{Io, Purpose};
use crate::limits::CHECKPOINT_WRITE_BYTES;

/// CRC-32C of a state, and of each of its chunks.
pub(crate) fn checksums(state: &[u8]) -> (u32, Vec<u32>) {
    let chunks = state.chunks(limits::CHECKPOINT_CHUNK_BYTES);
    let whole = chunks.clone().fold(0, crc32c_append);
    (whole, chunks.map(crc32c).collect())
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
    step: Step,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Waiting,
    Creating,
    Writing { from: usize },
    Renaming,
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
        self.jobs.push_back(Job { order, group, index, state, barrier, step: Step::Waiting });
    }

    /// Another checkpoint was queued that names the same file, which therefore cannot be given up.
    pub(crate) fn share(&mut self, group: GroupId, index: u64) {
        for job in self.jobs.iter_mut().filter(|job| (job.group, job.index) == (group, index)) {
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
            if removed && (!begun || io.cancel_waiting(&Purpose::CheckpointFile)) {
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

    /// Takes the active file's next step. Returns the order of its checkpoint when the file is durable.
    pub(crate) fn step_done(&mut self, io: &mut Io) -> Option<u64> {
        let job = self.jobs.front_mut().expect("a step belongs to a file under way");
        let (group, index) = (job.group, job.index);
        let temporary = FileId::CheckpointTemporary { group, index };
        let from = match job.step {
            Step::Waiting => unreachable!("nothing was asked of the disk yet"),
            Step::Creating => 0,
            Step::Writing { from } => from + CHECKPOINT_WRITE_BYTES,
            Step::Renaming => return self.jobs.pop_front().map(|job| job.order),
        };
        if from < job.state.len() {
            job.step = Step::Writing { from };
            let piece = job.state.slice(from..job.state.len().min(from + CHECKPOINT_WRITE_BYTES));
            let sync = !planted(Plant::CheckpointNotSynced);
            let write = DiskOpKind::Write { file: temporary, offset: from as u64, data: vec![piece], sync };
            io.issue(write, Purpose::CheckpointFile);
        } else {
            job.step = Step::Renaming;
            let to = FileId::Checkpoint { group, index };
            io.issue(DiskOpKind::Rename { from: temporary, to }, Purpose::CheckpointFile);
        }
        None
    }

    /// Begins the next file and removes the doomed ones that nobody reads.
    pub(crate) fn advance(&mut self, io: &mut Io) {
        for (file, removing) in &mut self.doomed {
            if !*removing && !self.readers.contains_key(file) {
                *removing = true;
                io.issue(DiskOpKind::Remove { file: *file }, Purpose::RemoveFile(*file));
            }
        }
        let Some(job) = self.jobs.front_mut().filter(|job| job.step == Step::Waiting) else { return };
        // A new life of a group may reuse a name: not before the old file is gone, and nothing refers to it.
        let referred = self.removals.range(..job.order).any(|(_, group)| *group == job.group);
        let (group, index) = (job.group, job.index);
        let names = [FileId::Checkpoint { group, index }, FileId::CheckpointTemporary { group, index }];
        if referred || names.iter().any(|name| self.doomed.contains_key(name)) {
            return;
        }
        job.step = Step::Creating;
        let file = FileId::CheckpointTemporary { group: job.group, index: job.index };
        io.issue(DiskOpKind::Create { file, len: 0 }, Purpose::CheckpointFile);
    }
}
