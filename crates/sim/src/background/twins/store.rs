//! A bucket. Its requests fail before or after they take effect, it fills up, and its chunks rot.

use std::collections::BTreeMap;
use std::future::ready;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use backup::{Backend, Entry, Error, Result, S3Options, Store};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, TryFutureExt};
use stream::tier::ObjectName;

use crate::background::outside::Shared;

pub const ID_FILE: &str = "muster-tiers.json";
const NAME: &str = "the simulated store";

#[derive(Default)]
pub struct StoreFiles {
    files: BTreeMap<String, StoredFile>,
    /// A chunk has been altered or lost, so a restore may fail as damaged.
    pub has_rotted: bool,
    /// A new cluster restores from it, and could not make another backup in place of a damaged one.
    pub is_safe_from_rot: bool,
    pub is_down: bool,
    /// These uploads have failed for their senders, and are still on their way.
    late: Vec<(String, Vec<u8>)>,
    /// The same for deletions of chunks.
    late_deletions: Vec<String>,
    /// The store was too full for an announcement, so that nothing guards against those.
    has_refused_announcement: bool,
    /// Somebody has read a part of these objects of tiers.
    seen: Vec<ObjectName>,
}

impl StoreFiles {
    pub fn insert(&mut self, path: String, data: Vec<u8>) {
        self.files.insert(path, StoredFile { data: data.into(), modified_ms: 0 });
    }

    /// Returns what the file held.
    pub fn remove(&mut self, path: &str) -> Option<Vec<u8>> {
        self.files.remove(path).map(|file| file.data.to_vec())
    }

    /// Overwrites the first bytes of a file.
    pub fn alter(&mut self, path: &str, bytes: usize) {
        if let Some(file) = self.files.get_mut(path) {
            file.data = file.data.iter().enumerate().map(|(at, byte)| if at < bytes { 0xaa } else { *byte }).collect();
        }
    }

    pub fn contains(&self, path: &str) -> bool {
        self.files.contains_key(path)
    }

    /// Whether somebody has read an object with some of these offsets.
    pub fn has_shown(&self, offsets: Range<i64>) -> bool {
        self.seen.iter().rev().any(|object| object.base < offsets.end && offsets.start < object.next)
    }

    pub fn deliver_late(&mut self) {
        std::mem::take(&mut self.late).into_iter().for_each(|(path, data)| self.insert(path, data));
    }

    pub fn deliver_late_deletions(&mut self) {
        std::mem::take(&mut self.late_deletions).iter().for_each(|path| drop(self.files.remove(path)));
    }

    pub fn names_in(&self, folder: &str) -> Vec<&str> {
        self.files.keys().filter_map(|path| path.strip_prefix(folder)?.strip_prefix('/')).collect()
    }

    /// Has the effect on locks of waiting for their lifetime, which is longer than a run.
    pub fn age_locks(&mut self) {
        for (_, lock) in self.files.iter_mut().filter(|(path, _)| path.starts_with("locks/")) {
            lock.modified_ms -= backup::limits::STORE_LOCK_LIFETIME.as_millis() as i64;
        }
    }
}

struct StoredFile {
    data: Bytes,
    modified_ms: i64,
}

#[derive(Clone)]
pub struct Bucket(pub Shared, pub base::NodeId);

#[async_trait]
impl workers::ports::Stores for Bucket {
    async fn open(&self, name: String, _: S3Options, _: bool) -> workers::Result<Store> {
        Ok(Store::new(&name, Arc::new(self.clone())))
    }
}

fn unanswered(action: &'static str) -> Error {
    Error::Failed { action, store: NAME.to_owned(), reason: "it does not answer".to_owned() }
}

impl Bucket {
    async fn request<T>(&self, action: &'static str, effect: impl FnOnce(&mut StoreFiles, i64) -> T) -> Result<T> {
        let failed = || unanswered(action);
        self.0.pause(0, if self.0.fault("slow requests to the store", 5) { 1_000 } else { 3 }).await;
        if self.0.with(|outside| outside.store.is_down) || self.0.fault("requests to the store lost", 2) {
            return Err(failed());
        }
        let answer = self.0.with(|outside| effect(&mut outside.store, (outside.now / 1_000_000) as i64));
        if self.0.fault("answers of the store lost", 2) { Err(failed()) } else { Ok(answer) }
    }

