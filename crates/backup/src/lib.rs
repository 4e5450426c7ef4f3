//! Backups in a directory or in S3: chunks named by their content, and one file for each backup that lists its chunks.
//! docs/contribute/design/background-work.md has the format.
//!
//! Invariants: a backup exists once its file does, which is written last. Nothing is returned that does not match its
//! hash. A chunk is removed only if every backup could be read and none needs it. No error shows a credential. This
//! crate does not know what the chunks hold.

mod check;
mod codec;
mod condemned;
mod error;
mod file;
mod latest;
pub mod limits;
mod lock;
mod repository;
mod retention;
mod store;
#[cfg(test)]
mod tests;
mod tier;
mod writer;

pub use check::Damage;
pub use codec::ChunkId;
pub use error::{Error, Result};
pub use file::{Backup, Listed, Summary};
pub use repository::Repository;
pub use retention::Retention;
pub use store::{Backend, Entry, Location, S3Options, Store};
pub use tier::{TIERS_FOLDER, TierFiles};
pub use writer::Writer;
