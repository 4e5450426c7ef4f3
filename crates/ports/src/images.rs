//! What the operations on images need of the node that took the call.

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, StreamExt};
use rpc::OpError;

use crate::NoHosts;

/// Where an image comes from. Not `Debug`, because of the password.
pub enum ImageOrigin {
    /// With a user name and password.
    Registry {
        login: Option<(String, String)>,
        insecure: bool,
    },
    Upload {
        upload: String,
        tag: Option<String>,
        fingerprint: Option<String>,
    },
}

/// An image to be imported.
pub struct ImageImport {
    pub name: String,
    /// The reference to pull, or a description of the upload.
    pub source: String,
    pub origin: ImageOrigin,
}

/// How an import goes.
pub enum ImportStep {
    Working {
        step: String,
        done_bytes: u64,
        total_bytes: Option<u64>,
    },
    /// The name is in this node's copy of the cluster's state.
    Done {
        changed: bool,
        warning: Option<String>,
    },
}

/// Imports images.
pub trait Images: Send + Sync {
    /// Stores a part of an upload, and returns the length of the whole so far.
    fn upload(&self, upload: String, offset: u64, data: Vec<u8>) -> BoxFuture<'static, Result<u64, OpError>>;
    /// Ends with [`ImportStep::Done`] or an error. Dropping the stream cancels the import.
    fn import(&self, import: ImageImport) -> BoxStream<'static, Result<ImportStep, OpError>>;
}

impl Images for NoHosts {
    fn upload(&self, _: String, _: u64, _: Vec<u8>) -> BoxFuture<'static, Result<u64, OpError>> {
        Box::pin(std::future::ready(no_disk()))
    }

    fn import(&self, _: ImageImport) -> BoxStream<'static, Result<ImportStep, OpError>> {
        stream::iter([no_disk()]).boxed()
    }
}

fn no_disk<T>() -> Result<T, OpError> {
    Err(OpError::failed_precondition("this node stores no images"))
}
