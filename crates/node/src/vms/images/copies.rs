//! Copies of image files between nodes. The receiver always fetches, and checks the digest before it keeps anything.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use base::{ErrorCode, Millis, NodeId};
use compute::ImageRef;
use engine::RequestError;
use metadata::ImageChange;
use minicbor::{Decode, Encode};
use operations::{HostCall, Hosts};
use rpc::OpError;
use runtime::Clock;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::ImageHost;
use crate::services::{Stream, read_frame, write_frame};

/// A stream: a frame with the image, answered by the bytes of its file.
const READ: &str = "image.read";
const CHUNK_BYTES: usize = 1 << 20;
/// For one chunk.
const STALLED_AFTER: Duration = Duration::from_secs(30);
/// For a whole file. A dead node or a stalled copy is noticed long before.
const CALL_WITHIN: Millis = Millis(3_600_000);
/// How long the start of a VM keeps trying, since the nodes with its image may be starting too.
const VM_PATIENCE: Duration = Duration::from_secs(20);
const VM_RETRY: Duration = Duration::from_secs(1);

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
pub(super) struct Fetches(Mutex<BTreeMap<String, Weak<Mutex<()>>>>);

impl Fetches {
    async fn turn(&self, digest: &str) -> OwnedMutexGuard<()> {
        let mut all = self.0.lock().await;
        all.retain(|_, lock| lock.strong_count() > 0);
        let lock = all.get(digest).and_then(Weak::upgrade).unwrap_or_default();
        all.insert(digest.to_owned(), Arc::downgrade(&lock));
        drop(all);
        lock.lock_owned().await
    }
}

impl ImageHost {
    pub(super) fn serve_peers(&self) {
        let for_peer = |error: OpError| RequestError { code: error.code, message: error.message, leader: None };
        let (sender, keeper, checker) = (self.clone(), self.clone(), self.clone());
        self.services.serve(READ, move |_, stream| sender.clone().send(stream));
        self.services.answer(move |Keep(image)| {
            let keeper = keeper.clone();
            async move { keeper.keep(image).await.map_err(for_peer) }
        });
        self.services.answer(move |Check(digest)| {
            let checker = checker.clone();
            async move { checker.on_disk(move |store| store.remove_if_damaged(&digest)).await.map_err(for_peer) }
        });
    }

    /// The file for a VM that starts here.
    pub(super) async fn for_vm(
        self,
        image: ImageRef,
        progress: Arc<dyn Fn(&str) + Send + Sync>,
    ) -> Result<PathBuf, String> {
        if self.store.find(&image.digest, image.bytes).is_none() {
            progress("fetching its image from another node");
        }
        let began = Instant::now();
        loop {
            match self.fetch(&image).await {
                Err(error) if error.code == ErrorCode::Unreachable && began.elapsed() < VM_PATIENCE => {
                    tokio::time::sleep(VM_RETRY).await
                }
                outcome => return outcome.map_err(|error| format!("cannot get its image: {error}")),
            }
        }
    }

    /// Has other nodes fetch a file until enough running nodes have it. The error says why they do not.
    pub(super) async fn replicate(&self, image: &ImageRef) -> Result<(), String> {
        let lacks = || self.handle.metadata().image_lacks_copies(&image.digest, |node| self.is_up(node));
        let mut reason = "no other node can be reached".to_owned();
        for node in self.handle.metadata().image_candidates(&image.digest) {
            if lacks() && self.is_up(node) {
                match self.call(node, Keep(image.clone())).await {
                    Ok(()) => drop(self.latest().await.map_err(|error| error.message)?),
                    Err(error) => reason = format!("{}: {}", self.name_of(node), error.message),
                }
            }
        }
        if lacks() { Err(reason) } else { Ok(()) }
    }

    async fn call<C: HostCall>(&self, node: NodeId, call: C) -> Result<C::Answer, RequestError> {
        <dyn Hosts>::call(&self.services, node, Clock.now().mono.plus(CALL_WITHIN), call).await
    }

    async fn keep(&self, image: ImageRef) -> Result<(), OpError> {
        self.latest().await?;
        // A collection under way may have decided on an older state, in which an earlier copy was not needed.
        drop(self.collection.read().await);
        self.fetch(&image).await?;
        self.record(ImageChange::Report { digest: image.digest, node: self.handle.me(), present: true }).await
    }

    /// The file's path. If it is not here, tries each node that has it.
    async fn fetch(&self, image: &ImageRef) -> Result<PathBuf, OpError> {
        let _turn = self.fetches.turn(&image.digest).await;
        let mut holders: Vec<NodeId> =
            self.handle.metadata().image_holders(&image.digest).filter(|node| *node != self.handle.me()).collect();
        holders.sort_by_key(|node| self.is_up(*node));
        let mut reasons = Vec::new();
        loop {
            if let Some(path) = self.store.find(&image.digest, image.bytes) {
                return Ok(path);
            }
            let Some(node) = holders.pop() else { break };
            let Err(error) = self.receive(node, image).await else { continue };
            match error.code {
                ErrorCode::Unreachable => {}
                ErrorCode::InvalidArgument => drop(self.call(node, Check(image.digest.clone())).await),
                _ => return Err(error),
            }
            reasons.push(format!("{}: {error}", self.name_of(node)));
        }
        Err(match reasons.is_empty() {
            true => OpError::new(ErrorCode::NotFound, "no node has it any more; import it again"),
            false => OpError::new(
                ErrorCode::Unreachable,
                format!("no node that has it can send it ({})", reasons.join("; ")),
            ),
        })
    }

    async fn receive(&self, node: NodeId, image: &ImageRef) -> Result<(), OpError> {
        let (digest, bytes) = (image.digest.clone(), image.bytes);
        let mut file =
            self.on_disk(move |store| store.scratch().and_then(|file| file.check_room(bytes).map(|()| file))).await?;
        let mut stream = from_peer(self.services.open(node, READ)).await?;
        from_peer(write_frame(&mut stream, &wire::encode(image))).await?;
        while file.bytes() < bytes {
            let mut chunk = vec![0; CHUNK_BYTES.min((bytes - file.bytes()) as usize)];
            from_peer(stream.read_exact(&mut chunk)).await?;
            file = self.on_disk(move |_| file.append(&chunk).map(|()| file)).await?;
        }
        self.on_disk(move |store| store.insert(file, Some(&digest))).await?;
        tracing::info!(digest = image.digest, from = %node, bytes, "image fetched");
        Ok(())
    }

    async fn send(self, mut stream: Stream) -> io::Result<()> {
        let image: ImageRef = wire::decode(&read_frame(&mut stream).await?).map_err(io::Error::other)?;
        let path = self.store.find(&image.digest, image.bytes).ok_or(io::ErrorKind::NotFound)?;
        let mut file = BufReader::with_capacity(CHUNK_BYTES, tokio::fs::File::open(path).await?);
        tokio::io::copy_buf(&mut file, &mut stream).await?;
        stream.shutdown().await
    }
}

async fn from_peer<T>(step: impl Future<Output = io::Result<T>>) -> Result<T, OpError> {
    let outcome =
        tokio::time::timeout(STALLED_AFTER, step).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    outcome.map_err(|error| OpError::new(ErrorCode::Unreachable, error.to_string()))
}
