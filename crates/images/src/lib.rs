//! What VMs boot: importing and storing images.
//!
//! ```text
//!   registry ─────────────┐
//!   OCI layout ───────────┼─► layers ─► tree ─► ext4 ──┐
//!   docker save ──────────┤                            ├─► store
//!   directory, tar file ──┘      qcow2, raw ─► qcow2 ──┘
//! ```
//!
//! Invariants: nothing is unpacked on the host. Paths, links and owners of an archive exist only in a tree in memory, so
//! they cannot touch the host's files and need no privileges. An import leaves a reserve of disk space, and nothing behind
//! if it fails. Everything here blocks: call it on a thread that may.

mod archive;
mod compression;
mod directory;
mod disk;
mod dockerignore;
mod error;
mod ext4;
mod folder;
mod import;
mod job;
mod layer;
pub mod limits;
mod oci;
mod registry;
mod scratch;
mod store;
mod tarball;
#[cfg(test)]
mod tests;
mod tree;

pub use directory::{fingerprint, pack};
pub use dockerignore::Dockerignore;
pub use error::Error;
pub use folder::{Folder, Packing, normalized};
pub use import::{Built, import};
pub use job::{Job, Status};
pub use registry::{IDENTITY_TOKEN_USER, Remote, repository_of};
pub use scratch::{Scratch, is_zero};
pub use store::Store;
