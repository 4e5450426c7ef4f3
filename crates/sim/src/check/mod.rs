//! The checkers: what must never happen, judged from what nodes emit and what clients saw.
//!
//! A checker is told facts and answers `Err(why)` at the first one that contradicts an earlier one. The facts are what a
//! driver or a client sees, and what a node's core lets checkers look at (`engine/src/status.rs`): the terms in its logs,
//! its configurations, and digests of its state.

pub mod background;
mod commands;
mod compaction;
mod contact;
mod election;
pub mod erasure;
mod events;
mod groups;
mod keys;
mod leaders;
mod locks;
mod log;
mod machines;
mod members;
pub mod moves;
mod names;
mod partition;
mod replacements;
mod state;
mod transactions;

pub use commands::Commands;
pub use compaction::{History, Scan};
pub use contact::{Contact, Unfit};
pub use election::Elections;
pub use events::Events;
pub use groups::{Claim, Group};
pub use keys::{Leases, Watcher, key_in};
pub use leaders::Leaders;
pub use locks::{LASTING, Locks, outlasts};
pub use log::{Held, Logs, Seen};
pub use machines::Machines;
pub use members::{Members, meta_voters_wanted};
pub use names::{Judged, MachineOp, MachineTold, NameRequest, Names, TopicOp, TopicTold};
pub use partition::{Ack, Partitions, Rules};
pub use replacements::Replacements;
pub use state::{AckedCommand, States};
pub use transactions::{Input, Transactions};

/// All checkers of one run.
#[derive(Default)]
pub struct Checks {
    pub elections: Elections,
    pub logs: Logs,
    pub members: Members,
    pub replacements: Replacements,
    pub commands: Commands,
    pub partitions: Partitions,
    pub compaction: History,
    pub states: States,
    pub names: Names,
    pub events: Events,
    pub contact: Contact,
    pub leaders: Leaders,
    pub machines: Machines,
    pub moves: moves::Moves,
    pub leases: Leases,
    pub locks: Locks,
    /// One on each node, wherever that goes.
    pub watchers: std::collections::BTreeMap<usize, Watcher>,
}

/// What went wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Name of the invariant.
    pub invariant: &'static str,
    /// Virtual nanoseconds.
    pub at: u64,
    pub detail: String,
}

impl std::fmt::Display for Violation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} at {} s: {}", self.invariant, crate::time::show(self.at), self.detail)
    }
}
