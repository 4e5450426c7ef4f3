//! The network of one guest, in user space.
//!
//! ```text
//!                                      ┌─ tcp, udp ── sockets of the host
//!   QEMU ── ethernet ── router, policy ┼─ resolver ── the host's name servers
//!                                      └─ uplink ──── the daemon, and through it other VMs and the cluster
//! ```
//!
//! Invariants:
//! - No packet of a guest reaches the host's network. Only its payload does, through a socket that the policy allowed.
//! - Whatever a guest sends, memory and sockets stay within [`limits`].
//! - Everything but traffic to other VMs and the cluster works without the daemon.
//! - No timer runs while nothing is in progress.

mod dhcp;
mod direct;
mod dns;
mod endpoint;
mod ethernet;
mod expiring;
#[cfg(test)]
#[path = "../../wire/tests/fixtures/mod.rs"]
mod fixtures;
pub mod fuzzing;
mod guest_link;
pub mod limits;
mod network;
mod packet;
mod policy;
pub mod protocol;
mod publish;
pub mod queue;
mod relays;
mod resolver;
mod router;
mod shared;
mod tcp;
#[cfg(test)]
mod tests;
mod tunnels;
mod udp;
mod udp_port;
mod uplink;

pub use ethernet::GUEST_MAC;
pub use network::{Config, LEGACY_FILE, Network};
pub use publish::{Ports, bind_problem};
