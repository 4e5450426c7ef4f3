//! What a guest's network and the daemon tell each other. A message is its length, a big-endian `u32`, and CBOR.
//!
//! A shim outlives upgrades of its daemon: never reuse an index. Messages that a reader does not know are skipped.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use base::{StartId, VmEpoch, VmId, VmIncarnation};
use compute::Protocol;
use minicbor::{Decode, Encode};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::UnixStream;

use crate::limits::{BATCH_BYTES, MESSAGE_BYTES_MAX};
use crate::queue::Receiver;

/// From a guest's network.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum ToDaemon {
    /// The first message: the epoch under which the guest was started.
    #[n(0)]
    Hello(#[n(0)] VmEpoch),
    /// Which VM or app has this name?
    #[n(1)]
    Lookup(#[n(0)] String),
    /// The guest begins a flow that the daemon has to carry.
    #[n(3)]
    Connect(#[n(0)] Connect),
    /// For that VM.
    #[n(2)]
    Packet(#[n(0)] VmId, #[n(1)] Payload),
    /// The egress rules of this revision of the VM, or of a later one, are in force.
    #[n(4)]
    EgressApplied(#[n(0)] u64),
}

/// A request for a tunnel. The daemon answers with [`Tunnel::Accept`] or [`ToShim::Refused`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Connect {
    /// Random, so that the answer cannot be meant for an earlier shim of the VM.
    #[n(0)]
    pub id: u64,
    #[n(1)]
    pub incarnation: VmIncarnation,
    #[n(2)]
    pub to: SocketAddrV4,
    #[n(3)]
    pub guest_port: u16,
    #[n(4)]
    pub protocol: Protocol,
    /// Set by a shim that knows [`Tunnel::Direct`].
    #[n(5)]
    pub direct: Option<DirectRequest>,
}

/// A shim's request to send the packets of a TCP connection straight to an app's replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum DirectRequest {
    #[n(0)]
    New,
    /// The connection is open already, and its tunnel has ended. It is refused if that replica has ended too.
    #[n(1)]
    Resume(#[n(0)] StartId),
}

/// The daemon's first message in a tunnel. The shim answers with one byte once the guest is connected. Then follow the
/// bytes of a TCP connection, or datagrams ([`read_datagram`]).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Tunnel {
    /// The answer to the [`Connect`] with this id.
    #[n(0)]
    Accept(#[n(0)] u64),
    /// Connects a client to a port of the guest.
    #[n(1)]
    Open {
        #[n(0)]
        client: SocketAddr,
        #[n(1)]
        port: u16,
        #[n(2)]
        protocol: Protocol,
    },
    /// The answer to the [`Connect`] with this id, if the connection's packets are to go to this replica. The tunnel then carries
    /// nothing, and only counts as a connection of the replica.
    #[n(2)]
    Direct(#[n(0)] u64, #[n(1)] StartId),
    /// The guest begins to move away. The tunnel then carries [`ToRelay`] and [`FromRelay`].
    #[n(3)]
    Depart,
    /// The tunnel leads to the relay that the move with this id has left behind.
    #[n(4)]
    Relay(#[n(0)] u64),
}

/// To the network on the source of a move: from its daemon, and later from the guest's new network.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum ToRelay {
    /// The guest is halted for the move with this id. Answered with [`FromRelay::Legacy`].
    #[n(0)]
    Halted(#[n(0)] u64),
    /// The guest has gone. Answered with [`FromRelay::Released`], after which the hypervisor may end.
    #[n(1)]
    Release,
    /// A TCP segment that the guest sends to this address.
    #[n(2)]
    Segment(#[n(0)] Ipv4Addr, #[cbor(n(1), with = "minicbor::bytes")] Vec<u8>),
    /// Resets the connection between this address and this port of the guest.
    #[n(3)]
    Reset(#[n(0)] SocketAddrV4, #[n(1)] u16),
    /// Resets all connections.
    #[n(4)]
    End,
}

/// From the network on the source of a move.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum FromRelay {
    /// The content of the target's [`LEGACY_FILE`](crate::LEGACY_FILE).
    #[n(0)]
    Legacy(#[cbor(n(0), with = "minicbor::bytes")] Vec<u8>),
    #[n(1)]
    Released,
    /// For the guest, each with its length.
    #[n(2)]
    Frames(#[cbor(n(0), with = "minicbor::bytes")] Vec<u8>),
    /// It has no connection left.
    #[n(3)]
    Ended,
}

/// From the daemon.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum ToShim {
    #[n(0)]
    Guard(#[n(0)] Guard),
    /// The VM of that name. For an app: its id, and one of its replicas for the shims of release 0.2.0.
    #[n(1)]
    Found(#[n(0)] String, #[n(1)] Option<VmId>, #[n(2)] Option<u64>),
    /// The [`Connect`] with this id leads nowhere.
    #[n(3)]
    Refused(#[n(0)] u64),
    /// From that VM.
    #[n(2)]
    Packet(#[n(0)] VmId, #[n(1)] Payload),
    /// Replaces the egress rules, and ends the flows that they do not allow.
    #[n(4)]
    Egress(#[n(0)] Egress),
}

/// The egress rules of one revision of a VM.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Egress {
    #[n(0)]
    pub revision: u64,
    /// As in [`compute::Network`].
    #[n(1)]
    pub rules: Option<Vec<String>>,
}

/// A whole IP datagram without its header, so there is no address in it to forge.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Payload {
    /// As in the IP header.
    #[n(0)]
    pub protocol: u8,
    #[cbor(n(1), with = "minicbor::bytes")]
    pub bytes: Vec<u8>,
}

/// Where nodes listen. Guests reach none of these ports on any of these addresses.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Guard {
    #[n(0)]
    pub addresses: BTreeSet<Ipv4Addr>,
    #[n(1)]
    pub ports: BTreeSet<u16>,
}

impl Guard {
    /// Guards what `other` does, too.
    pub fn extend(&mut self, other: &Guard) {
        self.addresses.extend(&other.addresses);
        self.ports.extend(&other.ports);
    }
}

pub(crate) const UPLINK_SOCKET: &str = "network.sock";
pub(crate) const TUNNEL_SOCKET: &str = "tunnels.sock";

/// A socket in a VM's directory, whose own path may be too long for a socket address.
pub(crate) fn socket_in(directory: &File, name: &str) -> PathBuf {
    format!("/proc/self/fd/{}/{name}", directory.as_raw_fd()).into()
}

/// Connects to the network of the VM in `directory`.
///
/// # Errors
/// If it does not run.
pub async fn connect(directory: &Path) -> io::Result<UnixStream> {
    let directory = File::open(directory)?;
    UnixStream::connect(socket_in(&directory, UPLINK_SOCKET)).await
}

/// Opens a tunnel to the network of the VM in `directory`.
///
/// # Errors
/// If it does not run, or the guest refuses the connection.
pub async fn open_tunnel(directory: &Path, tunnel: Tunnel) -> io::Result<UnixStream> {
    let directory = File::open(directory)?;
    let mut stream = UnixStream::connect(socket_in(&directory, TUNNEL_SOCKET)).await?;
    stream.write_all(&encode(&tunnel)).await?;
    stream.read_u8().await?;
    Ok(stream)
}

/// A message with its length.
pub fn encode(message: &impl Encode<()>) -> Vec<u8> {
    let body = wire::encode(message);
    [&(body.len() as u32).to_be_bytes(), &body[..]].concat()
}

/// The next message. Not cancel safe.
///
/// # Errors
/// At the end of the stream, and for a length beyond [`MESSAGE_BYTES_MAX`].
pub async fn read<T: for<'a> Decode<'a, ()>>(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<T> {
    loop {
        let length = stream.read_u32().await? as usize;
        if length > MESSAGE_BYTES_MAX {
            return Err(io::Error::other(format!("a message of {length} bytes is too large")));
        }
        let mut body = vec![0; length];
        stream.read_exact(&mut body).await?;
        if let Ok(message) = wire::decode(&body) {
            return Ok(message);
        }
    }
}

/// Waits for encoded messages, and joins them for one write. Cancel safe.
pub async fn next_batch(queue: &mut Receiver) -> Option<Vec<u8>> {
    let mut batch = queue.recv().await?.bytes;
    while batch.len() < BATCH_BYTES
        && let Ok(next) = queue.try_recv()
    {
        batch.extend_from_slice(&next.bytes);
    }
    Some(batch)
}

/// Reads a datagram from a stream: a big-endian `u16` and so many bytes, as in DNS over TCP. Not cancel safe.
///
/// # Errors
/// At the end of the stream.
pub async fn read_datagram(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut datagram = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut datagram).await?;
    Ok(datagram)
}

/// # Errors
/// If the stream is closed.
pub async fn write_datagram(stream: &mut (impl AsyncWrite + Unpin), datagram: &[u8]) -> io::Result<()> {
    stream.write_all(&[&(datagram.len() as u16).to_be_bytes(), datagram].concat()).await
}
