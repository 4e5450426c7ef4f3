//! What a node does for backups unasked: makes those that are due, and cleans up after jobs that died.

use std::time::{Duration, Instant};

use base::{ErrorCode, GroupId};
use compute::VolumeChange;
use metadata::{BACKUP_STORE_PURPOSE, BackupChange, BackupJobKind, BackupOutcome, BackupSchedule, Command};
use operations::{BackupOptions, BackupStep, StoreAccess};
use runtime::Clock;
use tokio::time::sleep;

use super::create::Creation;
use super::job::Progress;
use super::volumes::SNAPSHOT;
use super::{Backups, Failure, PATIENCE, Result};

const LOOK_EVERY: Duration = Duration::from_secs(1);

impl Backups {
    /// Never returns.
    pub(super) async fn upkeep(&self) -> std::result::Result<(), String> {
        let schedule = async {
            loop {
                sleep(LOOK_EVERY).await;
                // The job has logged and recorded its failure. One that could not begin is tried again.
                drop(self.make_due().await);
            }
        };
        let clean_up = async {
            let mut heard = Instant::now();
            loop {
                sleep(LOOK_EVERY).await;
                if let Err(Failure(error)) = self.clean_up(&mut heard).await {
                    tracing::debug!(error.message, "cannot clean up after a backup yet");
                }
            }
        };
        tokio::select! {
            never = schedule => never,
            never = clean_up => never,
        }
    }

    fn leads(&self) -> bool {
        self.handle.leader(GroupId::META).is_some_and(|info| info.leader == Some(self.handle.me()))
    }

    async fn make_due(&self) -> Result<()> {
        let metadata = self.handle.metadata();
        let backups = &metadata.backups;
        let is_due = backups.job.is_none()
            && backups.schedule.as_ref().is_some_and(|schedule| {
                metadata.is_backup_due(Clock.now().wall)
                    && schedule.node.map_or(self.leads(), |node| node == self.handle.me())
            });
        if is_due {
            let progress = Progress::default();
            self.job(BackupJobKind::ScheduledBackup, &progress, |_| self.make_scheduled(&progress)).await?;
        }
        Ok(())
    }

    async fn make_scheduled(&self, progress: &Progress) -> Result<BackupStep> {
        // As of the job's beginning: the state that was looked at may have been old.
        let schedule = self.handle.metadata().backups.schedule.clone();
        let Some(schedule) = schedule.filter(|it| it.node.is_none_or(|node| node == self.handle.me())) else {
            progress.cancel.cancel();
            return Err(Failure::new(ErrorCode::StaleEpoch, "the schedule has changed"));
        };
        let BackupSchedule { keep, keep_for, without_volumes, unencrypted_secrets, .. } = schedule;
        let json = self.vault.open(BACKUP_STORE_PURPOSE, &schedule.access)?;
        let access: StoreAccess = serde_json::from_slice(&json).map_err(|_| Failure::unexpected())?;
        let (keep, keep_for_ms) = (Some(keep), keep_for.map(|age| age.0));
        let options = BackupOptions { keep, keep_for_ms, full: false, without_volumes, unencrypted_secrets };
        // A store that is gone, such as a share that is not mounted, is not silently begun anew.
        let repository = self.open(&access).await?;
        self.create(
            &access,
            Creation { repository: &repository, options: &options, every: Some(schedule.every), progress },
        )
        .await
    }

    /// `heard`: when the node of the job was last seen up.
    async fn clean_up(&self, heard: &mut Instant) -> Result<()> {
        let metadata = self.handle.metadata();
        let Some(job) = &metadata.backups.job else {
            *heard = Instant::now();
            let left =
                metadata.volumes_on(self.handle.me()).find(|it| it.task.is_none() && it.snapshot(SNAPSHOT).is_some());
            let Some(name) = left.map(|volume| volume.name.clone()) else { return Ok(()) };
            if self.latest().await?.backups.job.is_none() {
                self.commit(Command::ChangeVolume { name, change: VolumeChange::DeleteSnapshot(SNAPSHOT.into()) })
                    .await?;
            }
            return Ok(());
        };
        if self.handle.views.is_up(job.node) && metadata.nodes.contains_key(&job.node) {
            *heard = Instant::now();
        }
        let died_here = job.node == self.handle.me() && self.working.try_write().is_ok();
        if died_here || self.leads() && heard.elapsed() > PATIENCE {
            let reason = format!("{} stopped or lost contact during the {}", self.name_of(job.node), job.kind.as_str());
            self.change(BackupChange::End(job.id, BackupOutcome::Failed(reason))).await?;
        }
        Ok(())
    }
}
