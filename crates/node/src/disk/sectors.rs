//! Recognizes disks whose sectors are larger than the blocks of the WAL.
//!
//! Each write of the WAL begins on its own block of 4 KiB. A larger sector is written again together with the confirmed writes in
//! it, so they are safe only if a power failure cannot tear a sector.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use journal::BLOCK_BYTES;
use rustix::fs::{major, minor};

pub(crate) fn large_sector_warning(dir: &Path) -> Option<String> {
    let device = dir.metadata().ok()?.dev();
    let size_in = |queue| {
        let path = format!("/sys/dev/block/{}:{}/{queue}/physical_block_size", major(device), minor(device));
        std::fs::read_to_string(path).ok()?.trim().parse::<u64>().ok()
    };
    // A partition has the queue of its disk.
    let bytes = size_in("queue").or_else(|| size_in("../queue")).filter(|bytes| *bytes > BLOCK_BYTES)?;
    Some(format!(
        "the disk of {} has sectors of {} KiB, so a power failure that tears one can damage confirmed writes",
        dir.display(),
        bytes >> 10
    ))
}
