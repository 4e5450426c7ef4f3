//! The limits that this crate enforces. Those that several crates share are in [`base::limits`].

/// Restarts of a VM that ends within a minute each time. After that it is `Failed`.
pub const VM_RESTARTS_MAX: u32 = 10;

/// Apps of a cluster.
pub const APPS_MAX: usize = 1_000;
/// Length of an app's name. The names of its replicas add their ids.
pub const APP_NAME_BYTES_MAX: usize = 50;
/// Replicas of one app.
pub const APP_REPLICAS_MAX: u32 = 100;
/// Revisions of an app that are kept for `app rollback`, besides those in use.
pub const APP_REVISIONS_KEPT: usize = 5;
/// Removed replicas of an app whose consoles are kept.
pub const APP_CONSOLES_KEPT: usize = 3;

/// The maintenance page of an app.
pub const APP_MAINTENANCE_PAGE_BYTES_MAX: usize = 64 << 10;

/// Folders of one VM. Each is a disk.
pub const VM_FOLDERS_MAX: usize = 8;
/// All settings of one VM together. Every node keeps them in memory.
pub const VM_SETTINGS_BYTES_MAX: usize = 256 << 10;

/// Jobs of a cluster.
pub const JOBS_MAX: usize = 1_000;
/// Length of a job's name. The names of its VMs add their ids.
pub const JOB_NAME_BYTES_MAX: usize = 50;
/// Runs of one job that wait or run.
pub const JOB_OPEN_RUNS_MAX: usize = 20_000;
/// Ended runs of a job that are kept.
pub const JOB_RUNS_KEPT: usize = 100;
/// Ended attempts that are kept of one run, and of all ended runs of a job together.
pub const JOB_ATTEMPTS_KEPT: usize = 500;
/// Attempts of one task that may be lost with their VMs. Further losses count as failures.
pub const JOB_LOSSES_MAX: u32 = 5;
/// The longest pause before a retry. The first one is a second, and each is twice the one before.
pub const JOB_RETRY_PAUSE_MAX: base::Millis = base::Millis(300_000);
/// A tick of a schedule counts as missed if the cluster could not start it for this long.
pub const JOB_TICK_MISSED_AFTER: base::Millis = base::Millis(60_000);
