//! Why a node does not start, or stops: what happened, to what, and what to do.

use std::net::SocketAddr;
use std::path::PathBuf;

/// Why a node does not start, or stopped by itself.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// A second start of one data directory.
    #[error("{} is in use by the muster process {pid}: stop that one first, or choose another data directory", path.display())]
    InUse { path: PathBuf, pid: String },
    /// The previous process has ended, but the kernel still has one of its writes.
    #[error(
        "after {waited_s} s, the disk has still not finished a write of the previous muster process to {}: look for disk errors with \
         `dmesg`, and start the node again when the disk answers",
        path.display()
    )]
    LateWrite { path: PathBuf, waited_s: u64 },
    /// It cannot be known whether another process uses it.
    #[error("cannot lock {}: put the data directory on a local file system that supports flock", path.display())]
    Lock { path: PathBuf, source: std::io::Error },
    /// Something in the data directory cannot be read or written.
    #[error("cannot {action} {}", path.display())]
    File { action: &'static str, path: PathBuf, source: std::io::Error },
    /// The record of the node's cluster is damaged.
    #[error("{} is damaged ({reason}): restore it, or delete everything in {} and join again with a token", path.display(), dir.display())]
    State { path: PathBuf, dir: PathBuf, reason: String },
    /// A newer muster has written it.
    #[error(
        "{} was written {written} by a newer muster, but this one reads {reads}: upgrade muster on this host again (or raise \
         --cluster-version-max). Nothing was changed",
        path.display()
    )]
    Newer { path: PathBuf, written: String, reads: String },
    /// A port is taken.
    #[error("{what} cannot listen on {address}: {reason}; {setting} changes the address")]
    Listen { what: &'static str, address: SocketAddr, reason: String, setting: String },
    /// The configuration contradicts itself or the data directory.
    #[error("{0}")]
    Config(String),
    #[error(transparent)]
    TlsFile(#[from] crate::tls::TlsFileError),
    #[error(transparent)]
    Identity(#[from] transport::IdentityError),
    #[error(transparent)]
    Transport(#[from] transport::TransportError),
    #[error(transparent)]
    Join(#[from] transport::JoinError),
    #[error(transparent)]
    Vmm(#[from] vmm::VmmError),
    /// The core stopped: journal damaged, disk failed, or a state that cannot be.
    #[error("{0}")]
    Fatal(String),
    /// The cluster has removed this node.
    #[error("{0}")]
    Expelled(String),
    /// The host is a clone of a member's.
    #[error("{0}")]
    Copied(String),
    /// The host lacks the node's data or its address, which may still come.
    #[error("{0}")]
    NotHereYet(String),
    /// The interface that the node follows has another address.
    #[error(
        "this host's address has changed to {0}; the node takes it at its next start, which its service does at once"
    )]
    Moved(std::net::IpAddr),
    /// Nothing was recovered from a lost majority, and nothing was changed.
    #[error("nothing was changed (another node or a backup may have the data): cannot use {}", path.display())]
    Recover { path: PathBuf, source: engine::offline::OfflineError },
    /// A thread or task could not be started.
    #[error("cannot start {what}: {reason}")]
    Start { what: &'static str, reason: String },
}

impl NodeError {
    /// Whether another start cannot help.
    #[must_use]
    pub fn is_final(&self) -> bool {
        matches!(self, NodeError::Expelled(_) | NodeError::Copied(_))
    }

    pub(crate) fn start<E: ToString>(what: &'static str) -> impl FnOnce(E) -> NodeError {
        move |error| NodeError::Start { what, reason: error.to_string() }
    }

    pub(crate) fn file(action: &'static str, path: &std::path::Path) -> impl FnOnce(std::io::Error) -> NodeError {
        let path = path.to_path_buf();
        move |source| NodeError::File { action, path, source }
    }
}
