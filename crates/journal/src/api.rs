//! The journal does no I/O, so its requests, results and disk operations are plain values. This module defines them,
//! and the crate's documentation explains their order.

use std::ops::Range;

use base::{GroupId, ReplicaId};
use bytes::Bytes;
pub use wire::GroupAppend;
use wire::{Entry, HardState, SnapshotMeta};

use crate::check::RecordCheck;

/// Names one disk operation until its completion.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct OpId(pub u64);

/// A file in the data directory's `journal` folder. The driver maps it to a path ([`FileId::name`]).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum FileId {
    /// A write-ahead log segment, by its sequence number.
    Wal(u64),
    /// A spare: a prezeroed or recycled segment file that waits to be renamed to `Wal`.
    Spare(u64),
    /// The state of a group as of an index.
    Checkpoint { group: GroupId, index: u64 },
    /// A checkpoint that is being written; renamed when it is whole and synced, removed at start.
    CheckpointTemporary { group: GroupId, index: u64 },
    /// A second file with the bytes of a checkpoint. Since cluster version 5.
    Duplicate { group: GroupId, index: u64 },
    /// Old entries of a partition, from `first` on: the archive's, which the journal leaves alone.
    Archive { group: GroupId, replica: ReplicaId, first: u64 },
    /// An archive file that is being written.
    ArchiveTemporary { group: GroupId, replica: ReplicaId, first: u64 },
    /// An archive file with the records that compaction has retained.
    Compacted { group: GroupId, replica: ReplicaId, number: u64 },
    /// The hard link `kept-N`, which pins a full WAL segment for indexed archive files. It outlasts `wal-N`.
    Pinned(u64),
    /// See [`FileId::WITNESS`].
    Witness(u64),
    /// The place of the scrubber, which the archive keeps.
    Bookmark(u64),
}

impl FileId {
    /// The file that says how far the log has been durable. Older releases leave it alone.
    pub const WITNESS: FileId = FileId::Witness(1);

    /// The duplicate of a checkpoint, whether it exists or not.
    #[must_use]
    pub fn duplicate(self) -> Option<FileId> {
        let FileId::Checkpoint { group, index } = self else { return None };
        Some(FileId::Duplicate { group, index })
    }

    /// The file's name in the folder.
    #[must_use]
    pub fn name(&self) -> String {
        match self {
            FileId::Wal(sequence) => format!("wal-{sequence:020}"),
            FileId::Pinned(sequence) => format!("kept-{sequence:020}"),
            FileId::Witness(number) => format!("end-{number}"),
            FileId::Bookmark(number) => format!("scrub-{number}"),
            FileId::Spare(number) => format!("spare-{number:020}"),
            FileId::Checkpoint { group, index } => format!("checkpoint-{group}-{index}"),
            FileId::CheckpointTemporary { group, index } => format!("checkpoint-{group}-{index}.tmp"),
            FileId::Duplicate { group, index } => format!("duplicate-{group}-{index}"),
            FileId::Archive { group, replica, first } => format!("archive-{group}-{replica}-{first}"),
            FileId::ArchiveTemporary { group, replica, first } => format!("archive-{group}-{replica}-{first}.tmp"),
            FileId::Compacted { group, replica, number } => format!("compacted-{group}-{replica}-{number}"),
        }
    }

    /// The file of that name, or `None` if the name is not one of these.
    #[must_use]
    pub fn parse(name: &str) -> Option<FileId> {
        let (kind, rest) = name.split_once('-')?;
        let file = match kind {
            "wal" => FileId::Wal(rest.parse().ok()?),
            "kept" => FileId::Pinned(rest.parse().ok()?),
            "end" => FileId::Witness(rest.parse().ok()?),
            "scrub" => FileId::Bookmark(rest.parse().ok()?),
            "spare" => FileId::Spare(rest.parse().ok()?),
            "checkpoint" | "duplicate" => {
                let (group, index) = rest.split_once('-')?;
                let group = GroupId(group.parse().ok()?);
                match index.strip_suffix(".tmp") {
                    _ if kind == "duplicate" => FileId::Duplicate { group, index: index.parse().ok()? },
                    Some(index) => FileId::CheckpointTemporary { group, index: index.parse().ok()? },
                    None => FileId::Checkpoint { group, index: index.parse().ok()? },
                }
            }
            "archive" | "compacted" => {
                let mut numbers = rest.strip_suffix(".tmp").unwrap_or(rest).splitn(3, '-').map(|it| it.parse().ok());
                let mut next = || numbers.next().flatten();
                let (group, replica, first) = (GroupId(next()?), ReplicaId(next()?), next()?);
                match rest.ends_with(".tmp") {
                    _ if kind == "compacted" => FileId::Compacted { group, replica, number: first },
                    true => FileId::ArchiveTemporary { group, replica, first },
                    false => FileId::Archive { group, replica, first },
                }
            }
            _ => return None,
        };
        (file.name() == name).then_some(file)
    }
}

