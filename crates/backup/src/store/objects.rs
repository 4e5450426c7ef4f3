//! The files of a store in a directory or in S3, through the crate `object_store`.

use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryFutureExt, TryStreamExt};
use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, ObjectStoreExt, PutPayload};

use super::{Backend, Entry, Location, S3Options, check_size, invalid, s3, unfinished};
use crate::codec::blocking;
use crate::limits::STORE_REQUEST_TIMEOUT;
use crate::{Error, Result};

/// The longest part of a server's answer that an error repeats.
const REASON_CHARS_MAX: usize = 400;

pub(super) struct Objects {
    objects: Arc<dyn ObjectStore>,
    /// The same bucket, with a checksum on each PUT. Buckets with Object Lock require one.
    with_checksums: Option<Arc<dyn ObjectStore>>,
    checksums_refused: AtomicBool,
    name: String,
    directory: Option<PathBuf>,
    /// The credentials, which servers repeat in their errors.
    hidden: Vec<String>,
}

impl Objects {
    pub async fn at(name: &str, options: &S3Options, create: bool) -> Result<Objects> {
        let mut with_checksums = None;
        let mut directory = None;
        let objects: Arc<dyn ObjectStore> = match Location::parse(name)? {
            Location::S3 { bucket, prefix } => {
                let builder = s3::builder(&bucket, options)?;
                with_checksums = Some(below(&prefix, builder.clone().with_checksum_algorithm(Checksum::SHA256))?);
                below(&prefix, builder)?
            }
            Location::Directory(_) if *options != S3Options::default() => {
                return invalid("endpoint, region and access keys are only for a store in S3");
            }
            Location::Directory(path) => {
                directory = Some(path.clone());
                let name = name.to_owned();
                Arc::new(blocking(move || open_directory(&name, &path, create)).await?)
            }
        };
        Ok(Objects {
            objects,
            with_checksums,
            checksums_refused: AtomicBool::new(false),
            name: name.to_owned(),
            directory,
            hidden: options.secrets().cloned().collect(),
        })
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

impl Backend for Objects {
    fn get<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<Option<Bytes>>> {
        Box::pin(async move {
            let opened = self.request("read from", self.objects.get(&Path::from(path)).map(found)).await?;
            let Some(file) = opened else { return Ok(None) };
            check_size(path, file.meta.size)?;
            self.request("read from", file.bytes()).await.map(Some)
        })
    }

    fn get_range<'a>(&'a self, path: &'a str, range: std::ops::Range<u64>) -> BoxFuture<'a, Result<Option<Bytes>>> {
        self.request("read from", async move { found(self.objects.get_range(&Path::from(path), range).await) }).boxed()
    }

    fn put<'a>(&'a self, path: &'a str, bytes: Vec<u8>) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let path = Path::from(path);
            let payload = PutPayload::from(bytes);
            let plain = || self.request("write to", self.objects.put(&path, payload.clone())).map_ok(drop);
            let Some(objects) =
                self.with_checksums.as_ref().filter(|_| !self.checksums_refused.load(Ordering::Relaxed))
            else {
                return plain().await;
            };
            let mut is_refused = false;
            let put = objects.put(&path, payload.clone());
            let put = put.inspect_err(|error| is_refused = s3::is_refusal(&error.to_string()));
            let outcome = self.request("write to", put).await;
            // Services that do not know the header refuse it in many ways. The signature covers the content in either case.
            if !is_refused {
                return outcome.map(drop);
            }
            plain().await?;
            self.checksums_refused.store(true, Ordering::Relaxed);
            Ok(())
        })
    }

    fn delete<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<()>> {
        self.request("delete from", async move { found(self.objects.delete(&Path::from(path)).await).map(drop) })
            .boxed()
    }

    fn scan<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<Entry>> {
        let entry = |meta: object_store::ObjectMeta| Entry {
            name: meta.location.filename().unwrap_or_default().to_owned(),
            path: meta.location.into(),
            bytes: meta.size,
            modified_ms: meta.last_modified.timestamp_millis(),
        };
        let listed = self.objects.list(Some(&Path::from(folder))).map_ok(entry).boxed();
        futures::stream::try_unfold(listed, move |mut listed| async move {
            let entry = self.request("list", listed.next().map(Option::transpose)).await?;
            Ok(entry.map(|entry| (entry, listed)))
        })
        .boxed()
    }

    fn make_private(&self, folders: &'static [&'static str]) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let Some(root) = self.directory.clone() else { return Ok(()) };
            let name = self.name.clone();
            blocking(move || folders.iter().try_for_each(|it| make(&name, &root.join(it)))).await
        })
    }

    fn remove_unfinished(&self, before_ms: i64) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(root) = self.directory.clone() {
                unfinished::remove(root, before_ms).await;
            }
        })
    }

    fn tidy<'a>(&'a self, folder: &'a str, is_unused: bool) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if let Some(root) = &self.directory {
                unfinished::tidy(root.join(folder), is_unused).await;
            }
        })
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()> {
        tokio::time::sleep(duration).boxed()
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
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(|error| {
        if is_full(&error) {
            return Error::Full(name.to_owned());
        }
        let reason = format!("{error}; the node's process must be allowed to write there");
        Error::Failed { action: "create", store: name.to_owned(), reason }
    })
}

fn open_directory(name: &str, path: &std::path::Path, create: bool) -> Result<LocalFileSystem> {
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
