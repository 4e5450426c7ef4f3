//! How quickly a node of a large cluster begins handshakes.
//!
//! One thread does all handshakes and reads all packets, in the order of their arrival. If a voter began fifty handshakes at
//! once, the answers to its heartbeats would wait behind them, and `__meta` would elect. So handshakes take turns, and each turn
//! lasts longer than the thread was busy in it. A fixed rate would be too high for a starved host, or too low for a good one.

use base::Millis;

/// A thread that is always busy still begins a handshake so often.
pub const TURN_MAX: Millis = Millis(50);
/// A call that has waited so long for its turn is dropped, because the caller may be gone. If not, QUIC repeats it.
pub const CALL_WAIT_MAX: Millis = Millis(750);
/// Most of a handshake's work comes later, with the answers of the other side.
const TURN_PER_BUSY: u64 = 3;

/// The time from one handshake to the next, if the thread was `busy` for so long after the first one began.
#[must_use]
pub fn turn(busy: Millis) -> Millis {
    Millis(busy.0.saturating_mul(TURN_PER_BUSY)).min(TURN_MAX)
}
