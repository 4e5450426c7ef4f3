//! Returns the allocator's free pages to the kernel sooner while a node is large.
//!
//! The allocator *purges* once a second, and then returns all free pages, including those that the next batches will need. Each
//! purge therefore costs thousands of page faults. But between two purges, a node under full load gathers 30 to 40 MiB of free pages.
//! So only a node that is near its memory budget purges more often (docs/contribute/design/memory.md).

use std::time::Duration;

/// With the program's own pages and the growth within an interval, a node with this much anonymous memory is within 256 MiB.
const LARGE_BYTES: u64 = 128 << 20;
const INTERVAL: Duration = Duration::from_millis(100);

/// Starts a thread that runs as long as the process.
pub(crate) fn start() -> std::io::Result<()> {
    let watch = || {
        loop {
            std::thread::sleep(INTERVAL);
            if node::anonymous_bytes().is_some_and(|bytes| bytes > LARGE_BYTES) {
                allocator::purge_free_pages();
            }
        }
    };
    std::thread::Builder::new().name("purge".to_owned()).spawn(watch).map(drop)
}

#[cfg(test)]
mod tests {
    #[test]
    fn this_program_has_the_allocator_with_small_pages() {
        assert!(allocator::has_small_pages());
    }

    #[test]
    fn a_purge_returns_freed_buffers_to_the_kernel() {
        let buffers = std::hint::black_box(vec![vec![1_u8; 128 << 10]; 2_048]);
        let before = node::anonymous_bytes().unwrap();
        drop(buffers);
        allocator::purge_free_pages();
        let after = node::anonymous_bytes().unwrap();
        assert!(after + (128 << 20) < before, "{before} bytes before, {after} after");
    }
}
