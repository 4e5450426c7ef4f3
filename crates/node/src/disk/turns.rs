//! Background work uses the disk in small pieces between the log's rounds, so that a round waits for one piece at most.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// A piece waits no longer than this, so that background work has a minimum rate.
const WAIT_MAX: Duration = Duration::from_millis(1);

/// The rounds that are being written.
#[derive(Default)]
pub(super) struct Rounds {
    under_way: Mutex<usize>,
    ended: Condvar,
}

impl Rounds {
    pub fn begin(&self) {
        *self.under_way.lock() += 1;
    }

    pub fn end(&self) {
        let mut under_way = self.under_way.lock();
        *under_way -= 1;
        if *under_way == 0 {
            self.ended.notify_all();
        }
    }

    /// Returns when the next piece of background work may begin.
    pub fn give_way(&self) {
        let mut under_way = self.under_way.lock();
        if *under_way > 0 {
            self.ended.wait_for(&mut under_way, WAIT_MAX);
        }
    }
}

/// Threads that wait to sync the same directory share one sync.
#[derive(Default)]
pub(super) struct SharedSyncs {
    requested: AtomicU64,
    /// The requests up to this one were made before a sync that has succeeded.
    covered: Mutex<u64>,
}

impl SharedSyncs {
    /// Returns after a sync that began after this call did.
    pub fn run(&self, sync: impl FnOnce() -> std::io::Result<()>) -> std::io::Result<()> {
        let request = self.requested.fetch_add(1, Ordering::SeqCst) + 1;
        let mut covered = self.covered.lock();
        if *covered < request {
            let latest = self.requested.load(Ordering::SeqCst);
            sync()?;
            *covered = latest;
        }
        Ok(())
    }
}
