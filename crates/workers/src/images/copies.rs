//! Copies of image files between nodes. The receiver always fetches, and checks the digest before it keeps anything.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use base::{ErrorCode, Millis, NodeId};
use compute::ImageRef;
use metadata::ImageChange;
use minicbor::{Decode, Encode};
use ports::{HostCall, Hosts};
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::Images;
use crate::retry::Retry;
use crate::{Failure, Result, transfer};

/// For a whole file. A dead node or a stalled copy is noticed long before.
const CALL_WITHIN: Millis = Millis(3_600_000);
/// The start of a VM keeps trying, since the nodes with its image may be starting too.
const VM_RETRY: Retry = Retry::every(Millis(1_000)).for_at_most(Millis(20_000));

/// Asks a node to fetch a file and report that it has it.
#[derive(Encode, Decode)]
struct Keep(#[n(0)] ImageRef);

impl HostCall for Keep {
    const SERVICE: &'static str = "image.keep";
    type Answer = ();
}

/// Tells a node that what it sent did not match this digest.
#[derive(Encode, Decode)]
struct Check(#[n(0)] String);

impl HostCall for Check {
    const SERVICE: &'static str = "image.check";
    type Answer = ();
}

/// A lock for each digest, so that many VMs cause one copy.
#[derive(Default)]
pub(super) struct Fetches(parking_lot::Mutex<BTreeMap<String, Weak<Mutex<()>>>>);

impl Fetches {
    fn lock(&self, digest: &str) -> impl Future<Output = OwnedMutexGuard<()>> + use<> {
        let mut all = self.0.lock();
        all.retain(|_, lock| lock.strong_count() > 0);
        let lock = all.get(digest).and_then(Weak::upgrade).unwrap_or_default();
        all.insert(digest.to_owned(), Arc::downgrade(&lock));
        lock.lock_owned()
    }
}

impl Images {
    pub(super) fn serve_peers(self: &Arc<Self>) {
        self.services.answer_with(self, |images, Keep(image)| images.keep(image));
        self.services.answer_with(self, |images, Check(digest)| images.remove_if_damaged(digest));
    }

    /// Makes sure that this host has the file for a VM that starts here.
    ///
    /// # Errors
    /// If no node can send it, or it cannot be stored.
    pub async fn fetch_for_vm(&self, image: &ImageRef) -> Result<()> {
        VM_RETRY.run(&self.context, |failure| failure.code == ErrorCode::Unreachable, || self.fetch(image)).await
    }

    /// Has other nodes fetch a file until enough running nodes have it.
    ///
    /// # Errors
    /// Says why too few have it.
    pub async fn replicate(&self, image: &ImageRef) -> Result<()> {
        let is_up = |node| self.context.is_up(node);
        let lacks_copies = || self.context.metadata().image_lacks_copies(&image.digest, is_up);
        let mut last_failure = Failure::new(ErrorCode::Unreachable, "no other node can be reached");
        for node in self.context.metadata().image_candidates(&image.digest) {
            if !lacks_copies() || !is_up(node) {
                continue;
            }
            match self.call(node, Keep(image.clone())).await {
                Ok(()) => drop(self.latest().await?),
                Err(failure) => {
                    last_failure = Failure::new(failure.code, format!("{}: {failure}", self.context.name_of(node)));
                }
            }
        }
        if lacks_copies() { Err(last_failure) } else { Ok(()) }
    }

    async fn call<C: HostCall>(&self, node: NodeId, call: C) -> Result<C::Answer> {
        Ok(<dyn Hosts>::call(&self.services, node, self.context.deadline(CALL_WITHIN), call).await?)
    }

    async fn keep(self: Arc<Self>, image: ImageRef) -> Result<()> {
        self.latest().await?;
        self.await_collection().await;
        self.fetch(&image).await?;
        self.record(ImageChange::Report { digest: image.digest, node: self.context.me(), present: true }).await
    }

    async fn remove_if_damaged(self: Arc<Self>, digest: String) -> Result<()> {
        if self.files.is_image_sound(digest.clone()).await? {
            return Ok(());
        }
        tracing::warn!(digest, "this node's copy of an image is damaged and is removed");
        self.files.remove_image(digest).await
    }

    /// If the file is not here, tries each node that has it.
    async fn fetch(&self, image: &ImageRef) -> Result<()> {
        let _only_fetch = self.fetches.lock(&image.digest).await;
        let mut holders: Vec<NodeId> = self.context.metadata().image_holders(&image.digest).collect();
        holders.retain(|node| *node != self.context.me());
        if self.context.metadata().is_large() {
            // All nodes may need a new image at once, so each tries the holders in an order of its own.
            holders.sort_by_key(|node| base::hash64(&[self.context.me().0, node.0]));
        }
        holders.sort_by_key(|node| self.context.is_up(*node));
        let mut reasons = Vec::new();
        loop {
            if self.files.has_image(image) {
                return Ok(());
            }
            let Some(node) = holders.pop() else { break };
            let Err(failure) = self.receive(node, image).await else { continue };
            match failure.code {
                ErrorCode::Unreachable => {}
                // The digest does not match.
                ErrorCode::InvalidArgument => drop(self.call(node, Check(image.digest.clone())).await),
                _ => return Err(failure),
            }
            reasons.push(format!("{}: {failure}", self.context.name_of(node)));
        }
        if reasons.is_empty() {
            return Err(Failure::new(ErrorCode::NotFound, "no node has it any more; import it again"));
        }
        Err(Failure::new(ErrorCode::Unreachable, format!("no node that has it can send it ({})", reasons.join("; "))))
    }

    pub(super) async fn receive(&self, node: NodeId, image: &ImageRef) -> Result<()> {
        let file = self.files.create_image(image.clone(), image.bytes).await?;
        let download = transfer::download_image(&self.context, &self.services, node, image).await?;
        transfer::write_file(file, download.blocks).await?;
        tracing::info!(digest = image.digest, from = %node, bytes = image.bytes, "image fetched");
        Ok(())
    }
}
