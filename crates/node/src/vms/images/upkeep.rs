//! What a node does for its images unasked: reports what it has, removes what nobody needs, replaces lost copies.

use std::time::Duration;

use metadata::ImageChores;
use rpc::OpError;
use tokio::time::sleep;

use super::{ImageHost, failed};

const LOOK_EVERY: Duration = Duration::from_secs(1);
const RETRY_AFTER: Duration = Duration::from_secs(10);

impl ImageHost {
    /// Never returns. Two loops, because a copy may take minutes, or wait for the space that a removal frees.
    pub(super) async fn upkeep(self) -> Result<(), String> {
        let collect = async {
            loop {
                sleep(LOOK_EVERY).await;
                self.uploads.expire().await;
                if let Err(error) = self.collect().await {
                    tracing::warn!(%error, "cannot bring this node's images up to date");
                    sleep(RETRY_AFTER).await;
                }
            }
        };
        let repair = async {
            loop {
                sleep(if self.repair().await { LOOK_EVERY } else { RETRY_AFTER }).await;
            }
        };
        tokio::select! {
            never = collect => never,
            never = repair => never,
        }
    }

    async fn collect(&self) -> Result<(), OpError> {
        let me = self.handle.me();
        // This node's own state may be old, after a start even empty. It only tells whether to ask for the current one.
        if self.handle.metadata().image_chores(me, &self.store.list().map_err(failed)?) == ImageChores::default() {
            return Ok(());
        }
        let Ok(_alone) = self.collection.try_write() else { return Ok(()) };
        // Listed first: whatever made a file come here is then in the state.
        let files = self.store.list().map_err(failed)?;
        let ImageChores { reports, removals } = self.latest().await?.image_chores(me, &files);
        if self.store.list().map_err(failed)? != files {
            return Ok(());
        }
        for report in reports {
            self.record(report).await?;
        }
        for digest in removals {
            tracing::info!(digest, "removing an image file that is not needed, or is truncated");
            self.on_disk(move |store| store.remove(&digest)).await?;
        }
        Ok(())
    }

    /// Of the running nodes that have a file, the first sees to its copies. False if one could not be made.
    async fn repair(&self) -> bool {
        let (metadata, mut repaired) = (self.handle.metadata(), true);
        for (digest, image) in metadata.needed_images() {
            if metadata.image_holders(digest).find(|node| self.is_up(*node)) == Some(self.handle.me())
                && metadata.image_lacks_copies(digest, |_| true)
                && metadata.image_candidates(digest).into_iter().any(|node| self.is_up(node))
                && let Err(reason) = self.replicate(image).await
            {
                tracing::warn!(digest, reason, "cannot make a second copy of an image");
                repaired = false;
            }
        }
        repaired
    }
}
