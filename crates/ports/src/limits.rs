//! The thresholds by which nodes' reports are judged.

use base::Millis;

/// Difference between the clocks of two hosts from which the doctor warns.
pub const CLOCK_SKEW_WARNING: Millis = Millis(1_000);
/// Difference between the clocks of two hosts from which the doctor reports an error.
pub const CLOCK_SKEW_ERROR: Millis = Millis(60_000);
/// Percent of a disk in use at which its alert is raised.
pub const DISK_ALERT_PERCENT: u64 = 90;
/// Percent below which that alert is cleared, once webhooks were told of it.
pub const DISK_ALERT_CLEARED_PERCENT: u64 = 85;
/// A volume's file system has an alert from this use of its space or inodes on, ...
pub const VOLUME_ALERT_PERCENT: u8 = 95;
/// ... until the use is below this.
pub const VOLUME_ALERT_CLEARED_PERCENT: u8 = 90;
