//! Names of chunks that a deletion may still hit. A lock cannot stop a request that has timed out, or that a suspended host sends
//! when it wakes. So each deletion is announced first, and a backup gives the same data another name.
//!
//! An announcement is an empty file, so it needs no block of a full disk. It stays for good unless all its deletions are confirmed.

use std::collections::BTreeSet;

use crate::lock::Lock;
use crate::store::CONDEMNED;
use crate::{ChunkId, Result, Store};

/// One announcement lists at most this many chunks in its file name, because eCryptfs limits a name to 143 bytes.
pub(crate) const CHUNKS_PER_ANNOUNCEMENT: usize = 4;

/// The announcements in a store. Each is named `OWNER.ATTEMPT.PREFIX-PREFIX...`.
#[derive(Default)]
pub(crate) struct Condemned {
    prefixes: BTreeSet<u64>,
    attempts: Vec<(String, u64)>,
}

impl Condemned {
    pub fn contains(&self, id: ChunkId) -> bool {
        self.prefixes.contains(&prefix(id))
    }

    /// A number that the announcements of this owner do not have yet, so that a new attempt withdraws none of them.
    pub fn next_attempt(&self, owner: &str) -> u64 {
        let own = self.attempts.iter().filter(|(it, _)| it == owner);
        own.map(|(_, attempt)| attempt.saturating_add(1)).max().unwrap_or(0)
    }
}

fn prefix(id: ChunkId) -> u64 {
    u64::from_be_bytes(*id.0.first_chunk().expect("a name has 32 bytes"))
}

impl Store {
    pub(crate) async fn condemned(&self) -> Result<Condemned> {
        let mut condemned = Condemned::default();
        for entry in self.list(CONDEMNED).await? {
            let [prefixes, attempt, owner] = entry.name.rsplitn(3, '.').collect::<Vec<_>>()[..] else { continue };
            condemned.prefixes.extend(prefixes.split('-').filter_map(|hex| u64::from_str_radix(hex, 16).ok()));
            condemned.attempts.extend(attempt.parse().map(|attempt| (owner.to_owned(), attempt)));
        }
        Ok(condemned)
    }

    /// Announces the deletions before it checks the lock. A backup that breaks the lock later is then sure to see them.
    pub(crate) async fn delete_chunks(&self, owner: &str, attempt: u64, chunks: &[ChunkId]) -> Result<()> {
        let prefixes = Vec::from_iter(chunks.iter().map(|id| format!("{:016x}", prefix(*id))));
        let announcement = format!("{CONDEMNED}/{owner}.{attempt}.{}", prefixes.join("-"));
        self.mark(&announcement).await?;
        self.ensure_locked(owner, Lock::Deleting).await?;
        for id in chunks {
            self.delete(&id.path()).await?;
        }
        self.delete(&announcement).await
    }
}
