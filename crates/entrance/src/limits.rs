//! What clients and replicas may take of the entrance.

use base::Millis;

/// Connections to one port, or a quarter of the open files if that is less. A new one replaces the oldest idle one of the
/// address that has the most.
pub const ENTRANCE_CONNECTIONS_MAX: usize = 16_384;
/// A request's line and headers together.
pub const ENTRANCE_HEAD_BYTES_MAX: usize = 32 << 10;
/// A request's body, unless the app has `--max-body`.
pub const ENTRANCE_BODY_BYTES_MAX: u64 = 100 << 30;
/// A body up to this size is read before a replica is involved.
pub const ENTRANCE_BUFFERED_BYTES_MAX: u64 = 64 << 10;
/// Time for a TLS handshake, and for the next request's head.
pub const ENTRANCE_CLIENT_TIMEOUT: Millis = Millis(30_000);
/// Time for a body, unless the app has `--upload-timeout`. A body gets another second for every 1,000 bytes.
pub const ENTRANCE_UPLOAD_TIMEOUT: Millis = Millis(60_000);
/// A request fails if nothing is exchanged with its replica for this long, unless the app has `--response-timeout`. WebSockets and
/// event streams may be silent for any time.
pub const ENTRANCE_SILENCE_MAX: Millis = Millis(900_000);
/// An unused connection to a replica is closed after this long, and so is that of a client which does not read.
pub const ENTRANCE_IDLE_MAX: Millis = Millis(60_000);
/// How long a request waits while its app has no ready replica, unless the app has `--replica-wait`.
pub const ENTRANCE_PATIENCE: Millis = metadata::balancing::REPLICA_WAIT_DEFAULT;
/// Running requests of one app on one node.
pub const ENTRANCE_REQUESTS_MAX: usize = 4_096;
/// Those of them that come from one address and whose body is still arriving.
pub const ENTRANCE_UPLOADS_MAX: usize = 128;
/// Simultaneous requests on one HTTP/2 connection.
pub const ENTRANCE_STREAMS_MAX: u32 = 100;

pub(crate) const fn duration(time: Millis) -> std::time::Duration {
    std::time::Duration::from_millis(time.0)
}
