//! Alerts: what an operator has to look after.
//!
//! [`Facts`] are collected from the cluster's state and from every node, and the checks in `kinds.rs` judge them. `status`
//! shows the result at once, on any node. The leader of `__meta` does the same every few seconds ([`AlertWatch`]) and records
//! what lasts in the cluster's state, which publishes `alert.raised` and `alert.cleared` for webhooks.
//!
//! A new kind of alert is one more function in `kinds.rs`.

mod certificates;
mod facts;
mod jobs;
mod kinds;
pub mod limits;
mod storage;
#[cfg(test)]
mod tests;
mod volumes;
mod watch;
mod workloads;

pub use self::certificates::{authority_remedy, expiry};
pub use self::facts::Facts;
pub use self::jobs::job_problem;
pub use self::kinds::{DISK_REMEDY, LOCAL_BACKUPS_REMEDY, local_backups};
pub use self::volumes::{ReplicaState, Sighting, VolumeProblem};
pub use self::watch::AlertWatch;
