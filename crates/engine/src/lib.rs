//! The core of a node: everything that decides, and nothing that acts.
//!
//! [`NodeCore`] joins the journal, the Raft groups, the tables of `__meta`, the partitions and the planners on one
//! thread, without I/O: [`Event`]s in, [`Effect`]s out. A driver hands in what happened, then calls
//! [`NodeCore::flush`] once, which gives one journal round for all groups. The simulator runs this same object over
//! virtual disks and networks.
//!
//! ```text
//!              Event                                                        Effect
//!   Tick, Peer, Request, Vm ──▶ requests ─▶ propose ─┐              ┌─▶ Send, Reply, Vm, Publish, Metadata
//!                                                    ▼              │
//!                                               multiraft ──────────┤
//!                                                    │ rounds       │ committed entries
//!   Disk (completions) ───────▶ journal ◀────────────┘              └─▶ apply ─▶ metadata, stream
//!                                  └─▶ Disk (operations)
//! ```
//!
//! Never here: tokio, files, sockets, clocks, randomness. Every queue has a bound in [`limits`] or [`base::limits`].

mod api;
mod consensus_stats;
mod controllers;
mod core;
#[cfg(test)]
mod cost_tests;
mod engines;
mod errors;
pub mod limits;
mod machines;
mod node;
pub mod offline;
mod origin;
mod producer_ids;
mod quorum;
mod replicas;
mod requests;
mod status;
mod view;
mod work;

pub use api::*;
pub use consensus_stats::*;
pub use core::NodeCore;
pub use engines::{EngineId, Engines, Mail};
pub use node::neighbours::Relays;
pub use producer_ids::{ProducerIdFrom, producer_id};
pub use quorum::{Quorum, QuorumMember};
pub use replicas::Density;
pub use work::{Piece, UnreadableState, Work, Worked};