impl JournalConfig {
    /// Smallest segment.
    pub const SEGMENT_BYTES_MIN: u64 = 16 << 10;
}

/// One operation on the disk. Operations in flight may complete in any order; the journal issues dependent ones only
/// after the completion of what they depend on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DiskOp {
    pub id: OpId,
    pub kind: DiskOpKind,
}

/// What to do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DiskOpKind {
    /// All files of the folder that have a [`FileId`] ([`FileId::parse`]), with their lengths; strangers are left
    /// alone. The folder is synced first, so that what is listed is durable under its name: a rename that an earlier
    /// process made may not be.
    List,
    /// Makes the file with `len` zero bytes really written (not sparse), durable with its name; replaces an old one.
    Create { file: FileId, len: u64 },
    /// Like `Create`, but only reserves the space. The first write to each block then takes longer.
    Allocate { file: FileId, len: u64 },
    /// Reads up to `len` bytes; fewer at the end of the file.
    Read { file: FileId, offset: u64, len: usize },
    /// Like `Read`, and answers with [`RecordCheck::run`] of the bytes.
    ReadRecords { file: FileId, offset: u64, len: usize, check: RecordCheck },
    /// Writes `data` (in order, one after the other) at `offset` of an existing file, making it longer if need be.
    /// With `sync` it is durable on completion.
    Write { file: FileId, offset: u64, data: Vec<Bytes>, sync: bool },
    /// Puts back bytes that were damaged; durable on completion. They may be read meanwhile. If one of their blocks cannot be
    /// read, it fails with [`DiskError::BadSector`], unless it `zeroes_bad_blocks` first.
    Patch { file: FileId, offset: u64, data: Bytes, zeroes_bad_blocks: bool },
    /// Drops a file from the page cache, so that reads see what the disk has. The file need not exist.
    Uncache { file: FileId },
    /// Answers with [`DiskDone::Allocated`].
    Measure { file: FileId },
    /// Renames, replacing; durable on completion.
    Rename { from: FileId, to: FileId },
    /// Gives a file that no longer changes a hard link; durable on completion.
    Link { from: FileId, to: FileId },
    /// Turns these ranges into zeros and frees their space; durable on completion. Other bytes may be read meanwhile.
    Punch { file: FileId, holes: Vec<Range<u64>> },
    /// Removes; durable on completion. A missing file is not an error.
    Remove { file: FileId },
}

impl DiskOpKind {
    /// Whether it changes nothing.
    #[must_use]
    pub fn only_reads(&self) -> bool {
        matches!(
            self,
            DiskOpKind::List
                | DiskOpKind::Read { .. }
                | DiskOpKind::ReadRecords { .. }
                | DiskOpKind::Uncache { .. }
                | DiskOpKind::Measure { .. }
        )
    }
}

impl std::fmt::Display for DiskOpKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            DiskOpKind::List => write!(f, "listing the journal folder"),
            DiskOpKind::Create { file, len } | DiskOpKind::Allocate { file, len } => {
                write!(f, "creating {} with {len} bytes", file.name())
            }
            DiskOpKind::Read { file, offset, len } | DiskOpKind::ReadRecords { file, offset, len, .. } => {
                write!(f, "reading {len} bytes of {} at {offset}", file.name())
            }
            DiskOpKind::Write { file, offset, data, .. } => {
                let len: usize = data.iter().map(Bytes::len).sum();
                write!(f, "writing {len} bytes of {} at {offset}", file.name())
            }
            DiskOpKind::Patch { file, offset, .. } => write!(f, "repairing {} at {offset}", file.name()),
            DiskOpKind::Uncache { file } | DiskOpKind::Measure { file } => write!(f, "examining {}", file.name()),
            DiskOpKind::Rename { from, to } => write!(f, "renaming {} to {}", from.name(), to.name()),
            DiskOpKind::Link { from, to } => write!(f, "linking {} to {}", from.name(), to.name()),
            DiskOpKind::Punch { file, .. } => write!(f, "trimming {}", file.name()),
            DiskOpKind::Remove { file } => write!(f, "removing {}", file.name()),
        }
    }
}

