//! Bulk frames over TCP with TLS 1.3, which takes far less CPU time per byte than QUIC.
//!
//! ```text
//!   sender                                                      receiver
//!          <------------ QUIC: Welcome, Offer ----------------  a port, and a ticket that names this QUIC connection
//!   for each lane:
//!   connect ------------ TLS 1.3, both keys proven -----------> members only
//!   Hello, Attach --------------------------------------------> judged like any hello; ticket and lane
//!          <------------------------------- Welcome | Refused
//!   number, frame; number, frame; ... ------------------------> bulk inbox, by number
//!          <------------------------------------------ receipt  the number that is due next
//! ```
//!
//! A TCP connection belongs to a QUIC connection and ends with it. QUIC alone decides whether a peer is there and which
//! process speaks for it.
//!
//! A lane sends on its QUIC stream until it has a TCP connection, and again when that fails. Merely switching would
//! reorder frames on the way to TCP and lose some on the way back, and nobody repeats a forwarded request's answer. So
//! the frames of a lane are numbered across both paths. The sender keeps those that it wrote to TCP until a receipt
//! covers them, and repeats the rest over QUIC. The receiver delivers each number once, in order.

mod connect;
mod listen;
mod receive;
mod send;
#[cfg(test)]
mod tests;
mod tls;

use std::net::SocketAddr;
use std::time::Duration;

pub use listen::{Listener, accept_connections};
pub use receive::Session;
pub use send::write_lane;
pub use tls::Tls;

/// Follows the welcome on QUIC, where releases without TCP do not read it: port and ticket.
pub type Offer = (u16, u64);
/// Follows the hello on TCP: ticket and lane.
type Attach = (u64, u8);

/// Why bulk data goes to a peer over QUIC instead of TCP.
///
/// It is part of a peer's status, which is cloned and compared, so I/O errors are kept as text.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NoTcp {
    #[error("peer_tcp is off")]
    Disabled,
    #[error("the peer offers no TCP: peer_tcp is off there, its port is taken, or its release is older")]
    NotOffered,
    #[error("too little data has gone to the peer to need TCP")]
    Unneeded,
    #[error("not connected yet")]
    Connecting,
    #[error("there is no direct path to the peer")]
    NoDirectPath,
    #[error("cannot connect to TCP {address}: {cause}")]
    Connect { address: SocketAddr, cause: String },
    #[error("no answer from TCP {address} within {limit:?}; check the firewall")]
    Timeout { address: SocketAddr, limit: Duration },
    #[error("the TCP connection failed: {cause}")]
    Lost { cause: String },
}

impl NoTcp {
    /// Whether the peer's TCP port cannot be reached, although the peer offers it.
    #[must_use]
    pub fn is_blocked(&self) -> bool {
        matches!(self, NoTcp::Connect { .. } | NoTcp::Timeout { .. })
    }
}

/// A receiver that gets bytes, or waits for room in its inbox, says so this often.
const RECEIPT_INTERVAL: Duration = Duration::from_millis(100);
/// ... and after this many bytes.
const RECEIPT_BYTES: usize = 1 << 20;
/// A lane writes no further frame while this many bytes lack a receipt.
const WINDOW_BYTES: usize = 4 << 20;
/// A connection on which a receipt is overdue for this long, plus two round trips, is given up.
const SILENCE_MAX: Duration = Duration::from_millis(600);
/// An idle connection carries an empty frame this often, so that firewalls remember it and its death is noticed.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
