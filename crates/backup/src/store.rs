//! Where the files of a store are, and plain access to them.

mod s3;
#[cfg(test)]
mod tests;
mod unfinished;

use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Component, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, ObjectStoreExt, PutPayload};

pub use self::s3::S3Options;
use crate::limits::{STORE_BACKUP_FILE_BYTES_MAX, STORE_CHUNK_BYTES_MAX, STORE_REQUEST_TIMEOUT};
use crate::{Error, Result};

pub(crate) const BACKUPS: &str = "backups";
pub(crate) const CHUNKS: &str = "chunks";
pub(crate) const LOCKS: &str = "locks";

/// Of what a server answers.
const REASON_CHARS_MAX: usize = 400;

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
pub(crate) struct Entry {
    pub path: String,
    pub name: String,
    pub bytes: u64,
    /// By the store's clock, in milliseconds since 1970.
    pub modified_ms: i64,
}

/// The files of a store.
#[derive(Clone)]
pub struct Store {
    objects: Arc<dyn ObjectStore>,
    /// The same bucket, with a checksum on each PUT. Buckets with Object Lock require one.
    with_checksums: Option<Arc<dyn ObjectStore>>,
    checksums_refused: Arc<AtomicBool>,
    /// As it may be shown.
    pub(crate) name: String,
    directory: Option<PathBuf>,
    /// Servers repeat them in their errors.
    hidden: Vec<String>,
}

impl Store {
    /// Asks no server yet. With `create`, a missing directory is made.
    ///
    /// # Errors
    /// Options that do not fit the location; a directory that cannot be used.
    pub async fn at(name: &str, options: &S3Options, create: bool) -> Result<Store> {
        let mut with_checksums = None;
        let (objects, directory): (Arc<dyn ObjectStore>, _) = match Location::parse(name)? {
            Location::S3 { bucket, prefix } => {
                let builder = s3::builder(&bucket, options)?;
                with_checksums = Some(below(&prefix, builder.clone().with_checksum_algorithm(Checksum::SHA256))?);
                (below(&prefix, builder)?, None)
            }
            Location::Directory(_) if *options != S3Options::default() => {
                return invalid("endpoint, region and access keys are only for a store in S3");
            }
            Location::Directory(path) => {
                let (name, opened) = (name.to_owned(), path.clone());
                (Arc::new(crate::codec::blocking(move || directory(&name, &opened, create)).await?), Some(path))
            }
        };
        let hidden = options.secrets().cloned().collect();
        Ok(Store {
            objects,
            with_checksums,
            checksums_refused: Arc::default(),
            name: name.to_owned(),
            directory,
            hidden,
        })
    }

    /// Keeps other users of the host out of a new store, whatever the mode of its directory.
    pub(crate) async fn make_private(&self) -> Result<()> {
        let Some(root) = self.directory.clone() else { return Ok(()) };
        let name = self.name.clone();
        crate::codec::blocking(move || [BACKUPS, CHUNKS, LOCKS].iter().try_for_each(|it| make(&name, &root.join(it))))
            .await
    }

    /// `None` if there is no such file.
    pub(crate) async fn get(&self, path: &str) -> Result<Option<Bytes>> {
        let opened = self.request("read from", async { found(self.objects.get(&Path::from(path)).await) }).await?;
        let Some(file) = opened else { return Ok(None) };
        check_size(path, file.meta.size)?;
        self.request("read from", file.bytes()).await.map(Some)
    }

    /// The first bytes of a file that has at least so many.
    pub(crate) async fn head(&self, path: &str, bytes: u64) -> Result<Option<Bytes>> {
        check_size(path, bytes)?;
        if bytes == 0 {
            return Ok(Some(Bytes::new()));
        }
        self.request("read from", async { found(self.objects.get_range(&Path::from(path), 0..bytes).await) }).await
    }

    /// Whole or not at all, and durable on return.
    pub(crate) async fn put(&self, path: &str, bytes: Vec<u8>) -> Result<()> {
        if check_size(path, bytes.len() as u64).is_err() {
            return invalid(&format!(
                "{path} would be too large to be read again; back up less, as with `--without-volumes`"
            ));
        }
        let path = Path::from(path);
        let payload = PutPayload::from(bytes);
        if let Some(objects) = self.with_checksums.as_ref().filter(|_| !self.checksums_refused.load(Ordering::Relaxed))
        {
            match self.request("write to", objects.put(&path, payload.clone())).await {
                // The request's signature covers the content in either case.
                Err(Error::Failed { reason, .. }) if s3::refuses_checksums(&reason) => {
                    self.checksums_refused.store(true, Ordering::Relaxed);
                }
                outcome => return outcome.map(drop),
            }
        }
        self.request("write to", self.objects.put(&path, payload)).await.map(drop)
    }

