//! Lets PostgreSQL's clients call operations.

use std::sync::Arc;

use auth::AccessMode;
use futures::future::BoxFuture;
use rpc::{Invocation, OpError, Output, Pipeline};

use crate::handle::NodeHandle;

pub(crate) struct Backend {
    pub pipeline: Arc<Pipeline<ports::Ports>>,
    pub handle: NodeHandle,
}

impl postgres::Backend for Backend {
    fn access_mode(&self) -> AccessMode {
        self.handle.metadata().access.mode
    }

    fn has_user(&self, name: &str) -> bool {
        self.handle.metadata().access.users.contains_key(name)
    }

    fn invoke(&self, invocation: Invocation) -> BoxFuture<'_, Result<Output, OpError>> {
        Box::pin(self.pipeline.invoke(invocation))
    }
}
