//! The limits that this crate enforces. Those that several crates share are in [`base::limits`].

use base::Millis;

/// Recycled segments that a long log keeps; a short one keeps what it will grow by.
/// The archiver frees two at a time while one is waiting.
pub const WAL_SPARE_SEGMENTS_MAX: usize = 3;
/// Of the segments that retention frees, the log keeps as many as it has filled in this time. Retention comes more often.
pub const WAL_DEMAND_WINDOW: Millis = Millis(15_000);
/// While frames have so many bytes on average, new segments are not filled with zeros. Each frame then also writes about
/// 8 KiB of the file system's own.
pub const WAL_UNZEROED_FRAME_BYTES_MIN: u64 = 16 << 10;
/// Bytes that recovery reads at once.
pub const WAL_RECOVERY_READ_BYTES: usize = 1 << 20;
/// Records of other groups that one read of the log skips over rather than being split in two.
pub const WAL_READ_GAP_BYTES: u64 = 16 << 10;
/// Pieces of a segment that lie further apart are still read in one operation while they average less than this.
pub const WAL_SCATTERED_PIECE_BYTES: usize = 64 << 10;
/// The pieces of one read of the log, or one for each block that it may return. A group that wrote little lies scattered among
/// the others, and its readers take what they get.
pub const WAL_READ_PIECES_MAX: usize = 64;
/// The logs that the journal names for the archiver at once.
pub const LARGE_LOGS_MAX: usize = 256;
/// A busy log with many groups may grow to so many segments, so that each group leaves it in larger pieces.
pub const WAL_BUSY_SEGMENTS_MAX: u64 = 14;
/// A log is crowded with more than one entry for so many bytes of one segment. That is a million entries, which take 40 MiB of memory.
pub const WAL_SEGMENT_BYTES_PER_ENTRY: u64 = 64;
/// A log is busy for this long after it has begun a segment.
pub const WAL_BUSY_FOR: Millis = Millis(2_000);
/// Checkpoint files that are written at once. All but the oldest must be small.
pub const CHECKPOINT_FILES_MAX: usize = 16;
pub const SMALL_CHECKPOINT_BYTES: usize = 64 << 10;
/// Between tries of an operation for which the disk was full.
pub const DISK_FULL_RETRY: Millis = Millis(200);
/// Bytes of a checkpoint file written at once, so that the log's small writes come in between.
pub const CHECKPOINT_WRITE_BYTES: usize = 4 << 20;
