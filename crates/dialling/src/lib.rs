//! When a node dials another, how long it waits, and when it tries again. `transport` and the simulator both decide by this.
//!
//! Handshakes are the most expensive thing that nodes do for each other. If a late answer leads to another handshake, an
//! overloaded cluster makes itself more work and never recovers. So in a large cluster, every failure makes the next attempt
//! later and more patient. A small cluster has too few connections to overload itself, and retries quickly.

mod join;
mod pace;
mod peer;

pub use join::JoinRetries;
pub use pace::{CALL_WAIT_MAX, turn, turn_max};
pub use peer::{Dialler, Patience, TCP_AFTER_BYTES_PER_SECOND, UNUSED_MAX};