/// How an operation ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DiskDone {
    Listed(Vec<(FileId, u64)>),
    Data(Bytes),
    /// The bytes of a file without its holes.
    Allocated(u64),
    /// With `verified`, the checksums of all records and of their batches are right.
    Records {
        data: Bytes,
        verified: bool,
    },
    /// Any operation that changes something.
    Done,
}

/// Why an operation failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DiskError {
    /// No space left (or a quota, or the configured reserve). The file is as it was, or longer with zeros.
    #[error("no space left on the disk")]
    Full,
    /// The process lacks descriptors or memory for a read or a patch, which says nothing about the disk.
    #[error("{0}")]
    Exhausted(String),
    /// The device could not read some of the bytes.
    #[error("{0}")]
    BadSector(String),
    /// Anything else.
    #[error("{0}")]
    Io(String),
}

/// What the journal is told once, when a node or a simulated node starts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JournalConfig {
    /// Bytes of one segment; [`base::limits::WAL_SEGMENT_BYTES`] outside tests and simulations. A multiple of 4096, from
    /// [`JournalConfig::SEGMENT_BYTES_MIN`] to below 4 GiB.
    pub segment_bytes: u64,
}

/// One write and one sync for all groups. Write batches become durable in the order of their numbers.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct WriteBatch {
    /// From 1 up, without gaps, within one start of the process.
    pub number: u64,
    pub groups: Vec<GroupAppend>,
}

/// A replica that is to exist from now on, or the state of a group to go on from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Checkpoint {
    pub group: GroupId,
    /// A group that is here under another replica must be removed first.
    pub replica: ReplicaId,
    /// Index, term and membership that `state` covers.
    pub meta: SnapshotMeta,
    /// The state machine's snapshot; empty for a birth.
    pub state: Bytes,
    /// Whether the group's whole log up to `meta.index` and beyond is replaced (an installed snapshot: the log is then
    /// empty behind it), or only what lies before `keep_from` may go.
    pub install: bool,
    /// Without `install`: the first index that stays readable (at most `meta.index + 1`).
    pub keep_from: u64,
    /// Hard state to be durable together with it, if it changes.
    pub hard_state: Option<HardState>,
}

impl Checkpoint {
    /// A checkpoint that replaces the group's whole log: a birth, or a snapshot from another replica.
    #[must_use]
    pub fn install(
        group: GroupId,
        replica: ReplicaId,
        meta: SnapshotMeta,
        state: Bytes,
        hard_state: Option<HardState>,
    ) -> Checkpoint {
        Checkpoint { group, replica, keep_from: meta.index + 1, meta, state, install: true, hard_state }
    }
}

/// What recovery found of one replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecoveredGroup {
    pub group: GroupId,
    pub replica: ReplicaId,
    pub hard_state: HardState,
    /// The latest durable checkpoint.
    pub checkpoint: SnapshotMeta,
    /// Bytes of that checkpoint's state (0 for a birth).
    pub checkpoint_bytes: u64,
    /// First index that [`crate::Journal::read`] returns; `checkpoint.index + 1` or less.
    pub first_index: u64,
    /// Last index in the log; `checkpoint.index` if the log is empty behind it.
    pub last_index: u64,
    /// The terms of `first_index..=last_index` as runs: (first index of the run, term).
    pub term_runs: Vec<(u64, u64)>,
}

