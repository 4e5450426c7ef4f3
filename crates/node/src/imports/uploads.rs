//! Files that clients send in parts, until they are imported or abandoned.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::ErrorCode;
use images::Scratch;
use rpc::OpError;
use tokio::sync::Mutex;
use tokio_util::task::AbortOnDropHandle;

use crate::image_store::ImageStore;

const UPLOADS_MAX: usize = 64;
const ABANDONED_AFTER: Duration = Duration::from_secs(300);

/// The lock is held while a part is written. There is no file before the first part, or after a failure.
type SharedFile = Arc<Mutex<Option<Scratch>>>;

struct Upload {
    file: SharedFile,
    /// Removes the upload unless another part arrives in time.
    _expiry: AbortOnDropHandle<()>,
}

/// By id.
#[derive(Default)]
pub(super) struct Uploads(parking_lot::Mutex<BTreeMap<String, Upload>>);

impl Uploads {
    /// A part that cannot be written ends its upload, which frees the space at once.
    pub async fn write_part(
        self: Arc<Self>,
        store: ImageStore,
        id: String,
        offset: u64,
        data: Vec<u8>,
    ) -> Result<u64, OpError> {
        let mut shared = self.touch(&id)?.lock_owned().await;
        if shared.is_none() && offset > 0 {
            self.remove(&id);
            return Err(unknown(&id));
        }
        let write = store.on_disk(move |store| {
            let mut file = shared.take().map_or_else(|| store.scratch(), Ok)?;
            file.write_at(offset, &data)?;
            Ok(shared.insert(file).bytes())
        });
        write.await.map_err(|failure| {
            self.remove(&id);
            OpError::new(failure.code, format!("cannot store the upload: {failure}"))
        })
    }

    pub async fn take(&self, id: &str) -> Result<Scratch, OpError> {
        let file = self.remove(id).ok_or_else(|| unknown(id))?;
        file.lock().await.take().ok_or_else(|| unknown(id))
    }

    fn remove(&self, id: &str) -> Option<SharedFile> {
        self.0.lock().remove(id).map(|upload| upload.file)
    }

    /// Finds or begins an upload, and restarts its timer.
    fn touch(self: &Arc<Self>, id: &str) -> Result<SharedFile, OpError> {
        let mut all = self.0.lock();
        if all.len() >= UPLOADS_MAX && !all.contains_key(id) {
            let message = format!("this node has {UPLOADS_MAX} unfinished uploads");
            return Err(OpError::new(ErrorCode::Busy, message).hint("try again in five minutes, or use another node"));
        }
        let file = all.get(id).map(|upload| upload.file.clone()).unwrap_or_default();
        let expiry = AbortOnDropHandle::new(tokio::spawn(self.clone().expire(id.to_owned())));
        all.insert(id.to_owned(), Upload { file: file.clone(), _expiry: expiry });
        Ok(file)
    }

    async fn expire(self: Arc<Self>, id: String) {
        tokio::time::sleep(ABANDONED_AFTER).await;
        self.remove(&id);
    }
}

fn unknown(id: &str) -> OpError {
    OpError::new(ErrorCode::NotFound, format!("this node has no upload {id:?}"))
        .hint("it has expired or was imported, or the node was restarted: send it again from the beginning")
}
