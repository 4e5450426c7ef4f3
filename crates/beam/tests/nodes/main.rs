//! The crate against real nodes. `MUSTER_TEST_OTP` names the `bin` folder of another OTP release for the Erlang nodes.

// These are tests, but clippy does not count their helpers as such.
#![allow(clippy::unwrap_used)]

mod connecting;
mod harness;
mod leaks;
mod loading;
mod observing;
mod operating;
mod sick_nodes;
mod tracing;
