//! The journal of a node that does not run: what is in it, and how a survivor of a lost majority goes on with it.
//!
//! The caller carries out each disk operation before the next one is given out. If it carries out nothing but lists and
//! reads, nothing is changed. It has [`Hands`] for the journal of each engine, in their order, and last for that of volumes.

mod contents;
mod recover;
mod salvage;
mod survivor;
mod sync_journal;

use base::{GroupId, NodeId};
use metadata::SnapshotError;

pub use contents::{Contents, Replica, archived_entries, contents, partitions};
pub use recover::recover;
pub use survivor::{LogEnd, Remains, Survivor};
pub use sync_journal::Hands;
use sync_journal::Journals;

/// Why a journal cannot be read, or nothing was recovered. The journal is as it was.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OfflineError {
    #[error(transparent)]
    Journal(#[from] journal::JournalError),
    #[error("the disk is full: a recovery needs as much free space as the journal takes")]
    DiskFull,
    #[error("this node was still joining and never had the cluster's state. Recover another surviving node")]
    NeverFormed,
    #[error("node {0} is not a member: it had been removed from the cluster")]
    NoMember(NodeId),
    #[error("group {group} cannot be read: {reason}")]
    Group { group: GroupId, reason: String },
    #[error(transparent)]
    State(#[from] SnapshotError),
    #[error("{0}")]
    Newer(String),
    #[error("the new journal is not empty")]
    NotEmpty,
}

impl OfflineError {
    fn group(group: GroupId, reason: impl ToString) -> OfflineError {
        OfflineError::Group { group, reason: reason.to_string() }
    }
}

/// Reads what is left on `node`; nothing is changed if `old` carries out nothing but lists and reads.
///
/// # Errors
/// If the journal is damaged, or is not that of a member.
pub fn inspect(node: NodeId, segment_bytes: u64, old: Vec<Hands<'_>>) -> Result<Survivor, OfflineError> {
    survivor::read(node, &mut Journals::open_remains(segment_bytes, old)?)
}
