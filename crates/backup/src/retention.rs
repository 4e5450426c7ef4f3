//! Which backups go, and the chunks that only they needed.

use std::collections::BTreeSet;

use futures::{StreamExt, TryStreamExt, stream};

use crate::condemned::CHUNKS_PER_ANNOUNCEMENT;
use crate::limits::STORE_REQUESTS_MAX;
use crate::lock::Lock;
use crate::{Error, Listed, Repository, Result, Summary, file};

/// A backup stays if either rule keeps it. The newest always does, and so do the last one and the last complete one before each
/// recovery or revival, which may be the only copies of what that lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// The number of newest complete backups to keep. Incomplete backups among them are kept too.
    pub count: u32,
    /// All that are younger, in milliseconds.
    pub age_ms: u64,
    /// The time between two backups counts for no more than this, so that a clock that jumps ahead expires nothing at once.
    pub step_ms_max: Option<u64>,
}

impl Retention {
    /// The backups that `newest` replaces: only those of its cluster and kind, and none that cannot be read. An incomplete
    /// backup replaces none.
    #[must_use]
    pub fn expired(self, listed: &[Listed], newest: &Summary) -> Vec<String> {
        let older = listed.iter().rev().flat_map(|listed| &listed.summary).filter(|other| newest.succeeds(other));
        let mut expired = Vec::new();
        let mut later = newest;
        let mut age_ms = 0_u64;
        let mut newer = 1;
        let mut histories = BTreeSet::from([(newest.incarnation, newest.revivals)]);
        let mut complete_histories = histories.clone();
        for other in older {
            let step_ms = u64::try_from(later.created_ms.saturating_sub(other.created_ms)).ok();
            // A backup that is dated after a later one says nothing about the age of the others.
            if let Some(step_ms) = step_ms {
                age_ms = age_ms.saturating_add(step_ms.min(self.step_ms_max.unwrap_or(u64::MAX)));
                later = other;
            }
            // Nor do they inherit the age of one that is dated too early.
            let is_old = age_ms.min(newest.created_ms.abs_diff(other.created_ms)) > self.age_ms;
            let history = (other.incarnation, other.revivals);
            let is_last_complete = !other.incomplete && complete_histories.insert(history);
            let precedes_loss = histories.insert(history) || is_last_complete;
            if !newest.incomplete && !precedes_loss && newer >= self.count && (self.age_ms == 0 || is_old) {
                expired.push(other.name.clone());
            }
            newer += u32::from(!other.incomplete);
        }
        expired
    }
}

impl Repository {
    /// Applies `retention`, and returns the names of the backups that it deleted. Their chunks stay until
    /// [`Repository::collect`].
    ///
    /// # Errors
    /// The store's.
    pub async fn expire(&self, retention: Retention, newest: &Summary) -> Result<Vec<String>> {
        let expired = retention.expired(&self.store.backups().await?.1, newest);
        for name in &expired {
            self.store.delete(&file::path(name)).await?;
        }
        Ok(expired)
    }

    /// Deletes a backup, also a damaged one. Its chunks stay until [`Repository::collect`].
    ///
    /// # Errors
    /// If there is none of that name.
    pub async fn delete(&self, name: &str) -> Result<()> {
        let files = self.store.backup_files().await?;
        let found = files.iter().find(|entry| entry.name == name).ok_or_else(|| Error::NoBackup(name.to_owned()))?;
        self.store.delete(&found.path).await
    }

    /// Removes the chunks that no backup needs.
    ///
    /// # Errors
    /// If another `owner` is writing, or a backup cannot be read: then nothing is removed.
    pub async fn collect(&self, owner: &str) -> Result<()> {
        let work = async {
            let mut unused: BTreeSet<_> = self.store.chunks().await?.into_keys().collect();
            for entry in self.store.backup_files().await? {
                let needed = self.backup(&entry.name).await?.chunks;
                unused.retain(|id| !needed.contains(id));
            }
            let attempt = self.store.condemned().await?.next_attempt(owner);
            let batches = stream::iter(unused).chunks(CHUNKS_PER_ANNOUNCEMENT);
            let deletions =
                batches.map(|chunks| async move { self.store.delete_chunks(owner, attempt, &chunks).await });
            deletions.buffer_unordered(STORE_REQUESTS_MAX).try_collect().await
        };
        self.store.locked(owner, Lock::Deleting, work).await
    }
}
