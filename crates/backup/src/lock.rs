//! Keeps one cluster from removing chunks that a backup of another is about to use. Each writes its own lock and then
//! looks for others, so that at least one of two sees the other.

use std::time::Duration;

use crate::limits::STORE_LOCK_LIFETIME;
use crate::store::LOCKS;
use crate::{Error, Result, Store};

/// A store that hangs must not keep a cancelled job from ending.
const RELEASE_WITHIN: Duration = Duration::from_secs(10);

/// What is being done in a store. Only different kinds exclude each other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lock {
    Writing,
    Deleting,
}

impl Lock {
    fn as_str(self) -> &'static str {
        match self {
            Lock::Writing => "writing",
            Lock::Deleting => "deleting",
        }
    }

    fn path(self, owner: &str) -> String {
        format!("{LOCKS}/{owner}.{}", self.as_str())
    }
}

/// This file says that somebody has taken the lock for expired, because a renewal that was under way brings the lock itself back.
/// Its name has no dot, so it is no lock.
fn broken(owner: &str, kind: &str) -> String {
    format!("{LOCKS}/{owner}-{kind}-broken")
}

impl Store {
    /// Does `work` under a lock. An `owner` does one thing at a time, so what it left behind does not hold it up.
    pub(crate) async fn locked<T, E: From<Error>>(
        &self,
        owner: &str,
        lock: Lock,
        work: impl Future<Output = std::result::Result<T, E>>,
    ) -> std::result::Result<T, E> {
        let path = lock.path(owner);
        self.delete(&broken(owner, lock.as_str())).await?;
        self.put(&path, Vec::new()).await?;
        let work = async {
            self.check_others(owner, &path, lock).await?;
            work.await
        };
        // A process that was frozen must notice that before it goes on with its work.
        let outcome = tokio::select! {
            biased;
            error = self.keep_lock(owner, lock) => Err(error.into()),
            outcome = work => outcome,
        };
        // If it stays, it expires.
        tokio::select! {
            biased;
            _ = self.delete(&path) => {}
            () = self.sleep(RELEASE_WITHIN) => {}
        }
        outcome
    }

    /// Comes before each step that needs the lock. No timer counts the time for which a host was suspended, but whoever has
    /// taken the lock for expired has removed it.
    pub(crate) async fn ensure_locked(&self, owner: &str, lock: Lock) -> Result<()> {
        let is_held =
            self.get(&lock.path(owner)).await?.is_some() && self.get(&broken(owner, lock.as_str())).await?.is_none();
        if is_held { Ok(()) } else { Err(Error::LockLapsed) }
    }

    /// Renews a lock until that fails, or is so late that others may take the lock for expired.
    async fn keep_lock(&self, owner: &str, lock: Lock) -> Error {
        loop {
            let renew = async {
                self.sleep(STORE_LOCK_LIFETIME / 10).await;
                self.ensure_locked(owner, lock).await?;
                self.put(&lock.path(owner), Vec::new()).await
            };
            let renewed = tokio::select! {
                biased;
                () = self.sleep(STORE_LOCK_LIFETIME / 2) => Err(Error::LockLapsed),
                renewed = renew => renewed,
            };
            if let Err(error) = renewed {
                return error;
            }
        }
    }

    async fn check_others(&self, owner: &str, own: &str, lock: Lock) -> Result<()> {
        let other = if lock == Lock::Writing { Lock::Deleting } else { Lock::Writing }.as_str();
        let locks = self.list(LOCKS).await?;
        let now = locks.iter().find(|entry| entry.path == own).map_or(i64::MIN, |entry| entry.modified_ms);
        for entry in &locks {
            let Some((holder, kind)) = entry.name.rsplit_once('.') else { continue };
            let expired = i128::from(now.saturating_sub(entry.modified_ms)) > STORE_LOCK_LIFETIME.as_millis() as i128;
            if expired {
                self.mark(&broken(holder, kind)).await?;
                self.delete(&entry.path).await?;
            } else if kind == other && holder != owner {
                return Err(Error::Locked(other));
            }
        }
        // Without another owner's lock, nothing that is older than ours is still being written.
        let alone = locks.iter().filter_map(|entry| entry.name.rsplit_once('.')).all(|(holder, _)| holder == owner);
        let margin_ms = if alone { 0 } else { STORE_LOCK_LIFETIME.as_millis() as i64 };
        self.remove_unfinished(now.saturating_sub(margin_ms)).await;
        Ok(())
    }
}
