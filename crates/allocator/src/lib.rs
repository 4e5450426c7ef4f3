//! The allocator of muster, its simulator and its benchmarks: mimalloc, which `build.rs` compiles with smaller pages.
#![allow(unsafe_code)]

pub use mimalloc::MiMalloc;

// SAFETY: these are the signatures in `mimalloc.h`. The functions take any values.
unsafe extern "C" {
    safe fn mi_collect(force: bool);
    safe fn mi_good_size(bytes: usize) -> usize;
}

/// Returns the free pages of all threads to the kernel now. The calling thread must have allocated something before.
pub fn purge_free_pages() {
    mi_collect(true);
}

/// Whether the linker has taken the copy of `build.rs`.
#[must_use]
pub fn has_small_pages() -> bool {
    // With the default pages, this buffer would be rounded up to a size class of 40 KiB.
    mi_good_size(33 << 10) == 36 << 10
}
