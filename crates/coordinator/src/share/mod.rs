//! Share groups (KIP-932): queues in which members lock single records, and acknowledge each.
//!
//! The coordinator of a group's name has its members and the state of all its deliveries. It deals only in offsets: the
//! leader of a partition reads the records that it is granted.
//!
//! Invariants: an acknowledgement is confirmed only once it is replicated. Locks are the leader's alone, so the next leader
//! delivers all unacknowledged records again.

mod admin;
mod coordinator;
mod deliveries;
mod group;
mod request;
mod settings;
mod state;
#[cfg(test)]
mod tests;

pub use self::coordinator::{ShareAction, ShareCoordinator};
pub use self::request::*;
pub use self::settings::{DEAD_LETTER_TOPIC, SETTINGS, SettingError, ShareSettings, StartPosition};
pub use self::state::{
    DeadCause, Missed, Pending, Progress, ShareCommand, ShareGroup, ShareGroups, ShareMember, SharePartition,
};