    pub(crate) async fn delete(&self, path: &str) -> Result<()> {
        self.request("delete from", async { found(self.objects.delete(&Path::from(path)).await) }).await.map(drop)
    }

    pub(crate) async fn list(&self, folder: &str) -> Result<Vec<Entry>> {
        let entry = |meta: object_store::ObjectMeta| Entry {
            name: meta.location.filename().unwrap_or_default().to_owned(),
            path: meta.location.into(),
            bytes: meta.size,
            modified_ms: meta.last_modified.timestamp_millis(),
        };
        let (mut listed, mut all) = (self.objects.list(Some(&Path::from(folder))).map_ok(entry), Vec::new());
        while let Some(entry) = self.request("list", async { listed.next().await.transpose() }).await? {
            all.push(entry);
        }
        Ok(all)
    }

    /// A network file system can hang for ever.
    async fn request<T>(&self, action: &'static str, work: impl Future<Output = object_store::Result<T>>) -> Result<T> {
        let reason = match tokio::time::timeout(STORE_REQUEST_TIMEOUT, work).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) => {
                let mut cause: &(dyn std::error::Error + 'static) = &error;
                while let Some(source) = cause.source() {
                    cause = source;
                }
                if cause.downcast_ref().is_some_and(is_full) {
                    return Err(Error::Full(self.name.clone()));
                }
                self.hidden.iter().fold(brief(&cause.to_string()), |text, secret| text.replace(secret, "..."))
            }
            Err(_) => "it does not answer".to_owned(),
        };
        let reason = reason.chars().take(REASON_CHARS_MAX).collect::<String>() + s3::remedy(&reason);
        Err(Error::Failed { action, store: self.name.clone(), reason })
    }
}

fn found<T>(answer: object_store::Result<T>) -> object_store::Result<Option<T>> {
    match answer {
        Err(object_store::Error::NotFound { .. }) => Ok(None),
        answer => answer.map(Some),
    }
}

/// Of an error document of S3, only code and message.
fn brief(text: &str) -> String {
    let element = |name: &str| Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let text = element("Code").map_or(text.to_owned(), |code| format!("{code}: {}", element("Message").unwrap_or("")));
    text.replace(char::is_control, " ")
}

fn is_full(error: &std::io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

fn make(name: &str, path: &std::path::Path) -> Result<()> {
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(|error| match is_full(&error) {
        true => Error::Full(name.to_owned()),
        false => Error::Failed {
            action: "create",
            store: name.to_owned(),
            reason: format!("{error}; the node's process must be allowed to write there"),
        },
    })
}

fn directory(name: &str, path: &std::path::Path, create: bool) -> Result<LocalFileSystem> {
    if create {
        make(name, path)?;
    }
    let failed = |reason: String| Error::Failed { action: "open", store: name.to_owned(), reason };
    match std::fs::read_dir(path) {
        Ok(_) => {
            Ok(LocalFileSystem::new_with_prefix(path).map_err(|error| failed(error.to_string()))?.with_fsync(true))
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Err(Error::NoStore(name.to_owned())),
        Err(error) => Err(failed(error.to_string())),
    }
}

fn below(prefix: &str, bucket: AmazonS3Builder) -> Result<Arc<dyn ObjectStore>> {
    let bucket = bucket.build().map_err(|error| Error::Invalid(format!("cannot use S3: {error}")))?;
    Ok(Arc::new(PrefixStore::new(bucket, Path::parse(prefix).unwrap_or_default())))
}

/// Files are read into memory, so a wrong one must not be read whatever its size.
fn check_size(path: &str, bytes: u64) -> Result<()> {
    let bytes_max = if path.starts_with(BACKUPS) { STORE_BACKUP_FILE_BYTES_MAX } else { STORE_CHUNK_BYTES_MAX };
    if bytes > bytes_max {
        return Err(Error::Damaged { file: path.to_owned(), problem: "is larger than any that muster writes" });
    }
    Ok(())
}
