//! A node's regular work on backups: it makes those that are due, and cleans up after jobs that died.

use std::sync::Arc;

use base::{ErrorCode, GroupId, Millis};
use compute::VolumeChange;
use futures::future::join;
use metadata::{BACKUP_STORE_PURPOSE, BackupChange, BackupJob, BackupJobKind, BackupOutcome, Command, Metadata};
use ports::{BACKUP_SNAPSHOT, BackupOptions, BackupStep, StoreAccess};

use super::create::Creation;
use super::progress::Progress;
use super::{Backups, PATIENCE};
use crate::{Failure, Result};

const LOOK_EVERY: Millis = Millis(1_000);

impl Backups {
    pub async fn run(self: Arc<Self>) {
        join(self.follow_schedule(), self.clean_up()).await;
    }

    /// The leader only begins this work. The job's id fences the rest, so a backup outlives a change of leader.
    fn leads(&self) -> bool {
        self.context.node.leading_term(GroupId::META).is_some()
    }

    async fn follow_schedule(&self) {
        loop {
            self.context.sleep(LOOK_EVERY).await;
            if self.is_due_here() {
                let progress = Progress::default();
                // The job has logged and recorded its failure. One that could not begin is tried again.
                drop(self.job(BackupJobKind::ScheduledBackup, &progress, |_| self.make_scheduled(&progress)).await);
            }
        }
    }

    fn is_due_here(&self) -> bool {
        let metadata = self.context.metadata();
        let Some(schedule) = &metadata.backups.schedule else { return false };
        let is_own = schedule.node.map_or(self.leads(), |node| node == self.context.me());
        is_own && metadata.backups.job.is_none() && metadata.is_backup_due(self.context.now().wall)
    }

    async fn make_scheduled(&self, progress: &Progress) -> Result<BackupStep> {
        // This is the schedule as of the job's beginning. The state that made it due may have been old.
        let schedule = self.context.metadata().backups.schedule.clone();
        let Some(schedule) = schedule.filter(|it| it.node.is_none_or(|node| node == self.context.me())) else {
            progress.cancel.cancel();
            return Err(Failure::new(ErrorCode::StaleEpoch, "the schedule has changed"));
        };
        let json = self.ports.secrets.open(BACKUP_STORE_PURPOSE, &schedule.access)?;
        let access: StoreAccess = serde_json::from_slice(&json).map_err(|_| Failure::unexpected_reply())?;
        let options = BackupOptions {
            keep: Some(schedule.keep),
            keep_for_ms: schedule.keep_for.map(|age| age.0),
            full: false,
            without_volumes: schedule.without_volumes,
            unencrypted_secrets: schedule.unencrypted_secrets,
        };
        // A store that is gone, such as a share that is not mounted, is not silently created again.
        let repository = self.open(&access).await?;
        let creation = Creation { repository: &repository, options: &options, every: Some(schedule.every), progress };
        self.create(&access, creation).await
    }

    async fn clean_up(&self) {
        // Only time in which this node looks counts. A leader that was frozen knows nothing of the others, nor of its successor.
        let mut node_silent_for = Millis(0);
        loop {
            self.context.sleep(LOOK_EVERY).await;
            let metadata = self.context.metadata();
            let job = metadata.backups.job.as_ref();
            let is_heard = job.is_none_or(|job| self.context.is_up(job.node) && metadata.nodes.contains_key(&job.node));
            node_silent_for = Millis(if is_heard { 0 } else { node_silent_for.0 + LOOK_EVERY.0 });
            let outcome = match job {
                Some(job) => self.end_if_dead(job, node_silent_for).await,
                None => self.delete_leftover_snapshot(&metadata).await,
            };
            if let Err(error) = outcome {
                tracing::debug!(error.message, "cannot clean up after a backup yet");
            }
        }
    }

    async fn end_if_dead(&self, job: &BackupJob, node_silent_for: Millis) -> Result<()> {
        let died_here = job.node == self.context.me() && self.working.try_write().is_ok();
        if died_here || self.leads() && node_silent_for > PATIENCE {
            let reason = format!("{} stopped or lost contact during the {}", self.name_of(job.node), job.kind.as_str());
            self.change(BackupChange::End(job.id, BackupOutcome::Failed(reason))).await?;
        }
        Ok(())
    }

    async fn delete_leftover_snapshot(&self, metadata: &Metadata) -> Result<()> {
        let leads = self.context.node.leading_term(GroupId::META).is_some();
        let mut own =
            metadata.volumes.values().filter(|it| it.local_node().map_or(leads, |node| node == self.context.me()));
        let leftover = own.find(|it| it.task.is_none() && it.snapshot(BACKUP_SNAPSHOT).is_some());
        let Some(name) = leftover.map(|volume| volume.name.clone()) else { return Ok(()) };
        if self.latest().await?.backups.job.is_none() {
            self.commit(Command::ChangeVolume { name, change: VolumeChange::DeleteSnapshot(BACKUP_SNAPSHOT.into()) })
                .await?;
        }
        Ok(())
    }
}
