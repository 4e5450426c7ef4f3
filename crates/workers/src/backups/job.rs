//! The cluster runs one backup, restore or deletion at a time. This file keeps its record in the cluster's state.

use std::future::pending;

use base::{ClusterVersion, ErrorCode};
use futures::FutureExt;
use metadata::{BackupChange, BackupJobKind, BackupOutcome};
use ports::BackupStep;
use rpc::human::shorten;
use tokio::sync::RwLockReadGuard;

use super::progress::Progress;
use super::{Backups, PATIENCE};
use crate::Result;
use crate::context::race;

/// The longest reason that the cluster's state keeps.
pub(super) const REASON_COLUMNS_MAX: usize = 1_000;

impl Backups {
    /// Runs `work` as the cluster's one job, with its id. It is cancelled if the cluster gives the job up.
    pub(super) async fn job<F: Future<Output = Result<BackupStep>>>(
        &self,
        kind: BackupJobKind,
        progress: &Progress,
        work: impl FnOnce(u64) -> F,
    ) -> Result<BackupStep> {
        let (id, _working) = self.begin(kind, progress).await?;
        let cancel_when_given_up = async {
            self.context.until(|metadata| metadata.backups.job.as_ref().is_none_or(|job| job.id != id)).await;
            progress.cancel.cancel();
            pending().await
        };
        let work_in_turn = async {
            let _turn = progress.unless_cancelled(async { Ok(self.turn.lock().await) }).await?;
            work(id).await
        };
        let result = race(work_in_turn, cancel_when_given_up).await;
        let outcome = match &result {
            Ok(done) => self.outcome_of_success(done, progress),
            Err(_) if progress.cancel.is_cancelled() => BackupOutcome::Cancelled,
            Err(failure) => {
                tracing::warn!(reason = failure.message, "a {} failed", kind.as_str());
                BackupOutcome::Failed(shorten(&failure.message, REASON_COLUMNS_MAX))
            }
        };
        if let Err(error) = self.change(BackupChange::End(id, outcome)).await {
            tracing::warn!(error.message, "cannot record the end of a {} yet", kind.as_str());
        }
        result
    }

    /// A user cannot know when the schedule is at work, so their job waits a while for it. The node does not
    /// count as working meanwhile, or it would never notice that the job which it waits for has died here.
    async fn begin(&self, kind: BackupJobKind, progress: &Progress) -> Result<(u64, RwLockReadGuard<'_, ()>)> {
        let begin = || async {
            let working = self.working.read().await;
            self.change(BackupChange::Begin(kind, self.context.me())).await.map(|id| (id, working))
        };
        match begin().await {
            Err(failure) if failure.code == ErrorCode::FailedPrecondition && kind != BackupJobKind::ScheduledBackup => {
            }
            outcome => return outcome,
        }
        self.latest().await?;
        progress.begin("waiting for the scheduled backup");
        let scheduled_ended = self.context.until(|metadata| {
            metadata.backups.job.as_ref().is_none_or(|job| job.kind != BackupJobKind::ScheduledBackup)
        });
        progress.unless_cancelled(self.context.timeout(PATIENCE, scheduled_ended).map(Ok)).await?;
        begin().await
    }

    fn outcome_of_success(&self, done: &BackupStep, progress: &Progress) -> BackupOutcome {
        tracing::info!(notes = done.notes.join("; "), "{}", done.step);
        let name = done.backup.as_ref().map(|backup| backup.name.clone()).unwrap_or_default();
        let flaws = shorten(&progress.flaws().join("; "), REASON_COLUMNS_MAX);
        if flaws.is_empty() {
            BackupOutcome::Done(name)
        } else if self.context.metadata().cluster_version >= ClusterVersion::V4 {
            BackupOutcome::Flawed { name, flaws }
        } else if done.backup.as_ref().is_some_and(|backup| backup.complete == Some(true)) {
            // A failure is retried soon, and each complete retry would push an older backup out.
            tracing::warn!("backup {name} was made, but {flaws}");
            BackupOutcome::Done(name)
        } else {
            BackupOutcome::Failed(format!("{name} was made, but {flaws}"))
        }
    }
}
