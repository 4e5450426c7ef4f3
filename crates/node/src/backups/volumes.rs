//! A volume is saved from a snapshot, which exists only for that long.

use std::time::Instant;

use backup::Writer;
use base::ErrorCode;
use compute::{VolumeChange, VolumeRecord};
use metadata::{Command, CommandResult};

use super::contents::SavedFile;
use super::files::Source;
use super::job::Progress;
use super::{Backups, Failure, PATIENCE, RETRY_PAUSE, Result};

/// The name of that snapshot. One that is found while no backup runs is deleted.
pub(super) const SNAPSHOT: &str = "muster-backup";

impl Backups {
    /// `None` for a volume that has no file, or no longer exists.
    pub(super) async fn save_volume(
        &self,
        writer: &Writer,
        volume: &VolumeRecord,
        progress: &Progress,
    ) -> Result<Option<SavedFile>> {
        progress.begin(format!("taking a snapshot of volume {}", volume.name));
        if self.handle.metadata().volume_is_lost(volume) {
            progress.flaw(format!("volume {} is not saved: its node was removed from the cluster", volume.name));
            return Ok(None);
        }
        let Some(now) = self.idle(volume).await?.filter(|now| now.succeeded.is_some()) else { return Ok(None) };
        if now.snapshot(SNAPSHOT).is_some() {
            self.change_volume(volume, VolumeChange::DeleteSnapshot(SNAPSHOT.into())).await?;
        }
        let Some(snapshot) = self.change_volume(volume, VolumeChange::Snapshot(SNAPSHOT.into())).await? else {
            return Ok(None);
        };
        progress.begin(format!("saving volume {}", volume.name));
        let transfer = self.open_file(volume.node, Source::Snapshot(volume.id, snapshot)).await?;
        let file = transfer.save(writer, progress).await?;
        self.change_volume(volume, VolumeChange::DeleteSnapshot(SNAPSHOT.into())).await?;
        Ok(Some(file))
    }

    /// The id of the task, once that has succeeded; `None` if the volume is gone.
    async fn change_volume(&self, volume: &VolumeRecord, change: VolumeChange) -> Result<Option<u64>> {
        let began = Instant::now();
        let task = loop {
            if self.idle(volume).await?.is_none() {
                return Ok(None);
            }
            match self.commit(Command::ChangeVolume { name: volume.name.clone(), change: change.clone() }).await {
                Ok(CommandResult::VolumeTask { task }) => break task,
                Ok(_) => return Err(Failure::unexpected()),
                // A user's change came between, or the volume is being cloned.
                Err(failure)
                    if matches!(failure.0.code, ErrorCode::FailedPrecondition | ErrorCode::NotFound)
                        && began.elapsed() < PATIENCE =>
                {
                    tokio::time::sleep(10 * RETRY_PAUSE).await;
                }
                Err(failure) => return Err(failure),
            }
        };
        let Some(now) = self.idle(volume).await? else { return Ok(None) };
        match now.failure.filter(|failure| failure.task == task) {
            Some(failure) => Err(Failure::new(failure.code, failure.reason)),
            None => Ok(Some(task)),
        }
    }

    /// The volume's record, once it has no task and its node is up.
    async fn idle(&self, volume: &VolumeRecord) -> Result<Option<VolumeRecord>> {
        let mut heard = Instant::now();
        loop {
            let Some(now) = self.handle.metadata().volumes.get(&volume.name).filter(|it| it.id == volume.id).cloned()
            else {
                return Ok(None);
            };
            if self.handle.views.is_up(volume.node) && !self.handle.metadata().volume_is_lost(volume) {
                if now.task.is_none() {
                    return Ok(Some(now));
                }
                heard = Instant::now();
            } else if heard.elapsed() > PATIENCE {
                let node = self.name_of(volume.node);
                let message = format!("{node} does not answer; `--without-volumes` saves everything else");
                return Err(Failure::new(ErrorCode::Unreachable, message));
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}
