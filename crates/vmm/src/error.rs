//! Why a request to [`Vmm`](crate::Vmm) was refused, and why an image could not be made.

use base::{VmEpoch, VmId, VmIncarnation};

/// A request that was refused: nothing was begun.
#[derive(Debug, thiserror::Error)]
pub enum VmmError {
    /// A request of an epoch (or a start of an incarnation) below the one that this host knows.
    #[error(
        "a request for epoch {asked_epoch}, incarnation {asked_incarnation} of VM {id} is outdated: this host is at epoch \
         {epoch}, incarnation {incarnation}"
    )]
    Stale {
        /// The VM.
        id: VmId,
        /// The epoch known.
        epoch: VmEpoch,
        /// The incarnation known.
        incarnation: VmIncarnation,
        /// The epoch asked for.
        asked_epoch: VmEpoch,
        /// The incarnation asked for.
        asked_incarnation: VmIncarnation,
    },
    /// This start was made before and has ended: no incarnation runs twice.
    #[error("incarnation {1} of VM {0} has already run: start the next one")]
    AlreadyRan(VmId, VmIncarnation),
    /// This host knows nothing of the VM.
    #[error("VM {0} is not on this host")]
    NotFound(VmId),
    /// The request itself is wrong.
    #[error("VM {id} cannot be started: {reason}")]
    Invalid {
        /// The VM.
        id: VmId,
        /// What is wrong with it.
        reason: String,
    },
    /// Too many requests for this VM are in progress.
    #[error("too many requests for VM {0} are in progress: try again")]
    Busy(VmId),
    /// [`Vmm::shutdown`](crate::Vmm::shutdown) has begun.
    #[error("this node is shutting down and accepts no requests for VM {0}")]
    ShuttingDown(VmId),
    /// A VM of an earlier daemon can be neither taken over nor declared ended.
    #[error(
        "cannot tell whether VM {id} still runs: {reason}; start the node as the same user as before, or end the \
         processes named muster-vm-{id}-*"
    )]
    Unknown {
        /// The VM.
        id: VmId,
        /// What failed.
        reason: String,
    },
    /// A file or directory of the VMs cannot be used.
    #[error("cannot read or write {path}")]
    Io {
        /// Which one.
        path: std::path::PathBuf,
        /// Why.
        source: std::io::Error,
    },
}

/// Why the node cannot supply an image or a secret. The node chooses the type.
pub(crate) type SourceError = Box<dyn std::error::Error + Send + Sync>;
