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

/// All settings of one VM together. Every node keeps them in memory.
pub const VM_SETTINGS_BYTES_MAX: usize = 256 << 10;
