//! Opens the directories and buckets that hold backups or tiered records.

use std::path::{Path, PathBuf};

use async_trait::async_trait;
use backup::{Location, S3Options, Store};
use base::ErrorCode;
use workers::{Failure, Result};

use crate::mounts::{Storage, storage_of};

const SERVICE_REMEDY: &str = "use S3 or /var/backups/muster, or give another directory to the user muster and allow it with \
                              `ReadWritePaths=` in `sudo systemctl edit muster`";

#[derive(Clone)]
pub(super) struct Stores {
    /// Without symbolic links.
    pub data_dir: PathBuf,
    /// The node is the packaged service, whose sandbox allows few directories.
    pub is_service: bool,
}

#[async_trait]
impl workers::ports::Stores for Stores {
    async fn open(&self, name: String, options: S3Options, create: bool) -> Result<Store> {
        if let Location::Directory(path) = Location::parse(&name)? {
            let node = self.clone();
            let refusal = tokio::task::spawn_blocking(move || node.refusal(&path, create)).await.ok().flatten();
            refusal.map_or(Ok(()), |message| Err(Failure::new(ErrorCode::InvalidArgument, message)))?;
        }
        Ok(Store::at(&name, &options, create).await?)
    }
}

impl Stores {
    fn refusal(&self, path: &Path, create: bool) -> Option<String> {
        let (shown, storage) = (path.display(), storage_of(path));
        if storage == Storage::PrivateTmp {
            return Some(format!(
                "the service has a private {shown}, which is deleted when it stops; {SERVICE_REMEDY}"
            ));
        }
        if create && path.starts_with(&self.data_dir) {
            return Some(
                "the store is inside the node's data directory, and would be lost with it; choose another".into(),
            );
        }
        if !create || !self.is_service || storage == Storage::Remote {
            return None;
        }
        let existing = path.ancestors().find(|dir| dir.exists())?;
        let error = rustix::fs::access(existing, rustix::fs::Access::WRITE_OK).err()?;
        Some(format!("the service cannot write to {shown}: {error}; {SERVICE_REMEDY}"))
    }
}
