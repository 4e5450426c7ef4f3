//! Images on this host: imports, and copies to and from other nodes.

mod copies;
mod imports;
mod upkeep;
mod uploads;

use std::sync::Arc;

use base::limits::REQUEST_DEADLINE_DEFAULT;
use base::{ErrorCode, GroupId, NodeId};
use engine::{Reply, Request, RequestError, Target};
use images::Store;
use metadata::{Command, CommandResult, ImageChange, Metadata};
use rpc::OpError;
use tokio::sync::{RwLock, Semaphore, oneshot};

use super::VmHost;
use crate::error::NodeError;
use crate::handle::NodeHandle;
use crate::services::Services;
use crate::tasks;

/// In the data directory.
pub(crate) const DIRECTORY: &str = "vm-images";
/// Imports that one node works on at once; others wait.
const IMPORTS_MAX: usize = 2;

/// Clones share everything.
#[derive(Clone)]
struct ImageHost {
    handle: NodeHandle,
    services: Services,
    store: Store,
    uploads: Arc<uploads::Uploads>,
    import_turns: Arc<Semaphore>,
    fetches: Arc<copies::Fetches>,
    /// Held for reading from when a file is stored until the cluster knows of it, and for writing while files are removed.
    collection: Arc<RwLock<()>>,
}

pub(super) fn serve(host: &VmHost<'_>) -> Result<Arc<dyn operations::Images>, NodeError> {
    let root = std::path::absolute(host.config.data_dir.join(DIRECTORY))
        .map_err(|error| NodeError::Start { what: "the store of images", reason: error.to_string() })?;
    let images = ImageHost {
        handle: host.handle.clone(),
        services: host.services.clone(),
        store: Store::open(root),
        uploads: Arc::default(),
        import_turns: Arc::new(Semaphore::new(IMPORTS_MAX)),
        fetches: Arc::default(),
        collection: Arc::default(),
    };
    images.serve_peers();
    let source = images.clone();
    host.vmm.set_image_source(Box::new(move |image, progress| Box::pin(source.clone().for_vm(image, progress))));
    tasks::start(host.tree, "vms/images", images.clone().upkeep())?;
    Ok(Arc::new(images))
}

impl ImageHost {
    /// The cluster's state with everything that was committed before the call.
    async fn latest(&self) -> Result<Arc<Metadata>, OpError> {
        self.handle.request_within(REQUEST_DEADLINE_DEFAULT, Target::Here, Request::Barrier).await.map_err(refused)?;
        Ok(self.handle.metadata())
    }

    /// Returns once this node has applied the change.
    async fn record(&self, change: ImageChange) -> Result<(), OpError> {
        let (leader, command) = (Target::Leader(GroupId::META), Request::Command(Command::ChangeImages { change }));
        match self.handle.request_within(REQUEST_DEADLINE_DEFAULT, leader, command).await.map_err(refused)? {
            Reply::Command { result: CommandResult::Refused { code, message }, .. } => Err(OpError::new(code, message)),
            _ => self.latest().await.map(drop),
        }
    }

    /// Works on the store in a thread of its own. A blocking task of the runtime would make a stopping node wait for it.
    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> Result<T, images::Error> + Send + 'static,
    ) -> Result<T, OpError> {
        let (store, (answer, answered)) = (self.store.clone(), oneshot::channel());
        std::thread::Builder::new()
            .name("images".into())
            .spawn(move || drop(answer.send(work(&store))))
            .map_err(|error| failed(error.into()))?;
        let panicked =
            |_| OpError::new(ErrorCode::Internal, "work on an image panicked").hint(rpc::remedy(ErrorCode::Internal));
        answered.await.map_err(panicked)?.map_err(failed)
    }

    fn is_up(&self, node: NodeId) -> bool {
        self.handle.views.is_up(node)
    }

    fn name_of(&self, node: NodeId) -> String {
        self.handle.metadata().name_of(node, &node.to_string()).to_owned()
    }
}

fn refused(error: RequestError) -> OpError {
    OpError::new(error.code, error.message)
}

fn failed(error: images::Error) -> OpError {
    OpError::new(error.code(), error.to_string())
}
