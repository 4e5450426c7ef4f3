//! The allocator of muster, its simulator and its benchmarks: mimalloc, which `build.rs` compiles with smaller pages.

pub use mimalloc::MiMalloc;

/// Has the allocator return its free pages to the kernel once a second, instead of every four.
pub fn purge_every_second() {
    mimalloc::option_set(mimalloc::sys::mi_option_arena_purge_mult, 1);
}

/// Returns the free pages of all threads to the kernel now. The calling thread must have allocated something before.
pub fn purge_free_pages() {
    mimalloc::collect(true);
}

/// Whether the linker has taken the copy of `build.rs`.
#[must_use]
pub fn has_small_pages() -> bool {
    // With the default pages, this buffer would be rounded up to a size class of 40 KiB.
    mimalloc::good_size(33 << 10) == 36 << 10
}
