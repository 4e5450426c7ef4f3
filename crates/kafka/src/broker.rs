//! What the listener needs from its node.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use base::{ErrorCode, GroupId, Millis, NodeId, SessionId};
use engine::{Reply, Request, RequestError, Target};
use futures::future::BoxFuture;
use metadata::Metadata;
use stream::Seek;
use stream::tier::{Block, Tier};
use tokio::sync::futures::Notified;
use tokio::sync::{oneshot, watch};

use crate::{PartitionReader, Security};

fn no_store() -> RequestError {
    RequestError { code: ErrorCode::Unreachable, message: "this broker has no store".into(), leader: None }
}

/// A node, as its Kafka listener sees it.
///
/// The listener holds it as a trait object, so that the handlers are compiled once and not in each crate that has a broker.
pub trait Broker: Send + Sync + 'static {
    /// Hands a request to the engine, to be answered within `deadline` from now.
    ///
    /// The request is handed over before this returns, not when the future is first polled: requests handed over one
    /// after another reach the engine in that order. When the engine's queue is full, the answer is `busy`.
    fn request(&self, target: Target, deadline: Millis, request: Request) -> PendingReply;

    /// If the group's engine has many requests waiting, producers wait for the result and ask again. Refusing their records instead would
    /// lose those with `acks=0`, and reorder those of producers that are not idempotent.
    fn congestion(&self, _group: GroupId) -> Option<Notified<'_>> {
        None
    }

    /// The cluster's state, as far as this node has applied it.
    fn metadata(&self) -> Arc<Metadata>;

    /// The leader of a group and its term; `None` if this node does not know the leader.
    fn leader(&self, group: GroupId) -> Option<(NodeId, u64)>;

    /// The highest term of a group that this node knows of, whether that has a leader or not.
    fn term(&self, group: GroupId) -> Option<u64>;

    /// Whether the node is there, as far as this one can tell.
    fn is_up(&self, node: NodeId) -> bool;

    /// Whether the group's leader reports the node's replica as out of sync.
    fn lags(&self, group: GroupId, node: NodeId) -> bool;

    /// This process's session in the cluster: an id that no other process, of any node, ever has. `None` until the node has
    /// one.
    fn session(&self) -> Option<SessionId>;

    /// The partition's reader, if this node has a replica.
    fn reader(&self, group: GroupId) -> Option<Arc<PartitionReader>>;

    /// Reads the sought batch from the store, and further ones up to `bytes_max`. A read that is dropped continues into a cache.
    fn read_tier(
        &self,
        _group: GroupId,
        _tier: Arc<Tier>,
        _seek: Seek,
        _bytes_max: usize,
    ) -> BoxFuture<'_, Result<Block, RequestError>> {
        Box::pin(std::future::ready(Err(no_store())))
    }

    /// The greatest timestamp of the store's batches that are not deleted.
    fn max_timestamp_in_tier(
        &self,
        _group: GroupId,
        _tier: Arc<Tier>,
    ) -> BoxFuture<'_, Result<Option<i64>, RequestError>> {
        Box::pin(std::future::ready(Err(no_store())))
    }

    /// TLS, passwords, tokens and the audit trail.
    fn security(&self) -> Arc<dyn Security>;

    /// Changes whenever [`Broker::metadata`] or [`Broker::leader`] may return something else.
    fn changes(&self) -> watch::Receiver<u64>;
}

/// The engine's answer to a request, once it has come. A concrete type, so that a request needs no boxed future.
#[derive(Debug)]
pub struct PendingReply(oneshot::Receiver<Result<Reply, RequestError>>);

impl PendingReply {
    /// The answer that is sent through the returned sender. If the sender is dropped, the answer is `shutting_down`.
    #[must_use]
    pub fn channel() -> (oneshot::Sender<Result<Reply, RequestError>>, PendingReply) {
        let (sender, receiver) = oneshot::channel();
        (sender, PendingReply(receiver))
    }
}

impl Future for PendingReply {
    type Output = Result<Reply, RequestError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let stopping = |_| {
            Err(RequestError { code: ErrorCode::ShuttingDown, message: "this node is stopping".into(), leader: None })
        };
        Pin::new(&mut self.0).poll(context).map(|received| received.unwrap_or_else(stopping))
    }
}
