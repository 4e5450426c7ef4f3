//! The policy and the parsers as functions, and the whole network between a simulated guest and sockets on loopback.
//! Outbound connections need a network namespace: see crates/testkit/tests/vms/network.rs.

mod encodings;
mod frames;
mod guest;
mod network;
mod policy;
