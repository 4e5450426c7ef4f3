//! Files that are written directly and durably, in whole blocks.

use std::fs::File;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use rustix::fs::{FallocateFlags, fallocate};

pub const BLOCK_BYTES: usize = 4_096;
/// A file grows by this much at a time.
pub const SEGMENT_BYTES: u64 = 64 << 20;
const HUGE_PAGE_BYTES: usize = 2 << 20;
const FILL_BYTES: usize = 1 << 20;

/// A reusable buffer for direct I/O. It lies in huge pages, as those of muster do.
#[derive(Default)]
pub struct Blocks(Vec<u8>);

impl Blocks {
    /// Returns aligned, whole blocks that hold `bytes`. Their contents stay unless the buffer has to grow.
    pub fn first(&mut self, bytes: usize) -> &mut [u8] {
        let bytes = bytes.next_multiple_of(BLOCK_BYTES);
        let pages = bytes.next_multiple_of(HUGE_PAGE_BYTES);
        let grows = self.0.len() < pages + HUGE_PAGE_BYTES;
        if grows {
            self.0 = vec![0; pages + HUGE_PAGE_BYTES];
        }
        let start = self.0.as_ptr().align_offset(HUGE_PAGE_BYTES);
        if grows {
            use_huge_pages(&mut self.0[start..start + pages]);
        }
        &mut self.0[start..start + bytes]
    }
}

#[expect(unsafe_code, reason = "no library here offers this advice safely")]
fn use_huge_pages(memory: &mut [u8]) {
    for advice in [libc::MADV_HUGEPAGE, libc::MADV_DONTNEED] {
        // SAFETY: the range is borrowed exclusively and consists of whole pages. At most, its bytes become zeros.
        unsafe { libc::madvise(memory.as_mut_ptr().cast(), memory.len(), advice) };
    }
}

/// A file that grows into allocated space up to its limit, and then starts again at its beginning.
pub struct Space {
    pub file: Arc<File>,
    position: u64,
    allocated: u64,
    limit: u64,
}

impl Space {
    pub fn fresh(path: &Path, limit: u64) -> anyhow::Result<Space> {
        // The `OFlags::DSYNC` of rustix is `O_SYNC`, which also syncs timestamps.
        let flags = libc::O_DIRECT | libc::O_DSYNC;
        let file = File::options()
            .create_new(true)
            .read(true)
            .write(true)
            .custom_flags(flags)
            .open(path)
            .with_context(|| format!("cannot create {} for direct I/O", path.display()))?;
        Ok(Space { file: Arc::new(file), position: 0, allocated: 0, limit })
    }

    /// Writes the whole file once, so that later writes need not change its extents.
    pub fn written(path: &Path, limit: u64) -> anyhow::Result<Space> {
        let (mut space, mut blocks) = (Space::fresh(path, limit)?, Blocks::default());
        for _ in 0..limit / FILL_BYTES as u64 {
            space.append(blocks.first(FILL_BYTES))?;
        }
        Ok(space)
    }

    /// Returns the position of the blocks, which are durable by then.
    pub fn append(&mut self, blocks: &[u8]) -> anyhow::Result<u64> {
        let bytes = blocks.len() as u64;
        let start = if self.position + bytes > self.limit { 0 } else { self.position };
        self.position = start + bytes;
        if self.position > self.allocated {
            fallocate(&self.file, FallocateFlags::empty(), self.allocated, SEGMENT_BYTES)?;
            self.allocated += SEGMENT_BYTES;
        }
        self.file.write_all_at(blocks, start)?;
        Ok(start)
    }
}
