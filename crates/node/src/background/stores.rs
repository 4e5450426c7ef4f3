//! Opens the directories and buckets that hold backups.

use std::path::PathBuf;

use backup::{Location, S3Options, Store};
use base::ErrorCode;
use futures::future::BoxFuture;
use workers::{Failure, Result};

pub(super) struct Stores {
    /// Without symbolic links.
    pub data_dir: PathBuf,
}

impl workers::ports::Stores for Stores {
    fn open(&self, name: String, options: S3Options, create: bool) -> BoxFuture<'_, Result<Store>> {
        Box::pin(async move {
            if create
                && matches!(Location::parse(&name)?, Location::Directory(path) if path.starts_with(&self.data_dir))
            {
                let message =
                    "the store is inside the node's data directory, and would be lost with it; choose another";
                return Err(Failure::new(ErrorCode::InvalidArgument, message));
            }
            Ok(Store::at(&name, &options, create).await?)
        })
    }
}
