//! An import from its request to its second copy. It lasts only as long as somebody reads its progress.

use std::sync::Arc;
use std::time::Duration;

use compute::ImageRef;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use images::{Built, Job, Remote, Status};
use metadata::{ImageChange, ImageRecord};
use operations::{ImageImport, ImageOrigin, Images, ImportStep};
use rpc::OpError;
use runtime::Clock;
use tokio_util::task::AbortOnDropHandle;

use super::ImageHost;

const PROGRESS_EVERY: Duration = Duration::from_millis(250);

/// Cancels its job when dropped.
struct Watched(Arc<Job>);

impl Drop for Watched {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

enum Converted {
    New {
        built: Built,
        fingerprint: Option<String>,
    },
    /// The name stands for it already.
    Known(ImageRef),
}

impl Images for ImageHost {
    fn upload(&self, upload: String, offset: u64, data: Vec<u8>) -> BoxFuture<'static, Result<u64, OpError>> {
        self.clone().write_part(upload, offset, data).boxed()
    }

    fn import(&self, import: ImageImport) -> BoxStream<'static, Result<ImportStep, OpError>> {
        let job = Watched(Arc::default());
        job.0.begin("waiting for other imports", None);
        // A task, so that a client which stops reading holds no lock.
        let task = AbortOnDropHandle::new(tokio::spawn(self.clone().run(import, job.0.clone())));
        let steps = stream::unfold(Some((task, job)), |state| async move {
            let (mut task, job) = state?;
            if let Ok(ended) = tokio::time::timeout(PROGRESS_EVERY, &mut task).await {
                let lost = |error| Err(OpError::new(base::ErrorCode::Internal, format!("its {error}")));
                return Some((ended.unwrap_or_else(lost), None));
            }
            let Status { step, done_bytes, total_bytes } = job.0.status();
            Some((Ok(ImportStep::Working { step, done_bytes, total_bytes }), Some((task, job))))
        });
        steps.boxed()
    }
}

impl ImageHost {
    async fn run(self, import: ImageImport, job: Arc<Job>) -> Result<ImportStep, OpError> {
        let (name, source) = (import.name.clone(), import.source.clone());
        let before = self.handle.metadata().images.get(&name).map(|record| record.image.clone());
        let image = match self.convert(import, job.clone()).await? {
            Converted::Known(image) => image,
            Converted::New { built, fingerprint } => {
                job.begin("storing it", None);
                let _uncollected = self.collection.read().await;
                let image = self.on_disk(|store| built.store(store)).await?;
                let record =
                    Box::new(ImageRecord { image: image.clone(), source, fingerprint, imported: Clock.now().wall });
                self.record(ImageChange::Put { name: name.clone(), record, node: self.handle.me() }).await?;
                tracing::info!(name, digest = image.digest, bytes = image.bytes, "image imported");
                image
            }
        };
        job.begin("copying it to a second node", None);
        let warning = self.replicate(&image).await.err();
        let warning = warning.map(|reason| format!("the image has no second copy yet ({reason}); muster keeps trying"));
        Ok(ImportStep::Done { changed: before != Some(image), warning })
    }

    async fn convert(&self, import: ImageImport, job: Arc<Job>) -> Result<Converted, OpError> {
        match import.origin {
            ImageOrigin::Upload { upload, tag, fingerprint } => {
                let file = self.uploads.take(&upload).await?;
                let _turn = self.import_turns.acquire().await;
                let built = self.on_disk(move |store| images::import(store, file, tag.as_deref(), &job)).await?;
                Ok(Converted::New { built, fingerprint })
            }
            ImageOrigin::Registry { login, insecure } => {
                let _turn = self.import_turns.acquire().await;
                let metadata = self.handle.metadata();
                let available =
                    |record: &&ImageRecord| metadata.image_holders(&record.image.digest).any(|node| self.is_up(node));
                let known = metadata.images.get(&import.name).filter(available).cloned();
                let pull = self.on_disk(move |store| {
                    let remote = Remote::find(&import.source, login, insecure, &job)?;
                    let fingerprint = Some(remote.digest().to_owned());
                    match known {
                        Some(known) if known.fingerprint == fingerprint => Ok(Converted::Known(known.image)),
                        _ => Ok(Converted::New { built: remote.pull(store)?, fingerprint }),
                    }
                });
                pull.await
            }
        }
    }
}
