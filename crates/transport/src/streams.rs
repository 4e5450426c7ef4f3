//! Byte streams between members, for what does not go through the core: images, commands in guests, guests' packets.
//!
//! A stream runs on the connection that its opener dialled, and ends with it. Its data is sent after that of Raft. The
//! connection's window has room for all its streams, so one that nobody reads holds up no other.

use std::io;
use std::time::Duration;

use base::NodeId;
use iroh::endpoint::{Connection, RecvStream, SendStream, VarInt};
use tokio::io::Join;

use crate::limits::{PEER_BULK_STREAMS, PEER_STREAMS_MAX};

/// Below that of replication, which is 0.
const PRIORITY: i32 = -1;
/// QUIC's window of one stream, rounded up.
const STREAM_WINDOW_BYTES: u32 = 1_500_000;
/// Bytes of one member's connection that may be under way to this node.
pub(crate) const MEMBER_RECEIVE_WINDOW: VarInt =
    VarInt::from_u32((1 + PEER_BULK_STREAMS as u32 + PEER_STREAMS_MAX) * STREAM_WINDOW_BYTES);
/// How long to wait while all streams of a connection are in use.
const OPEN_WITHIN: Duration = Duration::from_secs(5);

/// Both directions. The other node learns of a stream with its first byte.
pub type PeerStream = Join<RecvStream, SendStream>;

/// Is given the streams that other nodes open, on the network thread: it must not block.
pub(crate) type Acceptor = Box<dyn Fn(NodeId, PeerStream) + Send + Sync>;

pub(crate) fn joined((send, recv): (SendStream, RecvStream)) -> PeerStream {
    // It fails only on a closed stream, which the first write reports.
    let _ = send.set_priority(PRIORITY);
    tokio::io::join(recv, send)
}

pub(crate) async fn open(conn: Option<Connection>) -> io::Result<PeerStream> {
    let conn = conn.ok_or_else(|| io::Error::new(io::ErrorKind::NotConnected, "there is no connection to it"))?;
    conn.set_receive_window(MEMBER_RECEIVE_WINDOW);
    match tokio::time::timeout(OPEN_WITHIN, conn.open_bi()).await {
        Ok(opened) => opened.map(joined).map_err(io::Error::other),
        Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, "all streams to it are in use")),
    }
}
