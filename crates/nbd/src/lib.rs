//! The server's side of the Network Block Device protocol for one export, without I/O.
//!
//! It has the fixed newstyle handshake, structured replies and the context `base:allocation`. Every request that it passes on is
//! aligned and lies within the export, and no input makes it wait for more than [`PAYLOAD_BYTES_MAX`] and a header.

mod handshake;
mod transmission;

pub use handshake::{Handshake, Progress};
pub use transmission::{Command, Errno, Request, Session};

/// Requests are aligned to this size.
pub const BLOCK_BYTES: u32 = 4 << 10;
/// The most that one request reads or writes.
pub const PAYLOAD_BYTES_MAX: u32 = 1 << 20;

/// The id of the only metadata context.
const ALLOCATION: u32 = 1;

#[derive(Clone, Copy, Debug)]
pub struct Export {
    pub bytes: u64,
    pub is_read_only: bool,
}

/// The client has broken the protocol, so the connection has to be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the NBD client has sent {0}")]
pub struct Violation(&'static str);
