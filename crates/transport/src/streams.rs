//! Byte streams between members, for what does not go through the core: images, commands in guests, guests' packets.
//!
//! A stream runs on the connection that its opener dialled, and ends with it. Its data is sent after that of Raft. The
//! connection's window has room for all its streams, so one that nobody reads holds up no other.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use base::NodeId;
use iroh::endpoint::{RecvStream, SendStream, VarInt};
use tokio::io::{AsyncRead, Join, ReadBuf};

use crate::limits::{PEER_BULK_STREAMS, PEER_STREAMS_MAX};
use crate::peer::Peer;

/// Below that of replication, which is 0.
const PRIORITY: i32 = -1;
/// QUIC's window of one stream, rounded up.
const STREAM_WINDOW_BYTES: u32 = 1_500_000;
/// Bytes of one member's connection that may be under way to this node.
pub(crate) const MEMBER_RECEIVE_WINDOW: VarInt =
    VarInt::from_u32((1 + PEER_BULK_STREAMS as u32 + PEER_STREAMS_MAX) * STREAM_WINDOW_BYTES);
/// How long to wait for a connection, and while all streams of a connection are in use.
const OPEN_WITHIN: Duration = Duration::from_secs(5);

/// Both directions. The other node learns of a stream with its first byte.
pub type PeerStream = Join<Reader, SendStream>;

/// The receiving half of a [`PeerStream`].
#[derive(Debug)]
pub struct Reader {
    stream: RecvStream,
    /// The opener's connection is not closed as unused while this is held.
    _hold: Option<Arc<()>>,
}

impl AsyncRead for Reader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        AsyncRead::poll_read(Pin::new(&mut self.stream), context, buffer)
    }
}

/// Is given the streams that other nodes open, on the network thread: it must not block.
pub(crate) type Acceptor = Box<dyn Fn(NodeId, PeerStream) + Send + Sync>;

pub(crate) fn joined((send, recv): (SendStream, RecvStream), hold: Option<Arc<()>>) -> PeerStream {
    // It fails only on a closed stream, which the first write reports.
    let _ = send.set_priority(PRIORITY);
    tokio::io::join(Reader { stream: recv, _hold: hold }, send)
}

pub(crate) async fn open(peer: Option<Arc<Peer>>) -> io::Result<PeerStream> {
    let not_connected = || io::Error::new(io::ErrorKind::NotConnected, "there is no connection to it");
    let peer = peer.ok_or_else(not_connected)?;
    let connected = tokio::time::timeout(OPEN_WITHIN, peer.connection_for_stream()).await;
    let (conn, hold) = connected.ok().flatten().ok_or_else(not_connected)?;
    conn.set_receive_window(MEMBER_RECEIVE_WINDOW);
    match tokio::time::timeout(OPEN_WITHIN, conn.open_bi()).await {
        Ok(opened) => opened.map(|halves| joined(halves, Some(hold))).map_err(io::Error::other),
        Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, "all streams to it are in use")),
    }
}
