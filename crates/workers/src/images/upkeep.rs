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

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::pin::pin;

    use async_trait::async_trait;
    use base::{ClusterId, ClusterVersion, NodeId, Wall};
    use compute::ImageRef;
    use engine::{Reply, Request};
    use futures::FutureExt;
    use metadata::{Command, CommandEnvelope, CommandResult, ImageRecord, Metadata};
    use parking_lot::Mutex;

    use super::*;
    use crate::Services;
    use crate::ports::{Files, IncomingFile, OutgoingFile};
    use crate::testing::TestNode;

    /// The lengths of a host's image files, by digest.
    struct ImageFiles(Mutex<BTreeMap<String, u64>>);

    #[async_trait]
    impl Files for ImageFiles {
        fn list_images(&self) -> Result<BTreeMap<String, u64>> {
            Ok(self.0.lock().clone())
        }

        async fn remove_image(&self, digest: String) -> Result<()> {
            self.0.lock().remove(&digest);
            Ok(())
        }

        fn has_image(&self, _: &ImageRef) -> bool {
            unreachable!()
        }

        async fn is_image_sound(&self, _: String) -> Result<bool> {
            unreachable!()
        }

        async fn open_image(&self, _: ImageRef) -> Result<Box<dyn OutgoingFile>> {
            unreachable!()
        }

        async fn open_volume(&self, _: u64, _: Option<u64>) -> Result<Box<dyn OutgoingFile>> {
            unreachable!()
        }

        async fn create_image(&self, _: ImageRef, _: u64) -> Result<Box<dyn IncomingFile>> {
            unreachable!()
        }

        async fn create_volume(&self, _: u64, _: Option<u64>, _: u64, _: u64) -> Result<Box<dyn IncomingFile>> {
            unreachable!()
        }
    }

    /// Runs one collection, and returns the files that it leaves. The next write also commits the entries in `uncommitted`.
    fn collect(files: BTreeMap<String, u64>, mut uncommitted: Vec<Command>) -> BTreeMap<String, u64> {
        let node = TestNode::new();
        let mut metadata = Metadata::bootstrap(ClusterId([1; 16]), wire::Member::default(), Wall(0));
        metadata.cluster_version = ClusterVersion::V6;
        node.change(|state| state.metadata = metadata);
        let images = Images {
            context: node.context(),
            services: Services::new(node.context()),
            files: Arc::new(ImageFiles(Mutex::new(files))),
            fetches: Default::default(),
            collection: Default::default(),
        };
        let mut collection = pin!(images.collect());
        while collection.as_mut().now_or_never().transpose().unwrap().is_none() {
            let asked = node.next_request().expect("the collection waits for the core");
            let Request::Command(command) = asked.request else {
                asked.answer.send(Reply::Done).unwrap();
                continue;
            };
            for command in uncommitted.drain(..).chain([command]) {
                node.change(|state| {
                    let index = state.metadata.applied + 1;
                    state.metadata.apply(index, &CommandEnvelope::new(None, Wall(0), command));
                });
            }
            asked.answer.send(Reply::Command { index: 0, result: CommandResult::Done }).unwrap();
        }
        images.files.list_images().unwrap()
    }

    #[test]
    fn a_file_stays_if_its_import_is_still_in_the_log() {
        let digest = "ab".repeat(32);
        let files = BTreeMap::from([(digest.clone(), 100)]);
        let image = ImageRef { digest, kind: Default::default(), bytes: 100, config: Default::default() };
        let record = Box::new(ImageRecord { image, source: "a file".into(), fingerprint: None, imported: Wall(0) });
        let change = ImageChange::Put { name: "late".into(), record, node: NodeId(1) };

        assert_eq!(collect(files.clone(), vec![Command::ChangeImages { change }]), files);
        assert_eq!(collect(files, Vec::new()), BTreeMap::new());
    }
}
