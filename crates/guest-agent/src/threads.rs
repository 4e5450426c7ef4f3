//! Threads, and state that they wait for.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::error::{Context, Error};

/// Less than a huge page, which the kernel would otherwise spend on each stack.
const STACK_BYTES: usize = 256 << 10;
const POLL_PAUSE: Duration = Duration::from_millis(5);

/// Fails if the guest has run out of memory or processes.
pub fn start(work: impl FnOnce() + Send + 'static) -> Result<(), Error> {
    let work: Box<dyn FnOnce() + Send> = Box::new(work);
    std::thread::Builder::new().stack_size(STACK_BYTES).spawn(work).map(drop).cannot("start a thread")
}

/// Waits for something that the kernel does in the background and does not announce.
pub fn poll_for<T>(limit: Duration, mut look: impl FnMut() -> Option<T>) -> Option<T> {
    let began = Instant::now();
    loop {
        let found = look();
        if found.is_some() || began.elapsed() > limit {
            return found;
        }
        std::thread::sleep(POLL_PAUSE);
    }
}

/// A value behind a lock. A panic aborts the agent, so the lock is never poisoned.
#[derive(Default)]
pub struct Monitor<T> {
    value: Mutex<T>,
    changed: Condvar,
}

impl<T> Monitor<T> {
    pub const fn new(value: T) -> Self {
        Monitor { value: Mutex::new(value), changed: Condvar::new() }
    }

    /// For reading, and for changes that nobody waits for.
    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.value.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn update<R>(&self, change: impl FnOnce(&mut T) -> R) -> R {
        let result = change(&mut self.lock());
        self.changed.notify_all();
        result
    }

    pub fn wait(&self, until: impl Fn(&T) -> bool) -> MutexGuard<'_, T> {
        self.changed.wait_while(self.lock(), |value| !until(value)).unwrap_or_else(PoisonError::into_inner)
    }

    pub fn wait_at_most(&self, limit: Duration, until: impl Fn(&T) -> bool) -> MutexGuard<'_, T> {
        let waited = self.changed.wait_timeout_while(self.lock(), limit, |value| !until(value));
        waited.unwrap_or_else(PoisonError::into_inner).0
    }
}
