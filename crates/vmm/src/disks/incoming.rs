//! The files of a volume that comes from a backup or from other nodes, or goes to them.

use std::fs::File;
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::PathBuf;

use super::files;
use crate::Vmm;

/// Pieces of this size that hold only zeros stay holes.
const PIECE_BYTES: usize = 64 << 10;
/// One large sync at the end would hold up those of the node's log.
const UNSYNCED_BYTES_MAX: usize = 16 << 20;

/// A volume being written. If it is not finished, deleting the volume removes what there is.
pub struct IncomingVolume {
    file: File,
    partial: PathBuf,
    disk: PathBuf,
    unsynced_bytes: usize,
}

impl Vmm {
    /// Opens a snapshot, or the volume itself once no guest has it open.
    ///
    /// # Errors
    /// The disk's.
    pub async fn open_volume(&self, id: u64, snapshot: Option<u64>) -> io::Result<File> {
        let path = self.host.volumes.file(id, snapshot);
        if snapshot.is_none() {
            super::store::wait_closed(&path).await?;
        }
        File::open(path)
    }

    /// A nameless file with an empty file system.
    ///
    /// # Errors
    /// The disk's.
    pub async fn format_volume(&self, id: u64, bytes: u64) -> io::Result<File> {
        let root = &self.host.volumes.root;
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(root)?;
        let path = tempfile::TempPath::try_from_path(root.join(format!("empty-{id}")))?;
        files::create_ext4(&path, bytes, true).await?;
        File::open(&path)
    }

    /// Begins the file of a new volume of `bytes`, of which `data_bytes` may take space.
    ///
    /// # Errors
    /// The disk's.
    pub async fn receive_volume(
        &self,
        id: u64,
        snapshot: Option<u64>,
        bytes: u64,
        data_bytes: u64,
    ) -> io::Result<IncomingVolume> {
        self.host.volumes.receive(id, snapshot, bytes, data_bytes).await
    }
}

impl super::VolumeStore {
    /// See [`Vmm::receive_volume`].
    pub(crate) async fn receive(
        &self,
        id: u64,
        snapshot: Option<u64>,
        bytes: u64,
        data_bytes: u64,
    ) -> io::Result<IncomingVolume> {
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(self.directory(id))?;
        IncomingVolume::create(self.file(id, snapshot), bytes, data_bytes).await
    }
}

impl IncomingVolume {
    /// Begins a file that gets the name `disk` when it is finished.
    pub(crate) async fn create(disk: PathBuf, bytes: u64, data_bytes: u64) -> io::Result<IncomingVolume> {
        let partial = disk.with_file_name("partial");
        files::check_space(&disk.with_file_name("."), data_bytes)?;
        Ok(IncomingVolume { file: files::create(&partial, bytes).await?, partial, disk, unsynced_bytes: 0 })
    }

    /// Blocks.
    ///
    /// # Errors
    /// The disk's.
    pub fn write_at(&mut self, offset: u64, data: &[u8]) -> io::Result<()> {
        static ZEROS: [u8; PIECE_BYTES] = [0; PIECE_BYTES];
        files::check_space(&self.partial, data.len() as u64)?;
        for (at, piece) in (offset..).step_by(PIECE_BYTES).zip(data.chunks(PIECE_BYTES)) {
            if *piece != ZEROS[..piece.len()] {
                self.file.write_all_at(piece, at)?;
            }
        }
        self.unsynced_bytes += data.len();
        if self.unsynced_bytes >= UNSYNCED_BYTES_MAX {
            self.unsynced_bytes = 0;
            self.file.sync_data()?;
        }
        Ok(())
    }

    /// Durable on return.
    ///
    /// # Errors
    /// The disk's.
    pub async fn finish(self) -> io::Result<()> {
        files::publish(&self.partial, &self.disk).await
    }
}
