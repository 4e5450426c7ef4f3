//! How the cluster's backups stand. All nodes say the same.

use base::Wall;
use metadata::Backups;
use runtime::Exposition;

pub(super) fn write(out: &mut Exposition, backups: &Backups) {
    let seconds = |at: Option<Wall>| at.map_or(0.0, |at| at.0 as f64 / 1e3);
    out.gauge("muster_backup_failed", "1 if the last backup failed.", f64::from(backups.failed.is_some()));
    let help = "When the last backup was completed, in seconds since 1970; 0 if none was.";
    out.gauge("muster_backup_success_timestamp_seconds", help, seconds(backups.succeeded.as_ref().map(|(_, at)| *at)));
    let help = "From when on backups are overdue, in seconds since 1970; 0 without a schedule.";
    out.gauge("muster_backup_overdue_timestamp_seconds", help, seconds(backups.overdue_at()));
}
