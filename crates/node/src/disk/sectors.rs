//! Recognizes disks whose sectors are larger than the blocks of the WAL.
//!
//! A power failure can tear a whole sector, so the journal gives each write sectors of its own. A risk remains: the file system
//! may not align files to sectors, and recovery and trimming write single blocks.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use journal::BLOCK_BYTES;
use rustix::fs::{major, minor};

/// Padding each write to more than this would cost too much.
const SECTOR_BYTES_MAX: u64 = 64 << 10;

/// The size to which the journal pads its writes.
pub(crate) fn sector_bytes(dir: &Path) -> u64 {
    large_sectors(dir).filter(|bytes| bytes.is_power_of_two() && *bytes <= SECTOR_BYTES_MAX).unwrap_or(BLOCK_BYTES)
}

fn large_sectors(dir: &Path) -> Option<u64> {
    let device = dir.metadata().ok()?.dev();
    let size_in = |queue| {
        let path = format!("/sys/dev/block/{}:{}/{queue}/physical_block_size", major(device), minor(device));
        std::fs::read_to_string(path).ok()?.trim().parse::<u64>().ok()
    };
    // A partition has the queue of its disk.
    size_in("queue").or_else(|| size_in("../queue")).filter(|bytes| *bytes > BLOCK_BYTES)
}

pub(crate) fn large_sector_warning(dir: &Path) -> Option<String> {
    let bytes = large_sectors(dir)?;
    Some(format!(
        "the disk of {} has sectors of {} KiB, so a power failure that tears one can damage confirmed writes",
        dir.display(),
        bytes >> 10
    ))
}
