//! The archiver and the cleaner change nothing themselves. They return these operations, which are then carried out in order.

use archive::{Archive, Cuts, Outline, Range};
use base::limits::LOG_READ_BYTES_MAX;
use base::{GroupId, ReplicaId};
use bytes::Bytes;
use journal::{Checkpoint, Extent, Journal};
use wire::Entry;

use crate::replicas::reads::{ReadFor, Reads};

/// Each operation concerns the replica of one partition.
pub(crate) enum StorageOp {
    ReadWal {
        reader: ReadFor,
        low: u64,
        high: u64,
    },
    ReadArchive {
        reader: ReadFor,
        range: Range,
    },
    /// Reads the state record of the archive file that begins with entry `first`.
    ReadState {
        reader: ReadFor,
        first: u64,
    },
    PinSegment(u64),
    /// Moves the entries to the end of the WAL, because they cannot leave it.
    MoveLog,
    /// With `extents`, the file indexes the entries in pinned segments instead of copying them.
    BeginFile {
        replica: ReplicaId,
        first: u64,
        base_offset: i64,
        state: Bytes,
        extents: Option<Vec<Extent>>,
    },
    AddEntries {
        entries: Vec<Entry>,
        is_last: bool,
    },
    AddOutlines(Vec<Outline>),
    AbandonFile,
    Checkpoint(Box<Checkpoint>),
    AmendCheckpoint(Box<Checkpoint>),
    /// Removes the files that end before this entry, and those that a draft has replaced.
    RemoveFilesBefore(u64),
    BeginDraft {
        replica: ReplicaId,
        base_offset: i64,
        cuts: Cuts,
    },
    AddToDraft {
        entries: Vec<Entry>,
        is_last: bool,
    },
    AdoptDraft {
        through: u64,
    },
    AbandonDraft,
}

impl StorageOp {
    pub fn carry_out(self, group: GroupId, journal: &mut Journal, archive: &mut Archive, reads: &mut Reads) {
        match self {
            StorageOp::ReadWal { reader, low, high } => {
                journal.probe(reads.begin(reader), group, low, high, LOG_READ_BYTES_MAX)
            }
            StorageOp::ReadArchive { reader, range } => archive.read(reads.begin(reader), range),
            StorageOp::ReadState { reader, first } => archive.read_state(reads.begin(reader), group, first),
            StorageOp::PinSegment(segment) => _ = journal.pin(segment),
            StorageOp::MoveLog => journal.move_log(group),
            StorageOp::BeginFile { replica, first, base_offset, state, extents } => match extents {
                Some(extents) => archive.begin_indexed(group, replica, (first, base_offset), state, extents),
                None => archive.begin(group, replica, (first, base_offset), state),
            },
            StorageOp::AddEntries { entries, is_last } => archive.add(group, &entries, is_last),
            StorageOp::AddOutlines(outlines) => archive.add_outlines(group, &outlines),
            StorageOp::Checkpoint(checkpoint) => journal.checkpoint(*checkpoint),
            StorageOp::AmendCheckpoint(checkpoint) => journal.amend_checkpoint(*checkpoint),
            StorageOp::AbandonFile => archive.abandon(group),
            StorageOp::RemoveFilesBefore(index) => {
                archive.remove_before(group, index);
                archive.remove_replaced(group);
            }
            StorageOp::BeginDraft { replica, base_offset, cuts } => {
                archive.begin_draft(group, replica, base_offset, cuts)
            }
            StorageOp::AddToDraft { entries, is_last } => archive.add_to_draft(group, &entries, is_last),
            StorageOp::AdoptDraft { through } => archive.adopt_draft(group, through),
            StorageOp::AbandonDraft => archive.abandon_draft(group),
        }
    }
}
