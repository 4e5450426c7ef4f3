//! Decides which disk operations must not be under way together, and names them.

use bytes::Bytes;
use journal::{DiskOpKind, FileId};

fn files_of(kind: &DiskOpKind) -> Vec<FileId> {
    match kind {
        DiskOpKind::List | DiskOpKind::Uncache { .. } => Vec::new(),
        DiskOpKind::Measure { file }
        | DiskOpKind::Create { file, .. }
        | DiskOpKind::Allocate { file, .. }
        | DiskOpKind::Read { file, .. }
        | DiskOpKind::ReadRecords { file, .. }
        | DiskOpKind::Punch { file, .. }
        | DiskOpKind::Patch { file, .. }
        | DiskOpKind::Write { file, .. }
        | DiskOpKind::Remove { file } => vec![*file],
        DiskOpKind::Rename { from, to } | DiskOpKind::Link { from, to } => vec![*from, *to],
    }
}

fn range_of(kind: &DiskOpKind) -> Option<(u64, u64)> {
    match kind {
        DiskOpKind::Read { offset, len, .. } | DiskOpKind::ReadRecords { offset, len, .. } => {
            Some((*offset, offset.saturating_add(*len as u64)))
        }
        DiskOpKind::Write { offset, data, .. } => {
            Some((*offset, offset.saturating_add(data.iter().map(Bytes::len).sum::<usize>() as u64)))
        }
        _ => None,
    }
}

/// Whether the outcome would depend on which of the two completes first.
pub(crate) fn conflict(one: &DiskOpKind, other: &DiskOpKind) -> bool {
    // Links and holes change nothing that anybody reads. If they do, the reader finds damage.
    let spares_readers =
        |kind: &DiskOpKind| kind.only_reads() || matches!(kind, DiskOpKind::Link { .. } | DiskOpKind::Punch { .. });
    // Only a missing archive file is created under its final name. Its readers find damage before and afterwards.
    let may_be_read = |kind: &DiskOpKind| {
        spares_readers(kind) || matches!(kind, DiskOpKind::Create { file: FileId::Archive { .. }, .. })
    };
    let is_harmless = one.only_reads() && may_be_read(other) || other.only_reads() && may_be_read(one);
    // A patch only puts back what was there, so it merely needs its file.
    let keeps_file =
        |kind: &DiskOpKind| spares_readers(kind) || matches!(kind, DiskOpKind::Patch { .. } | DiskOpKind::Write { .. });
    let is_patch = [one, other].iter().any(|kind| matches!(kind, DiskOpKind::Patch { .. }));
    if is_harmless
        || is_patch && keeps_file(one) && keeps_file(other)
        || !files_of(one).iter().any(|file| files_of(other).contains(file))
    {
        return false;
    }
    match (range_of(one), range_of(other)) {
        (Some((start, end)), Some((other_start, other_end))) => start < other_end && other_start < end,
        _ => true,
    }
}

pub(crate) fn show(kind: &DiskOpKind) -> String {
    format!("{} of {:?}", name(kind), files_of(kind))
}

/// The operation's name, for traces.
#[must_use]
pub fn name(kind: &DiskOpKind) -> &'static str {
    match kind {
        DiskOpKind::List => "list",
        DiskOpKind::Uncache { .. } => "uncache",
        DiskOpKind::Measure { .. } => "measure",
        DiskOpKind::Create { .. } => "create",
        DiskOpKind::Allocate { .. } => "allocate",
        DiskOpKind::Link { .. } => "link",
        DiskOpKind::Punch { .. } => "punch",
        DiskOpKind::Patch { .. } => "patch",
        DiskOpKind::Read { .. } | DiskOpKind::ReadRecords { .. } => "read",
        DiskOpKind::Write { sync: true, .. } => "write+sync",
        DiskOpKind::Write { .. } => "write",
        DiskOpKind::Rename { .. } => "rename",
        DiskOpKind::Remove { .. } => "remove",
    }
}
