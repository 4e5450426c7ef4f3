//! Files that clients send in parts, until they are imported or abandoned.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base::ErrorCode;
use images::Scratch;
use rpc::OpError;
use tokio::sync::Mutex;

use super::ImageHost;

const UPLOADS_MAX: usize = 64;
const ABANDONED_AFTER: Duration = Duration::from_secs(300);

/// Its lock is held while a part is written. None before the first part, and after a failure.
type Upload = Arc<Mutex<Option<Scratch>>>;

/// By id, with the time of the last part.
#[derive(Default)]
pub(super) struct Uploads(Mutex<BTreeMap<String, (Upload, Instant)>>);

impl Uploads {
    async fn touch(&self, id: &str) -> Result<Upload, OpError> {
        let mut all = self.0.lock().await;
        if all.len() >= UPLOADS_MAX && !all.contains_key(id) {
            let message = format!("this node has {UPLOADS_MAX} unfinished uploads");
            return Err(OpError::new(ErrorCode::Busy, message).hint("try again in five minutes, or use another node"));
        }
        let (upload, touched) = all.entry(id.to_owned()).or_insert_with(|| (Upload::default(), Instant::now()));
        *touched = Instant::now();
        Ok(upload.clone())
    }

    pub async fn take(&self, id: &str) -> Result<Scratch, OpError> {
        let (upload, _) = self.0.lock().await.remove(id).ok_or_else(|| unknown(id))?;
        upload.lock().await.take().ok_or_else(|| unknown(id))
    }

    pub async fn expire(&self) {
        self.0.lock().await.retain(|_, (_, touched)| touched.elapsed() < ABANDONED_AFTER);
    }
}

impl ImageHost {
    /// A part that cannot be written ends its upload, which frees the space at once.
    pub(super) async fn write_part(self, id: String, offset: u64, data: Vec<u8>) -> Result<u64, OpError> {
        let mut upload = self.uploads.touch(&id).await?.lock_owned().await;
        let written = if upload.is_none() && offset > 0 {
            Err(unknown(&id))
        } else {
            let write = self.on_disk(move |store| {
                let mut file = upload.take().map_or_else(|| store.scratch(), Ok)?;
                file.write_at(offset, &data)?;
                Ok(upload.insert(file).bytes())
            });
            write
                .await
                .map_err(|error| OpError { message: format!("cannot store the upload: {}", error.message), ..error })
        };
        if written.is_err() {
            self.uploads.0.lock().await.remove(&id);
        }
        written
    }
}

fn unknown(id: &str) -> OpError {
    OpError::new(ErrorCode::NotFound, format!("this node has no upload {id:?}"))
        .hint("it has expired or was imported, or the node was restarted: send it again from the beginning")
}
