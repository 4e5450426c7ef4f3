//! What connects long work with whoever waits for it: progress one way, cancellation the other.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::error::{Error, Result};

/// What is being done.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Status {
    pub step: String,
    pub done_bytes: u64,
    pub total_bytes: Option<u64>,
}

/// One import.
#[derive(Debug, Default)]
pub struct Job {
    status: Mutex<Status>,
    cancelled: AtomicBool,
}

impl Job {
    pub fn status(&self) -> Status {
        self.status.lock().clone()
    }

    /// Makes the work fail soon.
    pub fn cancel(&self) {
        self.cancelled.store(true, Ordering::Relaxed);
    }

    /// Begins the next step.
    pub fn begin(&self, step: impl Into<String>, total_bytes: Option<u64>) {
        *self.status.lock() = Status { step: step.into(), done_bytes: 0, total_bytes };
    }

    /// Counts work, and fails if nobody wants its result any more.
    pub(crate) fn advance(&self, bytes: u64) -> Result<()> {
        self.status.lock().done_bytes += bytes;
        if self.cancelled.load(Ordering::Relaxed) { Err(Error::Cancelled) } else { Ok(()) }
    }
}
