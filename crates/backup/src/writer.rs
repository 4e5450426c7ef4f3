//! One backup in the making. It relies on a chunk of the store only if that has the size that it was written with.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use base::ClusterVersion;
use base::simulation::{Plant, planted};
use parking_lot::Mutex;

use crate::codec::blocking;
use crate::condemned::Condemned;
use crate::lock::Lock;
use crate::{Backup, ChunkId, Error, Repository, Result, Summary, file};

/// Chunks with the sizes of their files.
#[derive(Default)]
struct Chunks {
    listed: BTreeMap<ChunkId, u64>,
    /// Their sizes are known to be right.
    sound: BTreeMap<ChunkId, u64>,
    used: BTreeMap<ChunkId, u64>,
}

/// A chunk on its way to the store. Nothing relies on it if that fails or is cancelled.
struct Storing<'a> {
    chunks: &'a Mutex<Chunks>,
    id: Option<ChunkId>,
}

impl Drop for Storing<'_> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            let Chunks { listed, sound, used } = &mut *self.chunks.lock();
            [listed, sound, used].into_iter().for_each(|sizes| _ = sizes.remove(&id));
        }
    }
}

/// Writes one backup. After an error it must not be finished.
pub struct Writer {
    repository: Repository,
    owner: String,
    condemned: Condemned,
    chunks: Mutex<Chunks>,
    added_bytes: AtomicU64,
    has_failed: AtomicBool,
}

impl Repository {
    /// Lets `work` write a backup. With `full`, it relies on no chunk that is there already. Releases that
    /// know the cluster `version` can read it.
    ///
    /// # Errors
    /// Those of `work`; if another `owner` is deleting.
    pub async fn write<T, E: From<Error>, F: Future<Output = std::result::Result<T, E>>>(
        &self,
        owner: &str,
        version: ClusterVersion,
        full: bool,
        work: impl FnOnce(Arc<Writer>) -> F,
    ) -> std::result::Result<T, E> {
        let work = async {
            let renames = version >= ClusterVersion::V6 && !planted(Plant::BackupUsesCondemnedChunks);
            let condemned = if renames { self.store.condemned().await? } else { Condemned::default() };
            let mut listed = if full { BTreeMap::new() } else { self.store.chunks().await? };
            listed.retain(|id, _| !condemned.contains(*id));
            let chunks = Mutex::new(Chunks { listed, ..Chunks::default() });
            work(Arc::new(Writer {
                repository: self.clone(),
                owner: owner.to_owned(),
                condemned,
                chunks,
                added_bytes: 0.into(),
                has_failed: false.into(),
            }))
            .await
        };
        self.store.locked(owner, Lock::Writing, work).await
    }
}

impl Writer {
    /// Allows the chunks of an earlier backup to be reused.
    pub fn build_on(&self, previous: &Backup) {
        let Chunks { listed, sound, .. } = &mut *self.chunks.lock();
        sound.extend(previous.sizes().filter(|(id, bytes)| listed.get(id) == Some(bytes)));
    }

    /// Stores a chunk, unless the store has it.
    ///
    /// # Errors
    /// The store's.
    pub async fn put(&self, plain: Vec<u8>) -> Result<ChunkId> {
        let codec = self.repository.codec.clone();
        let (hash, plain, codec) = blocking(move || (codec.hash(&plain), plain, codec)).await;
        let id = hash.names().find(|id| !self.condemned.contains(*id));
        let id = id.ok_or_else(|| Error::Invalid("deletions in this store keep failing; use another store".into()))?;
        if self.reuse(id) {
            return Ok(id);
        }
        let packed = blocking(move || codec.pack(&plain)).await;
        let bytes = packed.len() as u64;
        let listed = {
            let mut chunks = self.chunks.lock();
            chunks.sound.insert(id, bytes);
            chunks.used.insert(id, bytes);
            chunks.listed.insert(id, bytes)
        };
        if listed != Some(bytes) {
            self.added_bytes.fetch_add(bytes, Ordering::Relaxed);
            let mut storing = Storing { chunks: &self.chunks, id: Some(id) };
            let stored = self.repository.store.put(&id.path(), packed).await;
            stored.inspect_err(|_| self.has_failed.store(true, Ordering::Relaxed))?;
            storing.id.take();
        }
        Ok(id)
    }

    /// Whether the store has refused a chunk.
    pub fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }

    /// Takes over a chunk of an earlier backup; false if the store no longer has it whole.
    pub fn reuse(&self, id: ChunkId) -> bool {
        let mut chunks = self.chunks.lock();
        let bytes = chunks.sound.get(&id).copied();
        chunks.used.extend(bytes.map(|bytes| (id, bytes)));
        bytes.is_some()
    }

    /// The chunks that the backup needs so far.
    pub fn used(&self) -> Vec<ChunkId> {
        self.chunks.lock().used.keys().copied().collect()
    }

    /// Begins the backup again, as if the store did not have the `damaged` chunks.
    pub fn start_over(&self, damaged: impl Iterator<Item = ChunkId>) {
        let mut chunks = self.chunks.lock();
        chunks.used.clear();
        for id in damaged {
            chunks.listed.remove(&id);
            chunks.sound.remove(&id);
        }
    }

    /// Makes the backup exist. Every [`Writer::put`] must have returned.
    ///
    /// # Errors
    /// The store's.
    pub async fn finish(&self, summary: Summary, contents: Vec<u8>) -> Result<Summary> {
        let summary = Summary { added_bytes: self.added_bytes.load(Ordering::Relaxed), ..summary };
        let (chunks, chunk_bytes) = std::mem::take(&mut self.chunks.lock().used).into_iter().unzip();
        let backup = Backup { summary: summary.clone(), chunks, chunk_bytes, contents };
        let codec = self.repository.codec.clone();
        let encoded = blocking(move || backup.encode(&codec)).await;
        let (store, path) = (&self.repository.store, file::path(&summary.name));
        store.ensure_locked(&self.owner, Lock::Writing).await?;
        store.put(&path, encoded).await?;
        // If the host was suspended in between, others may have deleted the chunks.
        let still_locked = store.ensure_locked(&self.owner, Lock::Writing).await;
        if still_locked == Err(Error::LockLapsed) {
            store.delete(&path).await?;
        }
        still_locked.map(|()| summary)
    }
}
