//! Carries out the tasks of volumes. A task that was interrupted anywhere can be run again.

use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use base::ErrorCode;
use compute::{VolumeChange, VolumeWork};

use super::copy::{CopyProgress, copy};
use super::live::{Holder, Writer};
use super::{files, store};
use crate::Vmm;

const PARTIAL: &str = "partial";
const FINISHED: &str = "finished";

impl Vmm {
    /// Carries out a task, unless that was done before. Durable on return.
    ///
    /// # Errors
    /// What to tell the user.
    pub async fn change_volume(&self, work: &VolumeWork, progress: &CopyProgress) -> Result<(), (ErrorCode, String)> {
        let store = &self.host.volumes;
        let _reserved = store.reserve(work.source.id).await;
        let job = Job { vmm: self, work, progress, directory: store.directory(work.volume.id) };
        let Err(error) = job.run_once().await else { return Ok(()) };
        if let Err(error) = files::remove(&job.directory.join(PARTIAL)).await {
            tracing::warn!(volume = work.volume.name, %error, "cannot remove an incomplete copy");
        }
        let code = if files::is_full(&error) { ErrorCode::DiskFull } else { ErrorCode::FailedPrecondition };
        Err((code, format!("{} failed: {}", work.task.change.state(), files::explain(&error))))
    }

    /// The file of a volume or snapshot, and how many bytes it takes if it exists.
    #[must_use]
    pub fn volume_file(&self, id: u64, snapshot: Option<u64>) -> (PathBuf, Option<u64>) {
        let path = self.host.volumes.file(id, snapshot);
        let used = path.metadata().ok().map(|file| file.blocks() * 512);
        (path, used)
    }

    /// The ids of the volumes that have files on this host.
    #[must_use]
    pub fn volume_ids(&self) -> Vec<u64> {
        let entries = std::fs::read_dir(&self.host.volumes.root).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
    }

    /// Free bytes where volumes are stored.
    #[must_use]
    pub fn volume_space(&self) -> u64 {
        self.host.volumes.root.ancestors().find_map(|path| files::free_bytes(path).ok()).unwrap_or(0)
    }
}

struct Job<'a> {
    vmm: &'a Vmm,
    work: &'a VolumeWork,
    progress: &'a CopyProgress,
    directory: PathBuf,
}

