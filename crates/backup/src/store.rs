//! Where the files of a store are, and plain access to them.

mod objects;
mod s3;
#[cfg(test)]
mod tests;
mod unfinished;

use std::path::{Component, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use object_store::path::Path;

pub use self::s3::S3Options;
use crate::limits::{STORE_BACKUP_FILE_BYTES_MAX, STORE_CHUNK_BYTES_MAX};
use crate::{Error, Result};

pub(crate) const BACKUPS: &str = "backups";
pub(crate) const CHUNKS: &str = "chunks";
pub(crate) const CONDEMNED: &str = "condemned";
pub(crate) const LOCKS: &str = "locks";

/// Where a store is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    Directory(PathBuf),
    S3 { bucket: String, prefix: String },
}

fn invalid<T>(message: &str) -> Result<T> {
    Err(Error::Invalid(message.to_owned()))
}

fn is_word(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
}

impl Location {
    /// Reads an absolute path, or `s3://BUCKET[/PREFIX]`.
    ///
    /// # Errors
    /// If it is neither. The text is not quoted, because people put keys into URLs.
    pub fn parse(text: &str) -> Result<Location> {
        if let Some(rest) = text.strip_prefix("s3://") {
            let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
            return match Path::parse(prefix) {
                Ok(prefix) if is_word(bucket) => Ok(Location::S3 { bucket: bucket.into(), prefix: prefix.into() }),
                _ => invalid("a store in S3 is written s3://BUCKET/PREFIX"),
            };
        }
        let path = PathBuf::from(text);
        if !path.is_absolute() || path.components().any(|part| part == Component::ParentDir) {
            return invalid(
                "a store is an absolute path on a node, such as /var/backups/muster, or s3://BUCKET/PREFIX",
            );
        }
        Ok(Location::Directory(path))
    }
}

/// A file in a store.
pub struct Entry {
    pub path: String,
    pub name: String,
    pub bytes: u64,
    /// By the store's clock, in milliseconds since 1970.
    pub modified_ms: i64,
}

/// The place that keeps a store's files: a directory, a bucket, or the simulator's memory.
pub trait Backend: Send + Sync {
    /// `None` if there is no such file.
    fn get<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<Option<Bytes>>>;
    /// A part of a file. It is shorter, or an error, if the file ends before.
    fn get_range<'a>(&'a self, path: &'a str, range: std::ops::Range<u64>) -> BoxFuture<'a, Result<Option<Bytes>>>;
    /// Writes a file whole or not at all. It is durable on return.
    fn put<'a>(&'a self, path: &'a str, bytes: Vec<u8>) -> BoxFuture<'a, Result<()>>;
    fn delete<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<()>>;
    /// The files of a folder in any order, without having them all in memory.
    fn scan<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<Entry>>;
    fn list<'a>(&'a self, folder: &'a str) -> BoxFuture<'a, Result<Vec<Entry>>> {
        Box::pin(self.scan(folder).try_collect())
    }
    /// Keeps other users of the host out of a new store, whatever the mode of its directory.
    fn make_private(&self, folders: &'static [&'static str]) -> BoxFuture<'_, Result<()>>;
    /// Removes half-written files that were last changed before this time of the store's clock.
    fn remove_unfinished(&self, before_ms: i64) -> BoxFuture<'_, ()>;
    /// Removes a folder's half-written files that no request can still be writing, and the folder if `is_unused`.
    fn tidy<'a>(&'a self, folder: &'a str, is_unused: bool) -> BoxFuture<'a, ()>;
    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()>;
}

/// The files of a store, with limits on their sizes.
#[derive(Clone)]
pub struct Store {
    backend: Arc<dyn Backend>,
    /// The name that errors show.
    pub(crate) name: String,
}

impl Store {
    /// A store in a directory or in S3. It asks no server yet. With `create`, a missing directory is made.
    ///
    /// # Errors
    /// Options that do not fit the location; a directory that cannot be used.
    pub async fn at(name: &str, options: &S3Options, create: bool) -> Result<Store> {
        Ok(Store::new(name, Arc::new(objects::Objects::at(name, options, create).await?)))
    }

    #[must_use]
    pub fn new(name: &str, backend: Arc<dyn Backend>) -> Store {
        Store { backend, name: name.to_owned() }
    }

    /// Plain access, for files that are no backups.
    #[must_use]
    pub fn backend(&self) -> &dyn Backend {
        &*self.backend
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Option<Bytes>> {
        self.backend.get(path).await
    }

    pub(crate) async fn head(&self, path: &str, bytes: u64) -> Result<Option<Bytes>> {
        check_size(path, bytes)?;
        if bytes == 0 {
            return Ok(Some(Bytes::new()));
        }
        self.backend.get_range(path, 0..bytes).await
    }

    pub(crate) async fn put(&self, path: &str, bytes: Vec<u8>) -> Result<()> {
        if check_size(path, bytes.len() as u64).is_err() {
            return invalid(&format!(
                "{path} would be too large to be read again; back up less, as with `--without-volumes`"
            ));
        }
        self.backend.put(path, bytes).await
    }

    /// Writes an empty file if the store takes one. A store that does not must still be able to free space.
    pub(crate) async fn mark(&self, path: &str) -> Result<()> {
        match self.put(path, Vec::new()).await {
            Err(Error::Full(_)) => Ok(()),
            outcome => outcome,
        }
    }

    pub(crate) async fn delete(&self, path: &str) -> Result<()> {
        self.backend.delete(path).await
    }

    pub(crate) async fn list(&self, folder: &str) -> Result<Vec<Entry>> {
        self.backend.list(folder).await
    }

    pub(crate) async fn make_private(&self) -> Result<()> {
        self.backend.make_private(&[BACKUPS, CHUNKS, CONDEMNED, LOCKS]).await
    }

    pub(crate) async fn remove_unfinished(&self, before_ms: i64) {
        self.backend.remove_unfinished(before_ms).await;
    }

    pub(crate) async fn sleep(&self, duration: Duration) {
        self.backend.sleep(duration).await;
    }
}

/// Files are read into memory, so a wrong one must not be read whatever its size.
fn check_size(path: &str, bytes: u64) -> Result<()> {
    let bytes_max = if path.starts_with(BACKUPS) { STORE_BACKUP_FILE_BYTES_MAX } else { STORE_CHUNK_BYTES_MAX };
    if bytes > bytes_max {
        return Err(Error::Damaged { file: path.to_owned(), problem: "is larger than any that muster writes" });
    }
    Ok(())
}
