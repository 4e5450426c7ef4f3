//! The bounds of a lab.

use std::time::Duration;

/// Nodes of `muster beam cluster`, one for each letter.
pub const CLUSTER_SIZE_MAX: u8 = 26;
/// Open connections to one listener. More wait until one closes.
pub const CONNECTIONS_MAX: usize = 1_024;
/// The body of a request to the control API.
pub const REQUEST_BYTES_MAX: usize = 64 << 10;
/// The longest delay of a link, in milliseconds.
pub const DELAY_MS_MAX: u64 = 3_600_000;
/// What is read from a connection or an output at once.
pub const CHUNK_BYTES: usize = 16 << 10;
/// Chunks that a delayed or silent link holds in each direction. Beyond it, the sender is slowed down.
pub const HELD_CHUNKS_MAX: usize = 1_024;
/// How long a new connection may take to send its first message.
pub const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the lookup of a host name may take.
pub const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Between SIGTERM and SIGKILL for an interrupted test command.
pub const STOP_GRACE: Duration = Duration::from_secs(3);
/// Between two attempts to accept a connection, or to connect nodes.
pub const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The largest cookie, key or certificate file that the doctor reads.
pub const FILE_BYTES_MAX: u64 = 1 << 20;
