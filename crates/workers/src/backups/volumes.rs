//! A volume is saved from a snapshot, which exists only for that long.

use std::collections::BTreeMap;

use backup::Writer;
use base::simulation::{Plant, planted};
use base::{ErrorCode, Millis, NodeId};
use compute::{VolumeChange, VolumeRecord};
use metadata::{Command, CommandResult, Metadata};
use ports::BACKUP_SNAPSHOT;

use super::contents::SavedFile;
use super::files::save_file;
use super::progress::Progress;
use super::{Backups, PATIENCE};
use crate::retry::Retry;
use crate::transfer::Source;
use crate::{Failure, Result};

const CHANGE_RETRY: Retry = Retry::every(Millis(1_000)).for_at_most(PATIENCE);
const LOOK_EVERY: Millis = Millis(100);

impl Backups {
    /// Saves all volumes that can be saved. Only the store makes it fail.
    pub(super) async fn save_volumes(
        &self,
        writer: &Writer,
        metadata: &Metadata,
        progress: &Progress,
    ) -> Result<BTreeMap<String, SavedFile>> {
        let mut saved = BTreeMap::new();
        // The backup waits only once for each node.
        let mut silent = BTreeMap::<NodeId, Failure>::new();
        for volume in metadata.volumes.values().filter(|volume| !volume.is_cache()) {
            let outcome = match volume.local_node().and_then(|node| silent.get(&node)) {
                Some(failure) => Err(failure.clone()),
                None => self.save_volume(writer, volume, progress).await,
            };
            match outcome {
                Ok(file) => saved.extend(file.map(|file| (volume.name.clone(), file))),
                Err(failure) => {
                    let silent_node = volume.local_node().filter(|node| !self.context.is_up(*node));
                    silent.extend(silent_node.map(|node| (node, failure.clone())));
                    let failure = failure.during(&format!("save volume {}", volume.name));
                    if writer.has_failed() {
                        return Err(failure);
                    }
                    progress.flaw(failure.message.clone());
                    progress.defer(failure);
                }
            }
        }
        Ok(saved)
    }

    /// `None` for a volume that has no file, or no longer exists.
    async fn save_volume(
        &self,
        writer: &Writer,
        volume: &VolumeRecord,
        progress: &Progress,
    ) -> Result<Option<SavedFile>> {
        progress.begin(format!("taking a snapshot of volume {}", volume.name));
        if volume.is_leftover() {
            return Ok(None);
        }
        if self.context.metadata().volume_is_lost(volume) {
            progress.flaw(format!("volume {} is not saved: {}", volume.name, volume.cause_of_loss()));
            return Ok(None);
        }
        let Some(current) = self.await_idle(volume).await? else { return Ok(None) };
        if current.succeeded.is_none() {
            return Ok(None);
        }
        if let Some(leftover) = current.snapshot(BACKUP_SNAPSHOT) {
            if planted(Plant::BackupReusesOldSnapshot) {
                let source = Source::Snapshot { volume: volume.id, snapshot: leftover.id };
                return save_file(self.download(volume.node, source).await?, writer, progress).await.map(Some);
            }
            self.change_volume(volume, VolumeChange::DeleteSnapshot(BACKUP_SNAPSHOT.into())).await?;
        }
        let Some(snapshot) = self.change_volume(volume, VolumeChange::Snapshot(BACKUP_SNAPSHOT.into())).await? else {
            return Ok(None);
        };
        progress.begin(format!("saving volume {}", volume.name));
        // It may have been converted since the backup began.
        let Some(current) = self.await_idle(volume).await? else { return Ok(None) };
        let download = match current.snapshot(BACKUP_SNAPSHOT).and_then(|it| it.group) {
            Some(group) => crate::volumes::mirror::read(&self.context, group).await?,
            None => self.download(current.node, Source::Snapshot { volume: volume.id, snapshot }).await?,
        };
        let file = save_file(download, writer, progress).await?;
        self.change_volume(volume, VolumeChange::DeleteSnapshot(BACKUP_SNAPSHOT.into())).await?;
        Ok(Some(file))
    }

    /// Returns the id of the task once it has succeeded, or `None` if the volume is gone.
    async fn change_volume(&self, volume: &VolumeRecord, change: VolumeChange) -> Result<Option<u64>> {
        let begin_task = || async {
            if self.await_idle(volume).await?.is_none() {
                return Ok(None);
            }
            match self.commit(Command::ChangeVolume { name: volume.name.clone(), change: change.clone() }).await? {
                CommandResult::VolumeTask { task } => Ok(Some(task)),
                _ => Err(Failure::unexpected_reply()),
            }
        };
        // A user's change came between, or the volume is being cloned.
        let is_conflict =
            |failure: &Failure| matches!(failure.code, ErrorCode::FailedPrecondition | ErrorCode::NotFound);
        let Some(task) = CHANGE_RETRY.run(&self.context, is_conflict, begin_task).await? else { return Ok(None) };
        let Some(current) = self.await_idle(volume).await? else { return Ok(None) };
        match current.failure {
            Some(failure) if failure.task == task => Err(Failure::new(failure.code, failure.reason)),
            _ => Ok(Some(task)),
        }
    }

    /// Returns the volume's record once it has no task and its node is up, or `None` if the volume is gone.
    async fn await_idle(&self, volume: &VolumeRecord) -> Result<Option<VolumeRecord>> {
        let mut node_seen = self.context.now().mono;
        loop {
            let metadata = self.context.metadata();
            let Some(current) = metadata.volumes.get(&volume.name).filter(|it| it.id == volume.id) else {
                return Ok(None);
            };
            if current.local_node().is_none_or(|node| self.context.is_up(node)) && !metadata.volume_is_lost(current) {
                if current.task.is_none() && metadata.moving_user(current).is_none() {
                    return Ok(Some(current.clone()));
                }
                node_seen = self.context.now().mono;
            } else if self.context.elapsed(node_seen) > PATIENCE {
                let node = self.name_of(current.node);
                let message = format!("{node} does not answer");
                return Err(Failure::new(ErrorCode::Unreachable, message));
            }
            self.context.sleep(LOOK_EVERY).await;
        }
    }
}