impl Job<'_> {
    /// The report of an earlier process may still arrive. A VM could then write what a second run would destroy.
    async fn run_once(&self) -> io::Result<()> {
        let (task, marker) = (&self.work.task, self.directory.join(FINISHED));
        let finished = std::fs::read_to_string(&marker).ok().and_then(|text| text.parse().ok());
        if finished == Some(task.id) {
            return Ok(());
        }
        self.run().await?;
        if !task.change.frees_space()
            && let Err(error) = crate::durable::replace(&marker, task.id.to_string().as_bytes())
        {
            tracing::warn!(volume = self.work.volume.name, %error, "cannot note that a task is finished");
        }
        Ok(())
    }

    async fn run(&self) -> io::Result<()> {
        let (store, volume) = (&self.vmm.host.volumes, &self.work.volume);
        let (disk, partial) = (store.file(volume.id, None), self.directory.join(PARTIAL));
        if volume.succeeded.is_none() && !self.work.task.change.frees_space() {
            if disk.try_exists()? {
                return files::sync(&self.directory).await;
            }
            std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        }
        match &self.work.task.change {
            VolumeChange::Create { size_mib, .. } => {
                files::check_space(&self.directory, 0)?;
                files::create_ext4(&partial, size_mib << 20, true).await?;
                files::publish(&partial, &disk).await
            }
            VolumeChange::Clone { snapshot, .. } => {
                self.copy(snapshot.as_deref(), &partial).await?;
                files::publish(&partial, &disk).await
            }
            VolumeChange::Grow(mib) => match self.writer(&disk).await? {
                Some(mut writer) => writer.grow(&disk, mib << 20).await,
                None => files::grow(&disk, mib << 20).await,
            },
            VolumeChange::Snapshot(_) => {
                self.copy(None, &partial).await?;
                files::publish(&partial, &store.file(volume.id, Some(self.work.task.id))).await
            }
            VolumeChange::Restore(snapshot) => {
                files::unless_missing(store::wait_closed(&disk).await)?;
                self.copy(Some(snapshot), &partial).await?;
                files::grow(&partial, volume.size_mib << 20).await?;
                files::publish(&partial, &disk).await
            }
            VolumeChange::DeleteSnapshot(snapshot) => {
                files::remove(&self.snapshot_file(snapshot)?).await?;
                files::unless_missing(files::sync(&self.directory).await)
            }
            VolumeChange::Convert { .. } => unreachable!("a conversion is no task of one host"),
            VolumeChange::Delete => {
                files::unless_missing(store::wait_closed(&disk).await)?;
                files::unless_missing(tokio::fs::remove_dir_all(&self.directory).await)?;
                files::unless_missing(files::sync(&store.root).await)
            }
        }
    }

    fn snapshot_file(&self, name: &str) -> io::Result<PathBuf> {
        let source = &self.work.source;
        let snapshot = source.snapshot(name).ok_or_else(|| io::Error::other(format!("there is no snapshot {name}")))?;
        Ok(self.vmm.host.volumes.file(source.id, Some(snapshot.id)))
    }

    async fn copy(&self, snapshot: Option<&str>, target: &Path) -> io::Result<()> {
        if let Some(snapshot) = snapshot {
            return copy(store::open(&self.snapshot_file(snapshot)?)?, target, self.progress).await;
        }
        let disk = self.vmm.host.volumes.file(self.work.source.id, None);
        if let Some(mut writer) = self.writer(&disk).await? {
            match writer.copy(&disk, target, self.progress).await {
                // The VM has ended meanwhile, and cannot start again before this task ends.
                Err(_) if writer.has_ended().await => store::wait_closed(&disk).await?,
                outcome => return outcome,
            }
        }
        copy(store::open(&disk)?, target, self.progress).await
    }

    /// The running VM that writes to `disk`. With none, the file does not change until this task ends.
    async fn writer(&self, disk: &Path) -> io::Result<Option<Writer<'_>>> {
        if !store::is_open(disk)? {
            return Ok(None);
        }
        match Writer::find(self.vmm, &self.work.users, self.work.source.id).await {
            Holder::Writer(writer) => Ok(Some(writer)),
            Holder::Readers => Ok(None),
            Holder::Unknown => store::wait_closed(disk).await.map(|()| None),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use base::{NodeId, Wall};
    use compute::{VolumeMount, VolumeRecord, VolumeSnapshot, VolumeTask};

    use super::*;

    async fn run(vmm: &Vmm, task: u64, change: VolumeChange) -> Result<(), (ErrorCode, String)> {
        let volume = VolumeRecord {
            replication: None,
            draft: None,
            owner: None,
            id: 1,
            name: "data".into(),
            node: NodeId(1),
            size_mib: 16,
            created: Wall(0),
            snapshots: vec![VolumeSnapshot { id: 2, name: "old".into(), size_mib: 16, created: Wall(0), group: None }],
            task: None,
            failure: None,
            succeeded: (task > 1).then_some(1),
            unclean: None,
        };
        let work = VolumeWork { task: VolumeTask { id: task, change }, source: volume.clone(), volume, users: vec![] };
        vmm.change_volume(&work, &CopyProgress::default()).await
    }

    #[tokio::test]
    async fn repeated_tasks_and_missing_files_destroy_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let vmm = Vmm::new(crate::VmmConfig::new(folder.path(), "n"), tokio::sync::mpsc::channel(1).0).unwrap();
        let disk = vmm.volume_file(1, None).0;
        let swap = |new: u8| {
            let (file, mut old) = (store::open(&disk).unwrap(), [0]);
            file.read_exact_at(&mut old, 0).unwrap();
            file.write_all_at(&[new], 0).unwrap();
            old[0]
        };
        let create =
            || run(&vmm, 1, VolumeChange::Create { node: NodeId(1), size_mib: 16, owner: None, replicas: None });
        let restore = |task| run(&vmm, task, VolumeChange::Restore("old".into()));
        create().await.unwrap();
        swap(1);
        std::fs::write(disk.with_file_name(PARTIAL), "left by a crash").unwrap();
        run(&vmm, 2, VolumeChange::Snapshot("old".into())).await.unwrap();
        create().await.unwrap();
        assert_eq!(swap(2), 1);
        restore(3).await.unwrap();
        assert_eq!(swap(3), 1);
        restore(3).await.unwrap();
        assert_eq!(swap(4), 3);

        std::fs::remove_file(&disk).unwrap();
        assert!(run(&vmm, 4, VolumeChange::Grow(32)).await.unwrap_err().1.contains("is missing"));
        let mount = VolumeMount { name: "data".into(), id: 1, path: "/data".into(), read_only: false, nocopy: None };
        assert!(vmm.host.volumes.attach(&mount, "vol0").await.is_err() && !disk.exists());
        restore(5).await.unwrap();
        assert_eq!(swap(5), 1);
        for _ in 0..2 {
            run(&vmm, 6, VolumeChange::Delete).await.unwrap();
            assert!(vmm.volume_ids().is_empty());
        }
    }
}