/// What the journal asks for or reports.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// Carry this out and hand its completion to [`crate::Journal::complete`].
    Disk(DiskOp),
    /// Recovery is done; appends are taken from now on.
    Recovered(Vec<RecoveredGroup>),
    /// Every write batch up to this number is durable.
    Persisted { write_batch: u64 },
    /// Answer to [`crate::Journal::read`]: consecutive entries from the first index asked for, at least one.
    /// Unless they are `verified`, a batch among them may be damaged.
    Read { token: u64, result: Result<Vec<Entry>, ReadError>, verified: bool },
    /// The log is done with a pinned WAL segment of that size. Its file stays until [`crate::Journal::free_pinned`].
    Retired { segment: u64, bytes: u64 },
    /// A log cannot be moved until this entry has a [substitute](crate::Journal::substitute) or has left it.
    MoveBlocked(DamagedRecord),
    /// Answer to [`crate::Journal::verify_frames`].
    FramesVerified(Verified),
    /// The checkpoint is durable, and the log before it may be forgotten.
    CheckpointDone { group: GroupId, index: u64 },
    /// Answer to [`crate::Journal::read_checkpoint`]: `data` starts at the offset asked for; `total` and `crc`
    /// (CRC-32C) are of the whole state.
    CheckpointRead { token: u64, result: Result<CheckpointPart, ReadError> },
    /// The group is forgotten, durably.
    Removed { group: GroupId },
    /// The disk is full: write batches wait, nothing is lost; refuse new writes. `false`: there is space again.
    DiskFull(bool),
    /// The node must stop: the journal is damaged or the disk failed.
    Fatal(JournalError),
}

/// A part of a checkpoint's state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CheckpointPart {
    /// Index of the checkpoint (the latest one).
    pub meta: SnapshotMeta,
    pub offset: u64,
    pub data: Bytes,
    pub total: u64,
    pub crc: u32,
}

/// Why a read gave nothing.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ReadError {
    /// Truncated behind a checkpoint, overwritten, or the group is gone.
    #[error("the log no longer holds index {0}")]
    Compacted(u64),
    /// Beyond the log's end.
    #[error("the log ends before index {0}")]
    Beyond(u64),
    /// The group has no such thing.
    #[error("no such group or checkpoint")]
    Unknown,
    /// What was stored cannot be read any more.
    #[error("{0}")]
    Damaged(String),
    /// A [probe](crate::Journal::probe) has found its first entry damaged.
    #[error(transparent)]
    Record(DamagedRecord),
}

/// An entry whose record in the WAL cannot be read back.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{}", JournalError::from(*self))]
pub struct DamagedRecord {
    pub group: GroupId,
    pub index: u64,
    /// `None` if the entry has been replaced or dropped since the read began.
    pub term: Option<u64>,
    pub segment: u64,
    pub offset: u64,
}

impl From<DamagedRecord> for JournalError {
    fn from(record: DamagedRecord) -> JournalError {
        corrupt(FileId::Wal(record.segment), record.offset, "an entry cannot be read back")
    }
}

/// How far the frames of the WAL have been verified.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verified {
    Partly,
    Wholly,
    /// The next start would fail with such an error.
    Damaged(JournalError),
}

/// Why the node must stop.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum JournalError {
    /// Damage below a durable mark, or in a checkpoint.
    #[error("{file} is damaged at byte {offset}: {reason}")]
    Corrupt { file: String, offset: u64, reason: String },
    /// The log is sound, but ends before what its witness names.
    #[error("{file} is missing, damaged or an older copy: the log lacks writes that this node has confirmed")]
    Shortened { file: String },
    /// The disk refused an operation.
    #[error("{operation} failed: {reason}")]
    Disk { operation: String, reason: String },
    /// Written by a newer version.
    #[error(
        "{file} was written by a newer muster (format {format}, this one reads format {}): upgrade muster on this \
         node. Nothing was changed",
        base::version::SEGMENT_FORMAT
    )]
    NewerFormat { file: String, format: u32 },
}

pub(crate) fn corrupt(file: FileId, offset: u64, reason: impl Into<String>) -> JournalError {
    JournalError::Corrupt { file: file.name(), offset, reason: reason.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_come_back_as_files_and_strangers_do_not() {
        let group = GroupId(7);
        for file in [
            FileId::Wal(1),
            FileId::WITNESS,
            FileId::Spare(u64::MAX),
            FileId::Checkpoint { group, index: 3 },
            FileId::Duplicate { group, index: 3 },
            FileId::CheckpointTemporary { group, index: 3 },
            FileId::Compacted { group, replica: ReplicaId(2), number: 3 },
            FileId::Archive { group, replica: ReplicaId(2), first: 3 },
            FileId::ArchiveTemporary { group, replica: ReplicaId(2), first: 3 },
        ] {
            assert_eq!(FileId::parse(&file.name()), Some(file));
        }
        let many = "9".repeat(40);
        for stranger in ["", "wal", "wal-1", "wal-+0000000000000000001", "lost+found", "checkpoint-1-2.bak", &many] {
            assert_eq!(FileId::parse(stranger), None, "{stranger}");
        }
    }
}
