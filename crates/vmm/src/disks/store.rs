//! Where the volumes of a host are, and who may touch them.
//!
//! ```text
//! volumes/ID/disk         the volume: a sparse raw file with ext4
//! volumes/ID/snapshot-N   a copy of it
//! volumes/ID/partial      what a task is writing
//! volumes/ID/finished     the id of the last task that was carried out
//! ```

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use compute::VolumeMount;
use parking_lot::Mutex;
use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

use super::exports::Exports;
use super::{Disk, files};

/// How long a VM from which a volume was detached may take to stop.
const CLOSED_WITHIN: Duration = Duration::from_secs(120);
pub(super) const POLL: Duration = Duration::from_millis(20);

pub(crate) struct VolumeStore {
    pub(super) root: PathBuf,
    pub(crate) exports: Exports,
    locks: Mutex<BTreeMap<Key, Arc<tokio::sync::Mutex<()>>>>,
}

/// What one task uses at a time.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    Volume(u64),
    Monitor(base::VmId),
}

/// While it exists, no other task works on the volume and no other VM starts with it.
#[derive(Debug)]
pub(crate) struct Reservation {
    pub(crate) id: u64,
    _guard: OwnedMutexGuard<()>,
}

impl VolumeStore {
    /// Waits for a VM's second monitor, which serves one client at a time.
    pub(crate) async fn monitor_turn(&self, vm: base::VmId) -> OwnedMutexGuard<()> {
        self.lock(Key::Monitor(vm)).await
    }

    pub(crate) fn new(root: PathBuf) -> VolumeStore {
        VolumeStore { root, exports: Exports::new(), locks: Mutex::default() }
    }

    pub(super) fn directory(&self, id: u64) -> PathBuf {
        self.root.join(id.to_string())
    }

    /// The file of a volume, or of one of its snapshots.
    pub(crate) fn file(&self, id: u64, snapshot: Option<u64>) -> PathBuf {
        self.directory(id).join(snapshot.map_or("disk".to_owned(), |snapshot| format!("snapshot-{snapshot}")))
    }

    /// The ids of the snapshots that a volume has on this host.
    pub(crate) fn snapshots(&self, id: u64) -> Vec<u64> {
        let files = std::fs::read_dir(self.directory(id)).into_iter().flatten().flatten();
        files.filter_map(|file| file.file_name().to_str()?.strip_prefix("snapshot-")?.parse().ok()).collect()
    }

    pub(crate) async fn reserve(&self, id: u64) -> Reservation {
        Reservation { id, _guard: self.lock(Key::Volume(id)).await }
    }

    pub(super) async fn lock(&self, key: Key) -> OwnedMutexGuard<()> {
        let lock = {
            let mut locks = self.locks.lock();
            locks.retain(|_, lock| Arc::strong_count(lock) > 1);
            locks.entry(key).or_default().clone()
        };
        lock.lock_owned().await
    }

    /// A replicated volume as a disk. Waits until it answers.
    pub(super) async fn attach_export(
        &self,
        grant: compute::VolumeGrant,
        number: usize,
        serial: &str,
    ) -> io::Result<Disk> {
        self.exports.server().await.await_available(grant).await?;
        Ok(self.export(grant, number, serial).await)
    }

    /// The same without waiting.
    pub(super) async fn export(&self, grant: compute::VolumeGrant, number: usize, serial: &str) -> Disk {
        let volume = Some(self.reserve(grant.volume).await);
        Disk {
            read_only: !grant.writes,
            volume,
            is_export: true,
            ..Disk::writable(crate::shim::exports::path(number), serial)
        }
    }

    /// The volume as a disk. Waits for a copy that is being made of it.
    pub(super) async fn attach(&self, mount: &VolumeMount, serial: &str) -> io::Result<Disk> {
        let (volume, path) = (Some(self.reserve(mount.id).await), self.file(mount.id, None));
        open(&path)?;
        if !mount.read_only {
            wait_closed(&path).await?;
            files::check_space(&path, 0)?;
        }
        Ok(Disk { read_only: mount.read_only, volume, ..Disk::writable(path, serial) })
    }
}

pub(super) fn open(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).open(path).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => {
            let message = format!("the file {} is missing; put it back, or restore a snapshot", path.display());
            io::Error::new(error.kind(), message)
        }
        _ => error,
    })
}

/// Whether a hypervisor has the file open. QEMU locks some bytes of it, which also keeps a second writer out.
pub(super) fn is_open(path: &Path) -> io::Result<bool> {
    match fcntl_lock(open(path)?, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(false),
        Err(Errno::AGAIN | Errno::ACCESS) => Ok(true),
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn wait_closed(path: &Path) -> io::Result<()> {
    let deadline = Instant::now() + CLOSED_WITHIN;
    while is_open(path)? {
        if Instant::now() > deadline {
            return Err(io::Error::other("another VM still has it open; try again once that one has stopped"));
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}
