//! Chooses the threads for a disk operation.
//!
//! The WAL cannot go on in a new segment until that has its file and the witness is written. Every client then waits for those
//! operations. So they never share a queue with reads or with the files of partitions, which the archiver asks for by the hundred.
//!
//! A small file of a partition spends its time waiting for syncs, so many threads shorten the wait for thousands of them. But each
//! large write takes a buffer of 2 MiB, and each large removal holds up the WAL. So those stay on a few threads.

use base::GroupId;
use journal::{DiskOp, DiskOpKind, FileId};

use super::direct::Parts;
use super::files::PIECE_BYTES;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Route {
    Rounds,
    Log,
    Reads,
    Archive,
    Syncs,
}

impl Route {
    pub fn of(op: &DiskOp) -> Route {
        if is_round(&op.kind) {
            Route::Rounds
        } else if op.id.0 >= archive::FIRST_OP || changes_partition_checkpoint(&op.kind) {
            if is_small_change(&op.kind) { Route::Syncs } else { Route::Archive }
        } else if op.kind.only_reads() {
            Route::Reads
        } else {
            Route::Log
        }
    }
}

/// Whether clients wait for the operation.
pub(super) fn is_round(kind: &DiskOpKind) -> bool {
    matches!(kind, DiskOpKind::Write { file: FileId::Wal(_) | FileId::WITNESS, sync: true, .. })
}

fn is_small_change(kind: &DiskOpKind) -> bool {
    match kind {
        DiskOpKind::Write { data, .. } => Parts::of(data).left < PIECE_BYTES,
        DiskOpKind::Create { len: 0, .. } | DiskOpKind::Rename { .. } => true,
        DiskOpKind::Remove { file } => matches!(file, FileId::Checkpoint { .. } | FileId::Duplicate { .. }),
        _ => false,
    }
}

fn changes_partition_checkpoint(kind: &DiskOpKind) -> bool {
    let (DiskOpKind::Create { file, .. }
    | DiskOpKind::Write { file, .. }
    | DiskOpKind::Rename { to: file, .. }
    | DiskOpKind::Remove { file }) = kind
    else {
        return false;
    };
    match *file {
        FileId::Checkpoint { group, .. }
        | FileId::CheckpointTemporary { group, .. }
        | FileId::Duplicate { group, .. } => group != GroupId::META,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use journal::{OpId, segment_check};

    use super::*;

    #[test]
    fn a_new_segment_never_queues_behind_the_archiver() {
        let route = |kind| Route::of(&DiskOp { id: OpId(1), kind });
        let write = |file, sync| DiskOpKind::Write { file, offset: 0, data: Vec::new(), sync };
        let for_the_archiver = [
            DiskOpKind::ReadRecords { file: FileId::Wal(1), offset: 0, len: 0, check: segment_check(1, Vec::new()) },
            write(FileId::CheckpointTemporary { group: GroupId(7), index: 2 }, true),
        ];
        assert_eq!(for_the_archiver.map(route), [Route::Reads, Route::Syncs]);
        let for_a_segment = [
            DiskOpKind::Allocate { file: FileId::Spare(1), len: 0 },
            DiskOpKind::Rename { from: FileId::Spare(1), to: FileId::Wal(2) },
            write(FileId::WITNESS, false),
            write(FileId::WITNESS, true),
        ];
        assert_eq!(for_a_segment.map(route), [Route::Log, Route::Log, Route::Log, Route::Rounds]);
    }

    #[test]
    fn large_writes_and_removals_stay_on_few_threads() {
        let route = |kind| Route::of(&DiskOp { id: OpId(archive::FIRST_OP), kind });
        let file = FileId::Pinned(1);
        let write = |bytes| DiskOpKind::Write { file, offset: 0, data: vec![vec![0; bytes].into()], sync: true };
        let kinds = [write(PIECE_BYTES - 1), write(PIECE_BYTES), DiskOpKind::Remove { file }];
        assert_eq!(kinds.map(route), [Route::Syncs, Route::Archive, Route::Archive]);
    }
}
