//! Connections to replicas, and how long they have been silent.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use async_trait::async_trait;
use base::NodeId;
use metadata::Endpoint;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep_until};

use crate::limits::{ENTRANCE_SILENCE_MAX, duration};

/// The services of a node that the entrance uses.
#[async_trait]
pub trait Cluster: Send + Sync {
    async fn dial(&self, endpoint: Endpoint) -> Result<Connection, DialError>;
    fn is_up(&self, node: NodeId) -> bool;
    /// The answer to an ACME challenge of the cluster.
    async fn challenge(&self, host: &str, token: &str) -> Option<String>;
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DialError {
    /// Another replica may be ready soon.
    Unavailable,
    /// Nothing listens on the port.
    Refused,
}

/// An open stream, which counts against its limits until it is dropped.
pub struct Connection {
    stream: Box<dyn tls::Duplex>,
    pub(crate) silence: Silence,
    _places: Vec<OwnedSemaphorePermit>,
}

/// Since when nothing was read or written. Clones share it.
#[derive(Clone)]
pub(crate) struct Silence(Arc<Mutex<Instant>>);

impl Silence {
    pub fn since(&self) -> Instant {
        *self.0.lock()
    }

    pub fn end(&self) {
        *self.0.lock() = Instant::now();
    }

    pub fn is_too_long(&self) -> bool {
        self.since().elapsed() >= duration(ENTRANCE_SILENCE_MAX)
    }

    pub async fn until_too_long(&self) {
        while !self.is_too_long() {
            sleep_until(self.since() + duration(ENTRANCE_SILENCE_MAX)).await;
        }
    }
}

impl Connection {
    #[must_use]
    pub fn new(stream: Box<dyn tls::Duplex>, places: Vec<OwnedSemaphorePermit>) -> Connection {
        Connection { stream, silence: Silence(Arc::new(Mutex::new(Instant::now()))), _places: places }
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
