//! The limits that this crate enforces. Those that several crates share are in [`base::limits`].

/// Size of a manifest with its aliases expanded.
pub const MANIFEST_EXPANDED_BYTES_MAX: usize = 16 << 20;
/// Levels of nesting in a manifest.
pub const MANIFEST_DEPTH_MAX: usize = 16;

/// Size of a manifest, or another text file that the command line reads.
pub const TEXT_FILE_BYTES_MAX: u64 = 2 << 20;
