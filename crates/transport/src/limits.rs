//! The limits that this crate enforces. Those that several crates share are in [`base::limits`].

use base::Millis;

/// One frame between peers.
pub const PEER_FRAME_BYTES_MAX: usize = 32 << 20;
/// Messages queued for one peer on one channel; above it bulk messages are dropped (Raft sends again).
pub const PEER_QUEUE_MAX: usize = 16_384;
/// One hello or join frame, before the other side is known.
pub const HELLO_FRAME_BYTES_MAX: usize = 64 << 10;
/// Bytes of messages queued for one peer on the bulk channel, over all its streams.
pub const PEER_BULK_QUEUE_BYTES_MAX: usize = 64 << 20;
/// Bytes of messages queued for one peer on the control channel.
pub const PEER_CONTROL_QUEUE_BYTES_MAX: usize = 16 << 20;
/// Streams of one peer's bulk channel; a Raft group always takes the same one.
pub const PEER_BULK_STREAMS: usize = 4;
/// Byte streams that one node has open to another: images, commands in guests, guests' packets.
pub const PEER_STREAMS_MAX: u32 = 256 + PEER_TUNNELS_MAX;
/// Those of the streams that may carry guests' TCP connections.
pub const PEER_TUNNELS_MAX: u32 = 1_024;
/// Frames received on one channel that wait for the engine.
pub const INBOX_FRAMES_MAX: usize = 1_024;
/// Bytes of frames received on one channel that wait for the engine.
pub const INBOX_BYTES_MAX: usize = 64 << 20;
/// QUIC handshakes and hellos of incoming connections under way at once.
pub const HANDSHAKES_MAX: usize = 256;
/// Endpoints that are no members and are connected at once, to join or to be refused.
pub const STRANGERS_MAX: usize = 32;
/// A hello that has not arrived after this long ends the connection.
pub const HELLO_DEADLINE: Millis = Millis(5_000);
/// How long a join may take to be decided.
pub const JOIN_DEADLINE: Millis = Millis(30_000);
/// The answer to a join, which names every member.
pub const JOIN_ANSWER_BYTES_MAX: usize = 4 << 20;
