//! The limits that this crate enforces. Those that several crates share are in [`base::limits`].

use base::Millis;

/// Alerts of one kind that hold at a time. Each is an event, and stays in the cluster's state.
pub const ALERTS_OF_A_KIND_MAX: usize = 256;
/// How long an alert must hold, or be gone, before webhooks are told; less if `node_lost_after` is.
pub const ALERT_DELAY: Millis = Millis(30_000);
