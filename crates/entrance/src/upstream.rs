//! Connections to replicas, and how long they have been silent.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use async_trait::async_trait;
use base::NodeId;
use metadata::Endpoint;
use metadata::balancing::NotConnected;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{Notify, OwnedSemaphorePermit};
use tokio::time::{Instant, timeout_at};

use crate::limits::{ENTRANCE_IDLE_MAX, duration};

/// The services of a node that the entrance uses.
#[async_trait]
pub trait Cluster: Send + Sync {
    async fn dial(&self, endpoint: Endpoint) -> Result<Connection, NotConnected>;
    /// Wakes the app if it sleeps, and counts a request towards its load until the permit is dropped.
    fn count_client(&self, app: &str) -> Option<OwnedSemaphorePermit>;
    fn is_up(&self, node: NodeId) -> bool;
    /// The answer to an ACME challenge of the cluster.
    async fn challenge(&self, host: &str, token: &str) -> Option<String>;
}

/// An open stream, which counts against its limits until it is dropped.
pub struct Connection {
    stream: Box<dyn tls::Duplex>,
    pub(crate) silence: Silence,
    _places: Vec<OwnedSemaphorePermit>,
}

/// Since when nothing was read or written, and how long that may last. Clones share it.
#[derive(Clone)]
pub(crate) struct Silence(Arc<Watched>);

struct Watched {
    since: Mutex<Instant>,
    /// `None`: for any time.
    limit: Mutex<Option<Duration>>,
    limit_shortened: Notify,
}

/// The watcher looks at least this often, so that only a shorter limit has to wake it.
const LOOK_EVERY: Duration = duration(ENTRANCE_IDLE_MAX);

impl Silence {
    fn new() -> Silence {
        let since = Mutex::new(Instant::now());
        Silence(Arc::new(Watched { since, limit: Mutex::new(Some(LOOK_EVERY)), limit_shortened: Notify::new() }))
    }

    pub fn since(&self) -> Instant {
        *self.0.since.lock()
    }

    pub fn end(&self) {
        *self.0.since.lock() = Instant::now();
    }

    pub fn allow(&self, limit: Option<Duration>) {
        *self.0.limit.lock() = limit;
        if limit.is_some_and(|limit| limit < LOOK_EVERY) {
            self.0.limit_shortened.notify_one();
        }
    }

    fn ends_at(&self) -> Option<Instant> {
        self.0.limit.lock().map(|limit| self.since() + limit)
    }

    pub fn is_too_long(&self) -> bool {
        self.ends_at().is_some_and(|end| end <= Instant::now())
    }

    pub async fn until_too_long(&self) {
        while !self.is_too_long() {
            let next_look = Instant::now() + LOOK_EVERY;
            let _ = timeout_at(
                self.ends_at().map_or(next_look, |end| end.min(next_look)),
                self.0.limit_shortened.notified(),
            )
            .await;
        }
    }
}

impl Connection {
    #[must_use]
    pub fn new(stream: Box<dyn tls::Duplex>, places: Vec<OwnedSemaphorePermit>) -> Connection {
        Connection { stream, silence: Silence::new(), _places: places }
    }
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, into).map_ok(|()| self.silence.end())
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes).map(|written| written.inspect(|_| self.silence.end()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
