//! The units of a volume, and the limits that this crate enforces.

use base::Millis;

/// The unit of writes and checksums.
pub const BLOCK_BYTES: u64 = 4 << 10;
/// The unit of copies between replicas, and the most that one command writes or one request reads.
pub const EXTENT_BLOCKS: u64 = 256;
/// No volume is larger.
pub const BLOCKS_MAX: u64 = 1 << 32;
/// The rows of an extent table. Beyond 128 GiB, several extents share a row.
pub const TABLE_ROWS_MAX: u64 = 1 << 17;
/// The extents in one list of changes.
pub const LISTED_EXTENTS_MAX: usize = 1_024;
/// A leader takes no writes while so many applied bytes wait for its image. A follower holds twice as many.
pub const BACKLOG_BYTES_MAX: u64 = 4 << 20;
/// Fewer bytes wait for the next tick, so that a small write wakes no thread.
pub const WRITE_BATCH_BYTES: u64 = 512 << 10;
/// The reads of one image that are under way.
pub const READS_MAX: usize = 128;
/// The extents that a replica asks for at once.
pub const PULLS_MAX: usize = 4;
/// The damaged extents that a replica remembers. The scrubber finds the others again.
pub const REPAIRS_MAX: usize = 1_024;
/// While a replica catches up, a guest may write so much, and half as much as is copied. The copy therefore ends.
pub const CATCH_UP_BYTES_PER_MS: u64 = 4 << 10;
/// An image that has not answered for so long counts as stuck.
pub const STUCK_AFTER: Millis = Millis(3_000);
/// A pull without an answer is repeated after this time.
pub const PULL_RETRY: Millis = Millis(1_000);
/// An operation that found the disk full is repeated after this time.
pub const FULL_RETRY: Millis = Millis(200);
/// The longest time for which one request holds writes back.
pub const HOLD_MAX: Millis = Millis(5_000);
/// Replicas take no new space on a disk with less than this free, which is left to topics and keys.
pub const RESERVE_BYTES: u64 = 512 << 20;
/// A writer that begins on a full disk may put so much into the reserve, so that a guest can start and delete files.
pub const LOAN_BYTES: u64 = 32 << 20;
/// This part of the reserve is never lent.
pub const RESERVE_BYTES_MIN: u64 = RESERVE_BYTES / 2;
/// The scrubber visits every extent within this time.
pub const SCRUB_PERIOD: Millis = Millis(7 * 86_400_000);
