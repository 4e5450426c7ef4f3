//! Imports an image from an upload or a registry. An import lasts only as long as its caller reads its progress.

mod templates;
mod uploads;

use std::sync::Arc;
use std::time::Duration;

use base::ErrorCode;
use compute::ImageRef;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use images::{Built, Job, Remote, Status};
use metadata::ImageRecord;
use ports::{ImageImport, ImageOrigin, ImportStep};
use rpc::OpError;
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;

use self::uploads::Uploads;
use crate::handle::NodeHandle;
use crate::image_store::ImageStore;

/// Imports that one node works on at once; others wait.
const IMPORTS_MAX: usize = 2;
const PROGRESS_EVERY: Duration = Duration::from_millis(250);

/// Clones share everything.
#[derive(Clone)]
pub(crate) struct Imports {
    handle: NodeHandle,
    images: Arc<workers::Images>,
    store: ImageStore,
    uploads: Arc<Uploads>,
    turns: Arc<Semaphore>,
    /// A second save of a VM would continue the programs that its suspension has halted.
    saving: Arc<tokio::sync::Mutex<()>>,
}

struct CancelOnDrop(Arc<Job>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

enum Converted {
    New {
        built: Built,
        fingerprint: Option<String>,
    },
    /// The name stands for this image already.
    Known(ImageRef),
}

impl ports::Images for Imports {
    fn upload(&self, upload: String, offset: u64, data: Vec<u8>) -> BoxFuture<'static, Result<u64, OpError>> {
        self.uploads.clone().write_part(self.store.clone(), upload, offset, data).boxed()
    }

    fn import(&self, import: ImageImport) -> BoxStream<'static, Result<ImportStep, OpError>> {
        let job = CancelOnDrop(Arc::default());
        job.0.begin("waiting for other imports", None);
        // A task, so that a client which stops reading holds no lock.
        let task = AbortOnDropHandle::new(tokio::spawn(self.clone().run(import, job.0.clone())));
        let steps = stream::unfold(Some((task, job)), |state| async move {
            let (mut task, job) = state?;
            if let Ok(ended) = tokio::time::timeout(PROGRESS_EVERY, &mut task).await {
                let lost = |error| Err(OpError::new(ErrorCode::Internal, format!("its {error}")));
                return Some((ended.unwrap_or_else(lost), None));
            }
            let Status { step, done_bytes, total_bytes } = job.0.status();
            Some((Ok(ImportStep::Working { step, done_bytes, total_bytes }), Some((task, job))))
        });
        steps.boxed()
    }
}

impl Imports {
    pub fn new(handle: NodeHandle, images: Arc<workers::Images>, store: ImageStore) -> Imports {
        Imports {
            handle,
            images,
            store,
            uploads: Arc::default(),
            saving: Arc::default(),
            turns: Arc::new(Semaphore::new(IMPORTS_MAX)),
        }
    }

    /// Gives the hypervisor the file of an image, which may have to be fetched first.
    pub fn image_source(&self) -> vmm::ImageSource {
        let imports = self.clone();
        Box::new(move |image, progress| {
            let Imports { images, store, .. } = imports.clone();
            Box::pin(async move {
                let find = || store.0.find(&image.digest, image.bytes);
                if find().is_none() {
                    progress("fetching its image from another node");
                }
                images.fetch_for_vm(&image).await.map_err(|failure| format!("cannot get its image: {failure}"))?;
                find().ok_or_else(|| "cannot get its image: it was deleted meanwhile".into())
            })
        })
    }

    async fn run(self, import: ImageImport, job: Arc<Job>) -> Result<ImportStep, OpError> {
        let name = import.name.clone();
        let source = import.source.clone();
        let before = self.handle.metadata().images.get(&name).map(|record| record.image.clone());
        let image = match self.convert(import, job.clone()).await? {
            Converted::Known(image) => image,
            Converted::New { built, fingerprint } => {
                job.begin("storing it", None);
                self.images.add(name, source, fingerprint, self.store.on_disk(|store| built.store(store))).await?
            }
        };
        job.begin("copying it to a second node", None);
        let warning = self.images.replicate(&image).await.err();
        let warning = warning.map(|reason| format!("the image has no second copy yet ({reason}); muster keeps trying"));
        Ok(ImportStep::Done { changed: before != Some(image), warning })
    }

    async fn convert(&self, import: ImageImport, job: Arc<Job>) -> Result<Converted, OpError> {
        match import.origin {
            ImageOrigin::Upload { upload, tag, fingerprint } => {
                let file = self.uploads.take(&upload).await?;
                let _turn = self.turns.acquire().await;
                let built = self.store.on_disk(move |store| images::import(store, file, tag.as_deref(), &job)).await?;
                Ok(Converted::New { built, fingerprint })
            }
            ImageOrigin::Registry { login, insecure } => {
                let _turn = self.turns.acquire().await;
                let metadata = self.handle.metadata();
                let is_available = |record: &&ImageRecord| {
                    metadata.image_holders(&record.image.digest).any(|node| self.handle.views.is_up(node))
                };
                let known = metadata.images.get(&import.name).filter(is_available).cloned();
                let pull = self.store.on_disk(move |store| {
                    let remote = Remote::find(&import.source, login, insecure, &job)?;
                    let fingerprint = Some(remote.digest().to_owned());
                    match known {
                        Some(known) if known.fingerprint == fingerprint => Ok(Converted::Known(known.image)),
                        _ => Ok(Converted::New { built: remote.pull(store)?, fingerprint }),
                    }
                });
                Ok(pull.await?)
            }
        }
    }
}
