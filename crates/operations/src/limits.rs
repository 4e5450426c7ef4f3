//! The limits that this crate enforces. Those that several crates share are in [`base::limits`].

use base::Millis;

/// Records that one search of a topic returns.
pub const SEARCH_RECORDS_MAX: usize = 1_000;
/// Bytes of records that one search returns, and that it holds while it merges partitions.
pub const SEARCH_PAGE_BYTES_MAX: usize = 4 << 20;
/// Bytes that a search shows of a record's key, of its value, and of its headers.
pub const SEARCH_PREVIEW_BYTES_MAX: usize = 16 << 10;
/// How long one call searches a topic, in milliseconds.
pub const SEARCH_MS_MAX: u64 = 20_000;
/// Searches that a node runs at once.
pub const SEARCHES_MAX: u32 = 16;
/// How often a host measures its VMs.
pub const VM_SAMPLE_INTERVAL: Millis = Millis(5_000);
/// Measurements that a host keeps of each running VM: one hour.
pub const VM_SAMPLES_MAX: usize = 720;
/// Processes in one answer of `top`, `ps` or `tree`.
pub const PROCESSES_MAX: u32 = 5_000;
/// How long `top` measures at most.
pub const PROCESS_WINDOW_MAX: Millis = Millis(10_000);
/// Round trip between two nodes from which the doctor warns.
pub const PEER_ROUND_TRIP_WARNING: Millis = Millis(150);
/// Median time to write and sync a block from which the doctor warns.
pub const DISK_SYNC_WARNING: Millis = Millis(20);
/// How long the doctor waits for a disk before it reports an error.
pub const DOCTOR_DISK_TIMEOUT: Millis = Millis(10_000);
/// How much of its log a node keeps in memory, and a debug bundle takes of each log.
pub const RECENT_LOG_BYTES_MAX: usize = 1 << 20;
/// Events in a debug bundle.
pub const BUNDLE_EVENTS_MAX: u32 = 1_000;
/// Longest interval between backups, and longest time for which they are kept.
pub const BACKUP_DURATION_MAX: Millis = Millis(36_500 * 24 * 3_600_000);
/// Entries in one list of a manifest.
pub const MANIFEST_ENTRIES_MAX: usize = 10_000;

/// A heartbeat that comes this much later than the interval is counted as late.
pub const HEARTBEAT_LATE_AFTER: Millis = Millis(50);
/// Groups by themselves in one node's answer to `cluster.consensus`, chosen likewise.
pub const CONSENSUS_GROUPS_LISTED_MAX: u32 = 64;
/// How long a join token is valid, unless it is created with another time.
pub const JOIN_TOKEN_TTL_DEFAULT: Millis = Millis(24 * 3_600_000);
/// Bytes of rows in one answer of a list; longer lists take several answers.
pub const API_LIST_BYTES_MAX: usize = 8 << 20;
/// Keys in one answer; a longer list comes in several.
pub const KV_LIST_MAX: usize = 10_000;
/// The variables of one run of a job together.
pub const RUN_ENV_BYTES_MAX: usize = 16 << 10;
