//! The bounds of stores.

use std::time::Duration;

/// A backup reads all of its chunks back if they are no larger than this, and otherwise a share of about this size.
pub const CHECK_SHARE_BYTES: u64 = 1 << 30;
/// So many backups in a row read every chunk back.
pub const CHECK_SHARES_MAX: u64 = 7;
/// Shortest passphrase of a new store.
pub const PASSPHRASE_BYTES_MIN: usize = 12;
/// Requests to a store that a backup or a restore has under way for each partition or file.
pub const STORE_REQUESTS_MAX: usize = 4;
/// How long a failing request to S3 is repeated.
pub const STORE_RETRY_MAX: Duration = Duration::from_secs(30);
/// How long an S3 service is tried that has not answered at all.
pub const STORE_CONTACT_MAX: Duration = Duration::from_secs(20);
/// Longest pause that S3 can ask for with `Retry-After`.
pub const STORE_RETRY_AFTER_MAX: Duration = Duration::from_secs(120);
/// Size of a chunk in a store.
pub const STORE_CHUNK_BYTES_MAX: u64 = 256 << 20;
/// Size of the file that lists the chunks of a backup.
pub const STORE_BACKUP_FILE_BYTES_MAX: u64 = 2 << 30;
/// How long one request to a store may take.
pub const STORE_REQUEST_TIMEOUT: Duration = Duration::from_secs(300);
/// After this long, the lock that a dead node left in a store no longer counts.
pub const STORE_LOCK_LIFETIME: Duration = Duration::from_secs(600);
