//! Copies a running guest to another host. The cluster decides where it then runs ([`compute::migration`]).
//!
//! ```text
//!   source                                            target
//!   offers its machine  ───────────────────────────►  compares platforms, fetches files, starts a halted hypervisor
//!   mirrors the disks   ── one lane each, in NBD ──►  its hypervisor's exports
//!   copies the memory   ── one lane ───────────────►  `migrate-incoming`
//!   halts, finishes both, sends the network's state ► syncs the disks, and reports `Received`
//! ```
//!
//! Invariants:
//! - The source writes [`HALTED_FILE`] before the target can have a whole guest. While that file exists, nothing here lets the
//!   guest run. Only a decision of the cluster removes it.
//! - The target's shim gets no lease before the move is committed, and ends with its daemon until then.

mod convergence;
#[cfg(test)]
mod encodings;
mod files;
pub(crate) mod machine;
mod mirrors;
mod protocol;
pub(crate) mod source;
pub(crate) mod target;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use base::{NodeId, StartId};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::UnixStream;
use tokio::sync::{mpsc, watch};

use self::protocol::{Lane, Opening};
use crate::Vmm;

/// In the directory of a guest that may have been handed over. It is not synced, because no guest outlives a power cut.
pub(crate) const HALTED_FILE: &str = "halted";
/// How long one host waits for the other to learn of a move.
const MET_WITHIN: Duration = Duration::from_secs(10);
/// A host whose copy broke off leaves the other so much time to report the cause.
const CAUSE_REPORTED_WITHIN: Duration = Duration::from_secs(1);

pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// An encrypted stream between two members.
pub type PeerStream = Box<dyn Duplex>;

/// What a move needs of the node.
pub trait MigrationPeers: Send + Sync {
    /// Opens a stream that `node` passes to [`Vmm::accept_migration`].
    fn open(&self, node: NodeId) -> Pin<Box<dyn Future<Output = io::Result<PeerStream>> + Send + '_>>;
    /// The bytes per second that one move may copy.
    fn rate(&self) -> u64;
    /// Takes over the relay that a guest has left behind.
    fn keep(&self, relay: Relay);
}

/// The network of a guest that has moved away. It speaks [`guestnet::protocol::FromRelay`], and ends when `link` is closed.
pub struct Relay {
    /// The id of the move.
    pub id: u64,
    pub guest: StartId,
    pub link: UnixStream,
}

/// How far the source of a move is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MoveProgress {
    pub step: MoveStep,
    pub done_bytes: u64,
    pub total_bytes: u64,
    /// How often the memory has been gone through.
    pub passes: u64,
    /// By how much the guest is slowed down, so that the copy can catch up.
    pub throttle_percent: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, strum::IntoStaticStr)]
#[strum(serialize_all = "lowercase")]
pub enum MoveStep {
    /// The target gets the image, and starts its hypervisor.
    #[default]
    Preparing,
    /// Snapshots, read-only volumes and the kernel are copied.
    Files,
    Disks,
    Memory,
    Switching,
}

/// The moves of which this host is the source, by id.
#[derive(Default)]
pub(crate) struct Migrations {
    peers: OnceLock<Arc<dyn MigrationPeers>>,
    outgoing: watch::Sender<BTreeMap<u64, Expected>>,
}

#[derive(Clone)]
struct Expected {
    target: NodeId,
    lanes: mpsc::Sender<(Lane, PeerStream)>,
    progress: Arc<Mutex<MoveProgress>>,
}

impl Migrations {
    pub(crate) fn peers(&self) -> io::Result<&dyn MigrationPeers> {
        self.peers.get().map(|peers| &**peers).ok_or_else(|| io::Error::other("this host reaches no other"))
    }
}

impl Vmm {
    /// Only the first call counts.
    pub fn set_migration_peers(&self, peers: Arc<dyn MigrationPeers>) {
        self.host.migrations.peers.get_or_init(|| peers);
    }

    /// No copy of the guest is under way or begins while the result lives.
    pub async fn prevent_moves(&self, vm: base::VmId) -> impl Send + use<> {
        self.host.volumes.monitor_turn(vm).await
    }

    /// The guests that have been handed over, and whose networks are not relays yet.
    #[must_use]
    pub fn departing_guests(&self) -> usize {
        self.host.guests.ids().into_iter().filter(|vm| is_halted(&self.host.directory(*vm))).count()
    }

    /// Passes a stream that the target of a move has opened to that move.
    ///
    /// # Errors
    /// If this host sends no guest to `from` under that id.
    pub async fn accept_migration(&self, from: NodeId, mut stream: PeerStream) -> io::Result<()> {
        let deliver = async {
            let Opening { id, lane } = guestnet::protocol::read(&mut stream).await?;
            let mut outgoing = self.host.migrations.outgoing.subscribe();
            let expected = outgoing.wait_for(|all| all.contains_key(&id)).await.map_err(io::Error::other)?[&id].clone();
            if expected.target != from {
                return Err(io::ErrorKind::PermissionDenied.into());
            }
            expected.lanes.send((lane, stream)).await.map_err(|_| io::ErrorKind::BrokenPipe.into())
        };
        tokio::time::timeout(MET_WITHIN, deliver).await?
    }

    /// `None` unless this host is sending a guest under this id.
    #[must_use]
    pub fn move_progress(&self, id: u64) -> Option<MoveProgress> {
        self.host.migrations.outgoing.borrow().get(&id).map(|expected| *expected.progress.lock())
    }
}

/// Whether the guest in `directory` may run on another host.
pub(crate) fn is_halted(directory: &Path) -> bool {
    directory.join(HALTED_FILE).try_exists().unwrap_or(true)
}
