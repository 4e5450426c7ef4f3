//! An opened store: its backups and their chunks.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};

use crate::codec::{Codec, WrappedKey, blocking};
use crate::file::{self, FORMAT, HEAD_BYTES_MAX};
use crate::limits::{PASSPHRASE_BYTES_MIN, STORE_REQUESTS_MAX};
use crate::store::{BACKUPS, CHUNKS, Entry};
use crate::{Backup, ChunkId, Error, Listed, Result, Store, latest};

const CONFIG: &str = "muster-store.json";

#[derive(Serialize, Deserialize)]
struct Config {
    format: u32,
    encryption: Option<WrappedKey>,
}

impl Store {
    async fn config(&self) -> Result<Config> {
        match self.get(CONFIG).await? {
            Some(json) => file::versioned(CONFIG, &json),
            None if self.list(BACKUPS).await?.is_empty() && self.list(CHUNKS).await?.is_empty() => {
                Err(Error::NoStore(self.name.clone()))
            }
            None => Err(Error::Damaged { file: CONFIG.to_owned(), problem: "is missing" }),
        }
    }

    /// Whether the store is encrypted, and its backups, the oldest first. It needs no passphrase.
    ///
    /// # Errors
    /// If it is no store, or fails.
    pub async fn backups(&self) -> Result<(bool, Vec<Listed>)> {
        let encrypted = self.config().await?.encryption.is_some();
        let read = |entry: Entry| async move {
            let start = self.head(&entry.path, entry.bytes.min(HEAD_BYTES_MAX)).await?;
            let summary = start.map(|start| file::summary(&entry.name, &start, entry.bytes).map(|(it, _)| it));
            Ok(summary.map(|summary| Listed { name: entry.name, summary }))
        };
        let listed = stream::iter(self.backup_files().await?).map(read).buffered(STORE_REQUESTS_MAX);
        Ok((encrypted, latest::sort(listed.try_collect::<Vec<_>>().await?.into_iter().flatten().collect())))
    }

    /// By name. Files that people or their tools have put there are left alone.
    pub(crate) async fn backup_files(&self) -> Result<Vec<Entry>> {
        let mut files = self.list(BACKUPS).await?;
        files.retain(|entry| is_name(&entry.name) && entry.path == file::path(&entry.name));
        files.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(files)
    }

    /// With the sizes of their files.
    pub(crate) async fn chunks(&self) -> Result<BTreeMap<ChunkId, u64>> {
        let sized =
            |entry: Entry| ChunkId::parse(&entry.name).filter(|id| id.path() == entry.path).zip(Some(entry.bytes));
        Ok(self.list(CHUNKS).await?.into_iter().filter_map(sized).collect())
    }
}

fn is_name(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_ascii_digit() || c == '-')
}

/// A store with its key.
#[derive(Clone)]
pub struct Repository {
    pub(crate) store: Store,
    pub(crate) codec: Arc<Codec>,
}

impl Repository {
    /// Opens a store that exists.
    ///
    /// # Errors
    /// If it is none, or the passphrase does not fit.
    pub async fn open(store: Store, passphrase: Option<&str>) -> Result<Repository> {
        let codec = match (store.config().await?.encryption, passphrase.map(str::to_owned)) {
            (None, None) => Codec::default(),
            // Otherwise whoever can replace one file could have the next backup written in the clear.
            (None, Some(_)) => return Err(Error::NotEncrypted),
            (Some(_), None) => return Err(Error::PassphraseMissing),
            (Some(key), Some(passphrase)) => {
                blocking(move || key.unwrap_with(&passphrase)).await.ok_or(Error::PassphraseWrong)?
            }
        };
        Ok(Repository { store, codec: Arc::new(codec) })
    }

    /// The same, but a new store is set up first: encrypted for good, if there is a passphrase.
    ///
    /// # Errors
    /// As [`Repository::open`]; a passphrase that is too short.
    pub async fn open_or_create(store: Store, passphrase: Option<&str>) -> Result<Repository> {
        match Repository::open(store.clone(), passphrase).await {
            Err(Error::NoStore(_)) => {}
            Err(error) => return Err(error),
            Ok(opened) => {
                // A store of an earlier release lacks a folder, for which there may be no room once it is needed.
                let _ = store.make_private().await;
                return Ok(opened);
            }
        }
        if passphrase.is_some_and(|passphrase| passphrase.len() < PASSPHRASE_BYTES_MIN) {
            return Err(Error::Invalid(format!("a passphrase has at least {PASSPHRASE_BYTES_MIN} characters")));
        }
        let owned = passphrase.map(str::to_owned);
        let config =
            Config { format: FORMAT, encryption: blocking(move || owned.as_deref().map(WrappedKey::new)).await };
        store.make_private().await?;
        store.put(CONFIG, serde_json::to_vec(&config).expect("it has only numbers")).await?;
        Repository::open(store, passphrase).await
    }

    /// Whether the store has a passphrase.
    #[must_use]
    pub fn is_encrypted(&self) -> bool {
        self.codec.is_encrypted()
    }

    /// Reads a backup.
    ///
    /// # Errors
    /// If there is none of that name, or it is damaged or of a newer format.
    pub async fn backup(&self, name: &str) -> Result<Backup> {
        let name = name.to_owned();
        if !is_name(&name) {
            return Err(Error::NoBackup(name));
        }
        let file = self.store.get(&file::path(&name)).await?.ok_or_else(|| Error::NoBackup(name.clone()))?;
        let codec = self.codec.clone();
        blocking(move || Backup::decode(&name, &file, &codec)).await
    }

    /// All backups, the oldest first.
    ///
    /// # Errors
    /// If the store cannot be listed.
    pub async fn list(&self) -> Result<Vec<Listed>> {
        Ok(self.store.backups().await?.1)
    }

    /// Reads the last backup of `cluster`, or of the only cluster that has any.
    ///
    /// # Errors
    /// As [`Repository::backup`]; if several other clusters have backups here.
    pub async fn latest(&self, cluster: &str) -> Result<Backup> {
        let listed = self.list().await?;
        self.backup(latest::choose(&listed, cluster)?.ok_or_else(|| Error::NoStore(self.store.name.clone()))?).await
    }

    /// Reads a chunk and checks it.
    ///
    /// # Errors
    /// If it is missing or damaged.
    pub async fn chunk(&self, id: ChunkId) -> Result<Vec<u8>> {
        let stored = self.store.get(&id.path()).await?;
        let stored = stored.ok_or_else(|| Error::Damaged { file: id.path(), problem: "is missing" })?;
        let codec = self.codec.clone();
        let unpack = move || codec.unpack(&stored).filter(|plain| codec.hash(plain).names().any(|name| name == id));
        let plain = blocking(unpack).await;
        plain.ok_or_else(|| Error::altered(&id.path()))
    }
}
