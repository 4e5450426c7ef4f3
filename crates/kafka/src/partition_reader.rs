//! A partition's reader, shared between the engine's driver, which feeds it, and the connections that fetch.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{RwLock, RwLockReadGuard};
use stream::{Reader, Update, UpdateError};
use tokio::sync::watch;

/// A [`Reader`] behind a lock, with a signal for long polls. At first it knows nothing and leads nothing.
#[derive(Debug, Default)]
pub struct PartitionReader {
    reader: RwLock<Reader>,
    changed: watch::Sender<()>,
    committed_bytes: AtomicU64,
    fetched_bytes: AtomicU64,
}

impl PartitionReader {
    /// Takes in news (`Effect::Publish`), in order, and wakes who waits for it.
    ///
    /// # Errors
    /// The update does not continue what came before: a bug. The reader serves nothing from then on, until an update
    /// with `reset`.
    pub fn publish(&self, update: Update) -> Result<(), UpdateError> {
        let bytes = update.committed.iter().map(|batch| batch.data.len() as u64).sum();
        self.committed_bytes.fetch_add(bytes, Ordering::Relaxed);
        let result = {
            let mut reader = self.reader.write();
            let result = reader.apply(update);
            if result.is_err() {
                *reader = Reader::new();
            }
            result
        };
        self.changed.send_replace(());
        result
    }

    /// The partition left this node (`Effect::Unpublish`): who waits is told that this node does not lead.
    pub fn close(&self) {
        *self.reader.write() = Reader::new();
        self.changed.send_replace(());
    }

    /// The size of all batches that were published.
    #[must_use]
    pub fn committed_bytes(&self) -> u64 {
        self.committed_bytes.load(Ordering::Relaxed)
    }

    /// The size of all batches that consumers have fetched.
    #[must_use]
    pub fn fetched_bytes(&self) -> u64 {
        self.fetched_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn count_fetched(&self, bytes: usize) {
        self.fetched_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// The reader as of now. Decisions only: the guard must not live across an await.
    pub fn read(&self) -> RwLockReadGuard<'_, Reader> {
        self.reader.read()
    }

    /// Marked as changed after every [`PartitionReader::publish`].
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }
}
