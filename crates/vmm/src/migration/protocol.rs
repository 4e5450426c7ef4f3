//! What the two hosts of a move tell each other. They may run different releases: never reuse an index.
//!
//! The target opens every stream. It asks on the control lane, and the source answers.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use minicbor::{Decode, Encode};
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;

use super::PeerStream;
use super::machine::Machine;
use crate::shim::MOVE_DIRECTORY;

/// Bytes that a lane copies at once, in each direction.
const BUFFER_BYTES: usize = 256 << 10;

/// The first message of every stream.
#[derive(Encode, Decode)]
pub(super) struct Opening {
    #[n(0)]
    pub id: u64,
    #[n(1)]
    pub lane: Lane,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub(super) enum Lane {
    #[n(0)]
    Control,
    /// NBD, to the export of the disk with this serial number.
    #[n(1)]
    Disk(#[n(0)] String),
    /// QEMU's migration stream.
    #[n(2)]
    Memory,
}

#[derive(Encode, Decode)]
pub(super) enum ToTarget {
    /// The source's first message.
    #[n(0)]
    Offer(#[n(0)] Box<Offer>),
    /// Answers [`ToSource::Fetch`]. Chunks follow, without the holes, and then [`ToTarget::EndOfFile`].
    #[n(1)]
    File {
        #[n(0)]
        bytes: u64,
        #[n(1)]
        used_bytes: u64,
    },
    #[n(2)]
    Chunk(#[n(0)] u64, #[cbor(n(1), with = "minicbor::bytes")] Vec<u8>),
    #[n(3)]
    EndOfFile,
    /// The guest is halted for good, and all of its disks and memory have been sent.
    #[n(4)]
    Finished(#[n(0)] Remainder),
}

#[derive(Encode, Decode)]
pub(super) enum ToSource {
    #[n(0)]
    Fetch(#[n(0)] FileName),
    /// The hypervisor waits. There is a lane for the memory, and one for each of these disks.
    #[n(1)]
    Ready(#[n(0)] Vec<String>),
}

/// A file that does not change while the guest runs.
#[derive(Clone, Copy, Debug, Encode, Decode)]
pub(super) enum FileName {
    /// By its index in [`BOOT_FILES`](crate::image::BOOT_FILES).
    #[n(0)]
    Boot(#[n(0)] usize),
    #[n(1)]
    Seed,
    /// A read-only volume, or a snapshot of a volume.
    #[n(2)]
    Volume(#[n(0)] u64, #[n(1)] Option<u64>),
}

#[derive(Encode, Decode)]
pub(super) struct Offer {
    #[n(0)]
    pub machine: Machine,
    /// The checksums of the kernel, the initrd and the modules with which the guest has booted.
    #[n(1)]
    pub boot_checksums: Option<String>,
    /// The features of a guest that has its host's processor under KVM.
    #[cbor(n(2), with = "minicbor::bytes")]
    pub cpu_features: Option<Vec<u8>>,
    #[n(3)]
    pub disks: Vec<OfferedDisk>,
    /// The seed of a clone. With another one, its agent would take the guest for a new clone.
    #[n(4)]
    pub clone_seed: Option<[u8; 32]>,
}

#[derive(Encode, Decode)]
pub(super) struct OfferedDisk {
    #[n(0)]
    pub serial: String,
    #[n(1)]
    pub bytes: u64,
    /// The space that its own file takes.
    #[n(2)]
    pub used_bytes: u64,
    /// The ids of its snapshots, if it is a local volume.
    #[n(3)]
    pub snapshots: Vec<u64>,
}

/// The state of a guest outside its hypervisor.
#[derive(Encode, Decode)]
pub(super) struct Remainder {
    #[cbor(n(0), with = "minicbor::bytes")]
    pub network: Vec<u8>,
    /// The source has read the program's output up to here.
    #[n(1)]
    pub log_offset: u64,
    /// How long the guest has been halted so far.
    #[n(2)]
    pub halted_us: u64,
}

pub(super) async fn send(stream: &mut PeerStream, message: &impl Encode<()>) -> io::Result<()> {
    stream.write_all(&guestnet::protocol::encode(message)).await
}

pub(super) fn unexpected() -> io::Error {
    io::Error::other("the other host sent an unexpected message")
}

/// Joins a socket of the hypervisor with a lane. The hypervisor notices when either fails, because the socket is closed.
pub(super) async fn splice(mut socket: UnixStream, mut lane: PeerStream) {
    if let Err(error) =
        tokio::io::copy_bidirectional_with_sizes(&mut socket, &mut lane, BUFFER_BYTES, BUFFER_BYTES).await
    {
        tracing::debug!(%error, "a lane of a move has ended");
    }
}

/// Hands a socket to the runtime.
pub(super) fn register(socket: std::os::unix::net::UnixStream) -> io::Result<UnixStream> {
    socket.set_nonblocking(true)?;
    UnixStream::from_std(socket)
}

/// The folder for a move's sockets. Their own paths may be too long for a socket address.
pub(super) struct Sockets(File);

impl Sockets {
    pub fn open(directory: &Path) -> io::Result<Sockets> {
        File::open(directory.join(MOVE_DIRECTORY)).map(Sockets)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        format!("/proc/self/fd/{}/{name}", self.0.as_raw_fd()).into()
    }

    pub fn bind(&self, name: &str) -> io::Result<std::os::unix::net::UnixListener> {
        crate::disks::unless_missing(std::fs::remove_file(self.path(name)))?;
        std::os::unix::net::UnixListener::bind(self.path(name))
    }
}
