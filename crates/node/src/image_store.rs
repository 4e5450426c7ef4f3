//! The image files in the data directory, for async callers.

use std::path::Path;

use base::ErrorCode;
use tokio::sync::oneshot;
use workers::{Failure, Result};

use crate::error::NodeError;

/// In the data directory.
const DIRECTORY: &str = "vm-images";

#[derive(Clone)]
pub(crate) struct ImageStore(pub images::Store);

impl ImageStore {
    pub fn open(data_dir: &Path) -> std::result::Result<ImageStore, NodeError> {
        let root = std::path::absolute(data_dir.join(DIRECTORY)).map_err(NodeError::start("the store of images"))?;
        Ok(ImageStore(images::Store::open(root)))
    }

    /// Runs `work` in a thread of its own. A blocking task of the runtime would make a stopping node wait for it.
    pub async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&images::Store) -> std::result::Result<T, images::Error> + Send + 'static,
    ) -> Result<T> {
        let store = self.0.clone();
        let (outcome_tx, outcome_rx) = oneshot::channel();
        std::thread::Builder::new().name("images".into()).spawn(move || drop(outcome_tx.send(work(&store))))?;
        let outcome = outcome_rx.await.map_err(|_| Failure::new(ErrorCode::Internal, "work on an image panicked"))?;
        outcome.map_err(failure)
    }
}

pub(crate) fn failure(error: images::Error) -> Failure {
    Failure::new(error.code(), error.to_string())
}
