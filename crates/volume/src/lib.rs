//! One replica of a replicated volume, without I/O (docs/contribute/design/volumes.md).
//!
//! A volume is a Raft group. Its entries are [`Command`]s, which change a small [`State`] and an *image* outside of the journal.
//!
//! Invariants:
//! - Each block of an image is damaged, or holds a committed write that is no older than the replica's applied index says.
//!   After a crash or a copy it may be newer, so only a leader, which has applied all that is committed, serves guests.
//! - No block leaves a replica unless its checksum is right.
//! - A write is applied at most once, and only while its attachment is the newest.

mod api;
mod command;
mod extents;
pub mod image;
pub mod limits;
mod queue;
mod replica;
mod state;
#[cfg(test)]
mod tests;

pub use api::*;
pub use command::{Attachment, Command};
pub use extents::{blocks_of, extent_of};
pub use replica::{Output, Replica, Tick};
pub use state::State;
