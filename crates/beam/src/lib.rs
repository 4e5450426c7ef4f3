//! Erlang's distribution protocol, and what muster asks of Erlang nodes.
//!
//! A [`Cluster`] joins an Erlang cluster as a hidden node. Each request is a short script (`scripts/`) that the node's own
//! interpreter evaluates. [`Status::of()`] and [`Tracker`] are pure: they explain one [`Sample`] and compare successive ones.
//!
//! Invariants: muster installs no module of its own on a node. Work on a node is bounded in heap, and ends at the deadline, when the
//! caller gives up, or when the connection closes. Nothing is allocated because a length claims it. Text from a node has no
//! control characters, except for line breaks in terms. This crate knows nothing of muster's own cluster.

mod cluster;
mod config;
mod error;
mod events;
pub mod fuzzing;
pub mod limits;
mod protocol;
mod reports;
mod requests;
mod restarts;
mod sample;
mod scripts;
mod status;
mod stopped;
mod term;

pub use cluster::Cluster;
pub use config::{Config, Cookie, NodeName, Seed};
pub use error::{ConnectError, Error};
pub use events::{Event, Tracker};
pub use protocol::epmd::{EPMD_PORT, epmd_lookup, epmd_names};
pub use protocol::probe;
pub use protocol::tls::Tls;
pub use reports::*;
pub use requests::{
    Activity, LoadOptions, Loaded, Port, PortRank, Ports, Table, Tables, Target, TopOptions, Trace, TraceOptions,
    TreeOptions,
};
pub use sample::{Inventory, Memory, NodeSample, Queue, Sample, Usage};
pub use status::{Problem, ProblemKind, Status};
