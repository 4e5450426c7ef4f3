//! A node: the core on its thread, and around it everything that acts: disk threads, peers, hypervisors, listeners.
//!
//! Drivers carry out effects and hand in what happened. Nothing here decides: what a node does is decided in `engine`
//! and `workers`. This crate adds the order at start and stop.
//!
//! ```text
//!                  ┌───────────── core thread ─────────────┐
//!  transport ─────▶│ Driver: NodeCore::handle, ::flush      │────▶ transport, disk threads, vmm
//!  disk threads ──▶│                                        │────▶ PartitionReader ─▶ Kafka connections
//!  vmm ───────────▶│                                        │────▶ Metadata, leaders ─▶ listeners, operations
//!  NodeHandle ────▶└────────────────────────────────────────┘────▶ replies
//! ```

mod access;
mod activity;
mod addresses;
mod apps;
mod audit;
mod background;
mod config;
mod congestion;
mod crowding;
mod data_dir;

mod disk;
mod doctor;
mod driver;
mod error;
#[cfg(test)]
#[path = "../../wire/tests/fixtures/mod.rs"]
mod fixtures;
mod formation;
mod handle;
mod health;
mod host;
mod image_store;
mod imports;
mod in_place;
pub mod inspect;
mod interface;
mod join;
mod journals;
pub mod limits;
mod listeners;
mod log_ends;
mod metrics;
mod mounts;
mod observe;
mod offload;
mod outgoing;
mod partition_reads;
mod peer_paths;
mod ports;
mod queries;
mod random;
pub mod recover;
mod report;
mod schema_registry;
mod set_aside;
mod shared;
mod sso;
mod standing;
mod start;
mod tasks;
mod tls;
mod tunnels;
mod vault;
mod vms;

pub use addresses::is_own_address;
pub use config::*;
pub use data_dir::lock_dir;
pub use doctor::examine_host;
pub use error::NodeError;
pub use formation::{Membership, membership};
pub use handle::NodeHandle;
pub use host::anonymous_bytes;
pub use interface::{OwnAddress, address_towards, default_address, follow_interface};
#[doc(hidden)]
pub use metrics::every_metric;
pub use queries::EmbeddedEngine;
pub use report::{RecentLog, describe_host};
pub use set_aside::{set_aside, staging_dir};
pub use standing::{HostRecord, Standing, forget_former_node, standing};
pub use start::{Node, enroll, obstacle, run};
pub use tls::{TlsFileError, read_pem};
pub use vmm::{fetch_kernel, shim};
pub use vms::{end_abandoned_vms, has_running_vms};