    /// Alters or loses one chunk.
    fn rot(&self) {
        let chunks: Vec<String> =
            self.0.lock().store.files.keys().filter(|path| path.starts_with("chunks/")).cloned().collect();
        let Some(path) = chunks.get(self.0.below(chunks.len() as u64 + 1) as usize) else { return };
        let is_lost = self.0.chance(50);
        let store = &mut self.0.lock().store;
        store.has_rotted = true;
        if is_lost {
            store.files.remove(path);
        } else if let Some(file) = store.files.get_mut(path) {
            file.data = vec![0; file.data.len()].into();
        }
    }
}

impl Backend for Bucket {
    fn get<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<Option<Bytes>>> {
        // Without this file, a node takes the store of tiers for an empty mount point.
        let is_hidden = path == ID_FILE && self.0.lock().host(self.1).lacks_store;
        let get =
            move |store: &mut StoreFiles, _| store.files.get(path).filter(|_| !is_hidden).map(|file| file.data.clone());
        self.request("read from", get).boxed()
    }

    fn get_range<'a>(&'a self, path: &'a str, range: Range<u64>) -> BoxFuture<'a, Result<Option<Bytes>>> {
        let part =
            move |file: &StoredFile| file.data.slice(range.start as usize..file.data.len().min(range.end as usize));
        let read = move |store: &mut StoreFiles, _| {
            let object = path.rsplit('/').next().and_then(ObjectName::parse);
            store.seen.extend(object.filter(|object| store.seen.last() != Some(object)));
            store.files.get(path).map(part)
        };
        self.request("read from", read).boxed()
    }

    fn put<'a>(&'a self, path: &'a str, bytes: Vec<u8>) -> BoxFuture<'a, Result<()>> {
        if self.0.fault("writes to a full store", 2) {
            self.0.lock().store.has_refused_announcement |= path.starts_with("condemned/");
            return ready(Err(Error::Full(NAME.to_owned()))).boxed();
        }
        if path.starts_with(backup::TIERS_FOLDER) && self.0.fault("late uploads", 50) {
            self.0.lock().store.late.push((path.to_owned(), bytes));
            return ready(Err(unanswered("write to"))).boxed();
        }
        if !self.0.with(|outside| outside.store.is_safe_from_rot) && self.0.fault("chunks rotted", 4) {
            self.rot();
        }
        let put = move |store: &mut StoreFiles, modified_ms| {
            store.files.insert(path.to_owned(), StoredFile { data: bytes.into(), modified_ms });
        };
        self.request("write to", put).boxed()
    }

    fn delete<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<()>> {
        let is_guarded = self.0.with(|outside| {
            outside.state.cluster_version >= base::ClusterVersion::V6 && !outside.store.has_refused_announcement
        });
        if path.starts_with("chunks/") && is_guarded && self.0.fault("late deletions", 100) {
            self.0.lock().store.late_deletions.push(path.to_owned());
            return ready(Err(unanswered("delete from"))).boxed();
        }
        self.request("delete from", move |store, _| drop(store.files.remove(path))).boxed()
    }

    fn scan<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<Entry>> {
        let entry = |(path, file): (&String, &StoredFile)| Entry {
            path: path.clone(),
            name: path.rsplit('/').next().unwrap_or_default().to_owned(),
            bytes: file.data.len() as u64,
            modified_ms: file.modified_ms,
        };
        let prefix = format!("{folder}/");
        let list = move |store: &mut StoreFiles, _| {
            store.files.iter().filter(|(path, _)| path.starts_with(&prefix)).map(entry).collect::<Vec<_>>()
        };
        let listed = self.request("list", list).map_ok(|all| futures::stream::iter(all.into_iter().map(Ok)));
        Box::pin(listed.try_flatten_stream())
    }

    fn tidy<'a>(&'a self, _: &'a str, _: bool) -> BoxFuture<'a, ()> {
        ready(()).boxed()
    }

    fn make_private(&self, _: &'static [&'static str]) -> BoxFuture<'_, Result<()>> {
        ready(Ok(())).boxed()
    }

    fn remove_unfinished(&self, _: i64) -> BoxFuture<'_, ()> {
        ready(()).boxed()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()> {
        let duration_ms = duration.as_millis() as u64;
        self.0.pause(duration_ms, duration_ms).boxed()
    }
}
