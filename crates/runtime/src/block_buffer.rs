//! Memory for direct I/O, which must be aligned to blocks.
//!
//! Large buffers are huge pages, and are reused. A disk takes such a page as one piece instead of 512, which doubles the speed
//! of writing to a virtual disk.

use std::ops::{Deref, DerefMut, Range};

use parking_lot::Mutex;

const BLOCK_BYTES: usize = 4_096;
const HUGE_PAGE_BYTES: usize = 2 << 20;
/// Smaller buffers are ordinary memory, so that a node with little load needs no huge page.
const POOLED_BYTES_MIN: usize = 16 << 10;
/// The same for buffers that are kept for long, of which there can be many.
const KEPT_POOLED_BYTES_MIN: usize = 512 << 10;
/// While a process uses this many huge pages, further buffers are ordinary memory too.
const HUGE_PAGES_MAX: usize = 16;

struct Pool {
    free: Vec<Vec<u8>>,
    made: usize,
}

static POOL: Mutex<Pool> = Mutex::new(Pool { free: Vec::new(), made: 0 });

/// Bytes that begin at a block. At first they hold whatever an earlier use has left.
pub struct BlockBuffer {
    memory: Vec<u8>,
    range: Range<usize>,
    pooled: bool,
}

fn aligned(memory: &[u8], alignment: usize, len: usize) -> Range<usize> {
    let start = memory.as_ptr().addr().wrapping_neg() % alignment;
    start..start + len
}

fn huge_page() -> Option<Vec<u8>> {
    let mut pool = POOL.lock();
    if !pool.free.is_empty() || pool.made == HUGE_PAGES_MAX {
        return pool.free.pop();
    }
    pool.made += 1;
    drop(pool);
    let mut memory = vec![0; 2 * HUGE_PAGE_BYTES];
    let page = aligned(&memory, HUGE_PAGE_BYTES, HUGE_PAGE_BYTES);
    crate::sys::use_huge_pages(&mut memory, page);
    Some(memory)
}

impl BlockBuffer {
    /// The size up to which buffers are reused.
    pub const POOLED_BYTES_MAX: usize = HUGE_PAGE_BYTES;

    #[must_use]
    pub fn new(len: usize) -> BlockBuffer {
        if (POOLED_BYTES_MIN..=HUGE_PAGE_BYTES).contains(&len)
            && let Some(memory) = huge_page()
        {
            return BlockBuffer { range: aligned(&memory, HUGE_PAGE_BYTES, len), memory, pooled: true };
        }
        BlockBuffer::ordinary(len)
    }

    /// A buffer that outlives its disk operation, as that of a read does.
    #[must_use]
    pub fn to_keep(len: usize) -> BlockBuffer {
        if len < KEPT_POOLED_BYTES_MIN { BlockBuffer::ordinary(len) } else { BlockBuffer::new(len) }
    }

    fn ordinary(len: usize) -> BlockBuffer {
        let memory = vec![0; len + BLOCK_BYTES];
        BlockBuffer { range: aligned(&memory, BLOCK_BYTES, len), memory, pooled: false }
    }
}

impl Drop for BlockBuffer {
    fn drop(&mut self) {
        if self.pooled {
            POOL.lock().free.push(std::mem::take(&mut self.memory));
        }
    }
}

impl Deref for BlockBuffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.memory[self.range.clone()]
    }
}

impl DerefMut for BlockBuffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.memory[self.range.clone()]
    }
}

impl AsRef<[u8]> for BlockBuffer {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffers_are_aligned_and_apart_also_when_the_pool_is_used_up() {
        let sizes = [BLOCK_BYTES, HUGE_PAGE_BYTES + 1].into_iter().chain([POOLED_BYTES_MIN; HUGE_PAGES_MAX + 1]);
        let mut buffers: Vec<_> = sizes.clone().map(BlockBuffer::new).collect();
        buffers.iter_mut().zip(0..).for_each(|(buffer, byte)| buffer.fill(byte));
        for ((buffer, len), byte) in buffers.iter().zip(sizes).zip(0..) {
            assert!(buffer.as_ptr().addr().is_multiple_of(BLOCK_BYTES) && **buffer == *vec![byte; len]);
        }
        assert_eq!(POOL.lock().made, HUGE_PAGES_MAX);
    }
}
