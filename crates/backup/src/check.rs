//! Finds damaged chunks before a restore needs them. Each backup reads a share of the chunks back, in turn.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, stream};

use crate::limits::{CHECK_SHARE_BYTES, CHECK_SHARES_MAX, STORE_REQUESTS_MAX};
use crate::{ChunkId, Error, Repository, Result, Retention, Summary};

/// Chunks that cannot be read, each with its file and its problem.
pub type Damage = BTreeMap<ChunkId, String>;

impl Summary {
    /// Whether it is this backup's turn to read a chunk.
    pub(crate) fn checks(&self, id: ChunkId) -> bool {
        let shares = self.bytes.div_ceil(CHECK_SHARE_BYTES).clamp(1, CHECK_SHARES_MAX);
        u64::from(id.0[0]) % shares == self.number % shares
    }
}

impl Repository {
    /// Reads chunks, and tells `advance` the size of each.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn check(&self, chunks: Vec<ChunkId>, advance: impl Fn(usize)) -> Result<Damage> {
        let read = |id| async move { (id, self.chunk(id).await) };
        let mut reads = stream::iter(chunks).map(read).buffered(STORE_REQUESTS_MAX);
        let mut damage = Damage::new();
        while let Some((id, chunk)) = reads.next().await {
            match chunk {
                Ok(chunk) => advance(chunk.len()),
                Err(Error::Damaged { file, problem }) => drop(damage.insert(id, format!("{file} {problem}"))),
                Err(error) => return Err(error),
            }
        }
        Ok(damage)
    }

    /// Checks the `chunks` of a backup that is about to be finished: its share, and all in which it differs from a backup
    /// that it replaces.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn check_new(
        &self,
        new: &Summary,
        mut chunks: Vec<ChunkId>,
        retention: Option<Retention>,
    ) -> Result<Damage> {
        let mut spared: BTreeSet<_> = chunks.iter().copied().filter(|id| !new.checks(*id)).collect();
        if let Some(retention) = retention.filter(|_| !spared.is_empty()) {
            for name in retention.expired(&self.list().await?, new) {
                let replaced = self.backup(&name).await.unwrap_or_default();
                spared.retain(|id| replaced.chunks.contains(id));
            }
        }
        chunks.retain(|id| !spared.contains(id));
        self.check(chunks, drop).await
    }

    /// Whether a backup of this name exists and cannot be read as a whole.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn is_damaged(&self, name: &str) -> Result<bool> {
        match self.backup(name).await {
            Ok(backup) => Ok(!self.check(backup.chunks.into_iter().collect(), drop).await?.is_empty()),
            Err(Error::Damaged { .. }) => Ok(true),
            Err(Error::NoBackup(_)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// The names of the damaged ones among the earlier backups of the same cluster and kind. Every chunk's size is
    /// compared, and the share of `newest` is read.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn check_earlier(&self, newest: &Summary) -> Result<Vec<String>> {
        let listed = self.store.chunks().await?;
        let mut seen = self.backup(&newest.name).await?.chunks;
        let mut damage = Damage::new();
        let mut damaged = Vec::new();
        for entry in self.list().await? {
            match &entry.summary {
                Ok(summary) if newest.succeeds(summary) => {}
                // Its cluster is unknown, and no space is freed in the store until it is deleted.
                Err(Error::Damaged { .. }) => {}
                _ => continue,
            }
            let backup = match self.backup(&entry.name).await {
                Err(Error::Damaged { .. }) => {
                    damaged.push(entry.name);
                    continue;
                }
                read => read?,
            };
            let sizes: BTreeMap<_, _> = backup.sizes().collect();
            let is_odd = |id: &ChunkId| listed.get(id).is_none_or(|found| sizes.get(id).is_some_and(|it| it != found));
            let due = backup.chunks.iter().copied().filter(|id| seen.insert(*id) && (newest.checks(*id) || is_odd(id)));
            let due = due.collect();
            damage.extend(self.check(due, drop).await?);
            if damage.keys().any(|id| backup.chunks.contains(id)) {
                damaged.push(entry.name);
            }
        }
        Ok(damaged)
    }
}
