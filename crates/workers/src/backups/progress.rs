//! The progress of long work, and its cancellation.

use std::sync::atomic::AtomicBool;

use base::ErrorCode;
use parking_lot::Mutex;
use ports::BackupStep;
use tokio_util::sync::CancellationToken;

use crate::{Failure, Result};

/// Notes that are shown.
const NOTES_MAX: usize = 100;

/// Shared by the work and its caller.
#[derive(Default)]
pub(super) struct Progress {
    step: Mutex<BackupStep>,
    flaws: Mutex<Vec<String>>,
    /// The first of the failures that the work has gone on from.
    failure: Mutex<Option<Failure>>,
    /// The store of tiered topics has not answered for as long as a backup waits.
    pub has_waited_for_tier: AtomicBool,
    pub cancel: CancellationToken,
}

impl Progress {
    pub fn begin(&self, step: impl Into<String>) {
        self.step.lock().step = step.into();
    }

    pub fn expect(&self, bytes: u64) {
        self.step.lock().total_bytes = Some(bytes);
    }

    pub fn advance(&self, bytes: usize) {
        let mut step = self.step.lock();
        step.done_bytes += bytes as u64;
        step.total_bytes = step.total_bytes.map(|total| total.max(step.done_bytes));
    }

    pub fn note(&self, note: impl Into<String>) {
        let mut step = self.step.lock();
        match step.notes.len() {
            ..NOTES_MAX => step.notes.push(note.into()),
            NOTES_MAX => step.notes.push("further notes are left out".into()),
            _ => {}
        }
    }

    /// Notes something that also raises an alert.
    pub fn flaw(&self, flaw: String) {
        self.note(flaw.clone());
        self.flaws.lock().push(flaw);
    }

    /// The work goes on with the rest, and fails at its end.
    pub fn defer(&self, failure: Failure) {
        self.failure.lock().get_or_insert(failure);
    }

    pub fn deferred(&self) -> Option<Failure> {
        self.failure.lock().clone()
    }

    pub fn flaws(&self) -> Vec<String> {
        self.flaws.lock().clone()
    }

    pub fn start_over(&self) {
        *self.step.lock() = BackupStep::default();
        self.flaws.lock().clear();
        self.failure.lock().take();
    }

    /// An item for the caller while the work runs. Only the last item has the notes.
    pub fn current(&self) -> BackupStep {
        BackupStep { notes: Vec::new(), ..self.step.lock().clone() }
    }

    /// The last item.
    pub fn done(&self, step: String) -> BackupStep {
        BackupStep { done: true, step, ..self.step.lock().clone() }
    }

    /// Drops `work` when it is cancelled.
    pub async fn unless_cancelled<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let cancelled = || Err(Failure::new(ErrorCode::StaleEpoch, "the cluster has given up this job"));
        self.cancel.run_until_cancelled(work).await.unwrap_or_else(cancelled)
    }
}
