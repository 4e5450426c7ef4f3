//! The image files of this host: names for new ones, copies on other nodes, and the removal of unused ones.

mod copies;
mod scrubber;
mod upkeep;

use std::sync::Arc;

use base::limits::REQUEST_DEADLINE_DEFAULT;
use base::simulation::{Plant, planted};
use compute::ImageRef;
use metadata::{Command, ImageChange, ImageRecord, Metadata};
use tokio::sync::RwLock;

use crate::ports::{Files, Ports};
use crate::{Context, Result, Services};

/// The worker for images.
pub struct Images {
    context: Context,
    services: Services,
    files: Arc<dyn Files>,
    fetches: copies::Fetches,
    /// Held for reading from when a file is stored until the cluster knows of it, and for writing while files are removed.
    collection: RwLock<()>,
}

impl Images {
    pub(crate) fn serve(context: &Context, services: &Services, ports: &Ports) -> Arc<Images> {
        let images = Arc::new(Images {
            context: context.clone(),
            services: services.clone(),
            files: ports.files.clone(),
            fetches: copies::Fetches::default(),
            collection: RwLock::default(),
        });
        images.serve_peers();
        images
    }

    /// Has `store` put a new file on this host, and gives it a name. No collection removes the file in between.
    ///
    /// # Errors
    /// Those of `store`; the cluster's refusal.
    pub async fn add(
        &self,
        name: String,
        source: String,
        fingerprint: Option<String>,
        store: impl Future<Output = Result<ImageRef>>,
    ) -> Result<ImageRef> {
        let no_collection = self.collection.read().await;
        let _no_collection = (!planted(Plant::ImageCollectedDuringImport)).then_some(no_collection);
        let mut image = store.await?;
        let version = self.context.core.metadata().cluster_version;
        if version < base::ClusterVersion::V5 {
            image.config.volumes = None;
        }
        if version < image.since() {
            image.config.health = None;
        }
        let imported = self.context.now().wall;
        let record = Box::new(ImageRecord { image: image.clone(), source, fingerprint, imported });
        self.record(ImageChange::Put { name: name.clone(), record, node: self.context.me() }).await?;
        tracing::info!(name, digest = image.digest, bytes = image.bytes, "image imported");
        Ok(image)
    }

    /// Waits for a collection that is under way. That one may have decided on an older state, in which a file was not needed.
    pub(crate) async fn await_collection(&self) {
        drop(self.collection.read().await);
    }

    async fn latest(&self) -> Result<Arc<Metadata>> {
        self.context.latest(REQUEST_DEADLINE_DEFAULT).await
    }

    /// Returns once this node has applied the change.
    async fn record(&self, change: ImageChange) -> Result<()> {
        self.context.commit(REQUEST_DEADLINE_DEFAULT, Command::ChangeImages { change }).await?;
        self.latest().await?;
        Ok(())
    }
}
