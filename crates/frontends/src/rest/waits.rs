//! Streams and calls that may wait for a long time. Their number is limited, and all of them end when the server stops: most
//! would never end by themselves.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use base::ErrorCode;
use futures::{Stream, StreamExt};
use rpc::{Invocation, ItemStream, OpError, Output, Pipeline};
use serde_json::Value;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

/// All of one server's.
#[derive(Clone)]
pub(super) struct Waits {
    places: Arc<Semaphore>,
    ended: Arc<AtomicU64>,
    stopping: watch::Receiver<bool>,
}

impl Waits {
    /// So many at once, until `stopping` becomes true or its sender is gone.
    pub fn new(max: usize, stopping: watch::Receiver<bool>) -> Waits {
        Waits { places: Arc::new(Semaphore::new(max)), ended: Arc::default(), stopping }
    }

    /// Carries out a call, as one of these if it may wait for long.
    pub async fn invoke<C: Send + Sync + 'static>(
        self,
        pipeline: &Pipeline<C>,
        invocation: Invocation,
    ) -> Result<Output, OpError> {
        let spec = pipeline.registry().get(&invocation.operation).map(|operation| operation.spec());
        let single = spec.and_then(|spec| spec.single).is_some_and(|field| invocation.input[field] == true);
        if single || !spec.is_some_and(|spec| spec.waits_long()) {
            return pipeline.invoke(invocation).await;
        }
        let mut wait = self.enter()?;
        // If the server stops first, the call is dropped, as when its caller hangs up: its own guards end what it began.
        let output = tokio::select! {
            biased;
            output = pipeline.invoke(invocation) => output?,
            () = wait.all.server_stops() => return Err(wait.cut_short()),
        };
        Ok(match output {
            Output::Stream(items) => Output::Stream(wait.stream(items).boxed()),
            value => value,
        })
    }

    pub async fn server_stops(&mut self) {
        // An error means that the server is gone: that is an end all the same.
        let _ = self.stopping.wait_for(|stopping| *stopping).await;
    }

    /// A place for one more.
    fn enter(self) -> Result<Wait, OpError> {
        let place = self.places.clone().try_acquire_owned().map_err(|_| {
            OpError::new(ErrorCode::Busy, "this node has too many open streams and waiting calls")
                .hint("use another node, or try again when some of them have ended")
        })?;
        Ok(Wait { _place: place, all: self })
    }

    /// How many were ended because the server stopped.
    pub fn ended(&self) -> u64 {
        self.ended.load(Ordering::Relaxed)
    }
}

/// One of them. Its place is free again when this is dropped.
struct Wait {
    _place: OwnedSemaphorePermit,
    all: Waits,
}

impl Wait {
    /// The items of a stream, until the server stops: then the last one says so.
    pub fn stream(self, items: ItemStream) -> impl Stream<Item = Result<Value, OpError>> + Send + 'static {
        futures::stream::unfold(Some((self, items)), |state| async move {
            let (mut wait, mut items) = state?;
            tokio::select! {
                // A stream that always has something to say must not outlast the server either.
                biased;
                () = wait.all.server_stops() => Some((Err(wait.cut_short()), None)),
                item = items.next() => item.map(|item| (item, Some((wait, items)))),
            }
        })
    }

    fn cut_short(&self) -> OpError {
        self.all.ended.fetch_add(1, Ordering::Relaxed);
        OpError::new(ErrorCode::ShuttingDown, "this node is shutting down and has ended the call")
            .hint("use another node (`--api`); a stream can resume there after the last item that you received")
    }
}
