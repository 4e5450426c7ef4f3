//! Opens the directories and buckets that hold backups or tiered records.

use std::path::PathBuf;

use async_trait::async_trait;
use backup::{Location, S3Options, Store};
use base::ErrorCode;
use workers::{Failure, Result};

pub(super) struct Stores {
    /// Without symbolic links.
    pub data_dir: PathBuf,
}

#[async_trait]
impl workers::ports::Stores for Stores {
    async fn open(&self, name: String, options: S3Options, create: bool) -> Result<Store> {
        if create && matches!(Location::parse(&name)?, Location::Directory(path) if path.starts_with(&self.data_dir)) {
            let message = "the store is inside the node's data directory, and would be lost with it; choose another";
            return Err(Failure::new(ErrorCode::InvalidArgument, message));
        }
        Ok(Store::at(&name, &options, create).await?)
    }
}
