//! What an import may use.

use std::time::Duration;

/// An upload, all layers of an image with what they unpack to, or the finished file.
pub const IMAGE_BYTES_MAX: u64 = 64 << 30;
/// Compressed data may grow by this factor, and by [`EXPANSION_FREE_BYTES`] beyond. Real layers grow by 2 to 5.
pub const EXPANSION_MAX: u64 = 100;
/// Allows for a few files of zeros in a small image.
pub const EXPANSION_FREE_BYTES: u64 = 1 << 30;
/// Memory for the names and attributes of all layers: about a million files.
pub const TREE_BYTES_MAX: usize = 256 << 20;
/// Layers of an image.
pub const LAYERS_MAX: usize = 256;
/// An index, a manifest or a configuration.
pub const DOCUMENT_BYTES_MAX: u64 = 4 << 20;
/// Entrypoint, command, environment and so on, which each VM's record repeats.
pub const CONFIG_BYTES_MAX: usize = 32 << 10;
/// The size of a system's disk as its guest sees it.
pub const DISK_BYTES_MAX: u64 = 1 << 40;
/// Left free for the node's log and its VMs, but no more than a quarter of the file system.
pub const RESERVE_BYTES: u64 = 1 << 30;
/// How long a failing request to a registry is repeated, and the longest `Retry-After` that is waited for.
pub const REGISTRY_RETRY_MAX: Duration = Duration::from_secs(60);
/// How long a registry is tried that has not answered at all.
pub const REGISTRY_CONTACT_MAX: Duration = Duration::from_secs(5);
/// The files of a mounted folder or a build's context together.
pub const FOLDER_BYTES_MAX: u64 = 4 << 30;
/// Files, links and folders in one of those.
pub const FOLDER_FILES_MAX: usize = 200_000;
