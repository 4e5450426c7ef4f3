//! A node's regular work on its images: it reports what it has, removes what nobody needs, and replaces lost copies.

use std::sync::Arc;

use base::Millis;
use base::simulation::{Plant, planted};
use futures::future::join3;
use metadata::{ImageChange, ImageChores};

use super::Images;
use crate::Result;

const LOOK_EVERY: Millis = Millis(1_000);
const PAUSE_AFTER_FAILURE: Millis = Millis(10_000);

impl Images {
    /// The loops are separate, because a copy may take minutes, or wait for the space that a removal frees.
    pub(crate) async fn run(self: Arc<Self>) {
        let collect = async {
            loop {
                self.context.sleep(LOOK_EVERY).await;
                if let Err(error) = self.collect().await {
                    tracing::warn!(%error, "cannot bring this node's images up to date");
                    self.context.sleep(PAUSE_AFTER_FAILURE).await;
                }
            }
        };
        let repair = async {
            loop {
                let repaired = self.repair().await;
                self.context.sleep(if repaired { LOOK_EVERY } else { PAUSE_AFTER_FAILURE }).await;
            }
        };
        join3(collect, repair, self.scrub()).await;
    }

    async fn collect(&self) -> Result<()> {
        let me = self.context.me();
        // This node's own state may be old. It only tells whether to ask for the current one.
        let local = self.context.metadata();
        if local.image_chores(me, &self.files.list_images()?) == ImageChores::default() {
            return Ok(());
        }
        let Ok(_no_import) = self.collection.try_write() else { return Ok(()) };
        // The files are listed first, so that the state has whatever made one of them come here.
        let files = self.files.list_images()?;
        let current = if planted(Plant::ImagesCollectedByOldState) { local } else { self.latest().await? };
        let ImageChores { mut reports, mut removals } = current.image_chores(me, &files);
        if self.files.list_images()? != files {
            return Ok(());
        }
        // An import that has timed out may still be in the log. A read does not wait for it, but a write does.
        if reports.is_empty() {
            reports.extend(removals.first().map(|digest| ImageChange::Report {
                digest: digest.clone(),
                node: me,
                present: false,
            }));
        }
        for report in reports {
            self.record(report).await?;
        }
        if !planted(Plant::ImagesCollectedByOldState) {
            let unneeded = self.context.metadata().image_chores(me, &files).removals;
            removals.retain(|digest| unneeded.contains(digest));
        }
        for digest in removals {
            tracing::info!(digest, "removing an image file that is not needed, or is truncated");
            self.files.remove_image(digest).await?;
        }
        Ok(())
    }

    /// Of the running nodes that have a file, the first sees to its copies. Returns false if a copy could not be made.
    async fn repair(&self) -> bool {
        let metadata = self.context.metadata();
        let is_up = |node: &_| self.context.is_up(*node);
        let mut repaired = true;
        for (digest, image) in metadata.needed_images() {
            if metadata.image_holders(digest).find(is_up) == Some(self.context.me())
                && metadata.image_lacks_copies(digest, |_| true)
                && metadata.image_candidates(digest).iter().any(is_up)
                && let Err(failure) = self.replicate(image).await
            {
                tracing::warn!(digest, reason = failure.message, "cannot make a second copy of an image");
                repaired = false;
            }
        }
        repaired
    }
}
