//! Long work: its progress, its cancellation, and its record in the cluster's state.

use std::sync::{Mutex, MutexGuard, PoisonError};

use base::{ClusterVersion, ErrorCode};
use metadata::{BackupChange, BackupJobKind, BackupOutcome};
use operations::BackupStep;
use runtime::CancellationToken;

use super::{Backups, Failure, PATIENCE, Result};

/// Of the reason that the cluster's state keeps.
pub(super) const REASON_COLUMNS_MAX: usize = 1_000;
/// Notes that are shown.
const NOTES_MAX: usize = 100;

/// Shared by the work and whoever watches it.
#[derive(Default)]
pub(super) struct Progress {
    step: Mutex<BackupStep>,
    flaws: Mutex<Vec<String>>,
    pub cancel: CancellationToken,
}

impl Progress {
    fn lock(&self) -> MutexGuard<'_, BackupStep> {
        self.step.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn begin(&self, step: impl Into<String>) {
        self.lock().step = step.into();
    }

    pub fn expect(&self, bytes: u64) {
        self.lock().total_bytes = Some(bytes);
    }

    pub fn advance(&self, bytes: usize) {
        let mut step = self.lock();
        step.done_bytes += bytes as u64;
        step.total_bytes = step.total_bytes.map(|total| total.max(step.done_bytes));
    }

    pub fn note(&self, note: impl Into<String>) {
        let mut step = self.lock();
        match step.notes.len() {
            ..NOTES_MAX => step.notes.push(note.into()),
            NOTES_MAX => step.notes.push("further notes are left out".into()),
            _ => {}
        }
    }

    /// Notes something that also raises an alert.
    pub fn flaw(&self, flaw: String) {
        self.note(flaw.clone());
        self.flaws().push(flaw);
    }

    pub fn flaws(&self) -> MutexGuard<'_, Vec<String>> {
        self.flaws.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn start_over(&self) {
        *self.lock() = BackupStep::default();
        self.flaws().clear();
    }

    pub fn current(&self) -> BackupStep {
        BackupStep { notes: Vec::new(), ..self.lock().clone() }
    }

    /// The last item.
    pub fn done(&self, step: String) -> BackupStep {
        BackupStep { done: true, step, ..self.lock().clone() }
    }

    /// Drops `work` when it is cancelled.
    pub async fn unless_cancelled<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let cancelled = || Err(Failure::new(ErrorCode::StaleEpoch, "the cluster has given up this job"));
        self.cancel.run_until_cancelled(work).await.unwrap_or_else(cancelled)
    }
}

impl Backups {
    /// A user cannot know when the schedule is at work, so their job waits a while for it.
    async fn begin(&self, kind: BackupJobKind, progress: &Progress) -> Result<u64> {
        let begin = || self.change(BackupChange::Begin(kind, self.handle.me()));
        match begin().await {
            Err(Failure(error))
                if error.code == ErrorCode::FailedPrecondition && kind != BackupJobKind::ScheduledBackup => {}
            outcome => return outcome,
        }
        self.latest().await?;
        progress.begin("waiting for the scheduled backup");
        let mut states = self.handle.metadata.clone();
        let ended = states
            .wait_for(|state| state.backups.job.as_ref().is_none_or(|job| job.kind != BackupJobKind::ScheduledBackup));
        progress.unless_cancelled(async { Ok(tokio::time::timeout(PATIENCE, ended).await.is_ok()) }).await?;
        begin().await
    }

    /// Runs `work` as the cluster's one job, with its id. It is cancelled if the cluster gives the job up.
    pub(super) async fn job<F: Future<Output = Result<BackupStep>>>(
        &self,
        kind: BackupJobKind,
        progress: &Progress,
        work: impl FnOnce(u64) -> F,
    ) -> Result<BackupStep> {
        let _working = self.working.read().await;
        let id = self.begin(kind, progress).await?;
        let given_up = async {
            let mut states = self.handle.metadata.clone();
            drop(states.wait_for(|state| state.backups.job.as_ref().is_none_or(|job| job.id != id)).await);
            progress.cancel.cancel();
            std::future::pending().await
        };
        let outcome = tokio::select! {
            outcome = work(id) => outcome,
            never = given_up => never,
        };
        let ended = match &outcome {
            Ok(done) => {
                tracing::info!(notes = done.notes.join("; "), "{}", done.step);
                let name = done.backup.as_ref().map(|backup| backup.name.clone()).unwrap_or_default();
                let flaws = rpc::human::shorten(&progress.flaws().join("; "), REASON_COLUMNS_MAX);
                if flaws.is_empty() {
                    BackupOutcome::Done(name)
                } else if self.handle.metadata().cluster_version >= ClusterVersion::V4 {
                    BackupOutcome::Flawed { name, flaws }
                } else if done.backup.as_ref().is_some_and(|backup| backup.complete == Some(true)) {
                    // A failure is retried soon, and each complete retry would push an older backup out.
                    tracing::warn!("backup {name} was made, but {flaws}");
                    BackupOutcome::Done(name)
                } else {
                    BackupOutcome::Failed(format!("{name} was made, but {flaws}"))
                }
            }
            Err(_) if progress.cancel.is_cancelled() => BackupOutcome::Cancelled,
            Err(Failure(error)) => {
                tracing::warn!(reason = error.message, "a {} failed", kind.as_str());
                BackupOutcome::Failed(rpc::human::shorten(&error.message, REASON_COLUMNS_MAX))
            }
        };
        if let Err(Failure(error)) = self.change(BackupChange::End(id, ended)).await {
            tracing::warn!(error.message, "cannot record the end of a {} yet", kind.as_str());
        }
        outcome
    }
}
