//! How requests fail, and why an entry cannot be applied.

use base::{ErrorCode, GroupId};

use crate::RequestError;

pub(crate) fn error(code: ErrorCode, message: impl Into<String>) -> RequestError {
    RequestError { code, message: message.into(), leader: None }
}

/// So many of `what` are under way that no more are taken.
pub(crate) fn busy(most: usize, what: &str) -> RequestError {
    error(ErrorCode::Busy, format!("{most} {what} are in progress, which is the limit: try again later"))
}

pub(crate) fn too_many_writes(group: GroupId) -> RequestError {
    error(ErrorCode::Busy, format!("group {group} has too many unfinished writes: try again later"))
}

/// Why an entry of a log cannot be applied.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EntryError {
    #[error(transparent)]
    Unreadable(#[from] wire::WireError),
    #[error(transparent)]
    Command(#[from] metadata::CommandError),
    #[error(transparent)]
    Partition(#[from] stream::ApplyError),
    #[error(transparent)]
    Batch(#[from] stream::BatchError),
    #[error("the record batch at offset {offset} is damaged: its checksum is wrong")]
    DamagedBatch { offset: i64 },
    #[error("a record batch is not allowed here")]
    BatchInMeta,
    /// It activates a cluster version that this node does not support.
    #[error("{0}")]
    Outdated(String),
}
