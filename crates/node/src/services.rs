//! What nodes do for each other beside the core, by name: work on the VMs, images and volumes of one host.
//!
//! A stream begins with a frame that names its service. A call is a stream with one more frame each way. A frame is its
//! length, a big-endian `u32`, and so many bytes. A service of this node is reached in the same way, through memory.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use base::limits::SERVICE_MESSAGE_BYTES_MAX;
use base::{ErrorCode, Mono, NodeId};
use engine::RequestError;
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt, TryStreamExt, once, try_unfold};
use operations::{HostCall, Hosts};
use runtime::Clock;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use transport::Transport;

use crate::handle::NodeHandle;

const LOCAL_BUFFER_BYTES: usize = 256 << 10;

pub(crate) trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

pub(crate) type Stream = Box<dyn Duplex>;
type Handler = Arc<dyn Fn(NodeId, Stream) -> BoxFuture<'static, io::Result<()>> + Send + Sync>;
type Handlers = RwLock<BTreeMap<&'static [u8], Handler>>;

/// The services of this node, and the way to those of others.
#[derive(Clone)]
pub(crate) struct Services {
    handle: NodeHandle,
    transport: Transport,
    handlers: Arc<Handlers>,
}

impl Services {
    pub fn new(handle: NodeHandle, transport: Transport) -> Services {
        let handlers = Arc::<Handlers>::default();
        let (served, runtime) = (handlers.clone(), tokio::runtime::Handle::current());
        transport.accept_streams(move |from, stream| {
            runtime.spawn(dispatch(served.clone(), from, Box::new(stream)));
        });
        Services { handle, transport, handlers }
    }

    pub fn transport(&self) -> &Transport {
        &self.transport
    }

    /// Runs `handler` as a task of its own for each stream to `name`, with the node that opened it.
    pub fn serve<F>(&self, name: &'static str, handler: impl Fn(NodeId, Stream) -> F + Send + Sync + 'static)
    where
        F: Future<Output = io::Result<()>> + Send + 'static,
    {
        let handler: Handler = Arc::new(move |from, stream| handler(from, stream).boxed());
        self.handlers.write().unwrap_or_else(PoisonError::into_inner).insert(name.as_bytes(), handler);
    }

    /// Answers calls of one kind. `handler` runs to its end even if the caller has given up.
    pub fn answer<C: HostCall, F>(&self, handler: impl Fn(C) -> F + Send + Sync + 'static)
    where
        F: Future<Output = Result<C::Answer, RequestError>> + Send + 'static,
    {
        let handler = Arc::new(handler);
        self.serve(C::SERVICE, move |_, mut stream| {
            let handler = handler.clone();
            async move {
                let answer = match operations::decode_message(&read_frame(&mut stream).await?) {
                    Ok(call) => handler(call).await,
                    Err(error) => Err(error),
                };
                write_frame(&mut stream, &wire::encode(&answer)).await?;
                stream.shutdown().await
            }
        });
    }

    /// Opens a stream to a service of `node`, which may be this one. A node without that service closes it.
    pub async fn open(&self, node: NodeId, name: &str) -> io::Result<Stream> {
        let mut stream: Stream = if node == self.handle.me() {
            let (near, far) = tokio::io::duplex(LOCAL_BUFFER_BYTES);
            tokio::spawn(dispatch(self.handlers.clone(), node, Box::new(far)));
            Box::new(near)
        } else {
            Box::new(self.transport.open_stream(node).await?)
        };
        write_frame(&mut stream, name.as_bytes()).await?;
        Ok(stream)
    }
}

impl Hosts for Services {
    fn subscribe(
        &self,
        node: NodeId,
        service: &'static str,
        request: Vec<u8>,
    ) -> BoxStream<'static, Result<Vec<u8>, RequestError>> {
        let services = self.clone();
        let answers = once(async move {
            let mut stream = services.open(node, service).await?;
            write_frame(&mut stream, &request).await?;
            io::Result::Ok(try_unfold(stream, |mut stream| async {
                io::Result::Ok(Some((read_frame(&mut stream).await?, stream)))
            }))
        });
        let name = self.handle.metadata().name_of(node, &node.to_string()).to_owned();
        let lost = move |error| RequestError {
            code: ErrorCode::Unreachable,
            message: format!("node {name} cannot be reached: {error}"),
            leader: None,
        };
        answers.try_flatten().map_err(lost).boxed()
    }

    fn exchange(
        &self,
        node: NodeId,
        service: &'static str,
        request: Vec<u8>,
        deadline: Mono,
    ) -> BoxFuture<'_, Result<Vec<u8>, RequestError>> {
        let exchange = async move {
            let mut stream = self.open(node, service).await?;
            write_frame(&mut stream, &request).await?;
            read_frame(&mut stream).await
        };
        Box::pin(async move {
            let left = Duration::from_nanos(deadline.0.saturating_sub(Clock.now().mono.0));
            let (code, what) = match tokio::time::timeout(left, exchange).await {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(error)) => (ErrorCode::Unreachable, format!("cannot be reached: {error}")),
                Err(_) => (ErrorCode::DeadlineExceeded, "did not answer in time".to_owned()),
            };
            let message = format!("node {} {what}", self.handle.metadata().name_of(node, &node.to_string()));
            Err(RequestError { code, message, leader: None })
        })
    }
}

async fn dispatch(handlers: Arc<Handlers>, from: NodeId, mut stream: Stream) {
    let Ok(name) = read_frame(&mut stream).await else { return };
    let handler = handlers.read().unwrap_or_else(PoisonError::into_inner).get(name.as_slice()).cloned();
    if let Some(handler) = handler
        && let Err(error) = handler(from, stream).await
    {
        tracing::debug!(%from, service = %String::from_utf8_lossy(&name), %error, "a stream ended early");
    }
}

pub(crate) async fn read_frame(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut frame = vec![0; bounded(stream.read_u32().await? as usize)?];
    stream.read_exact(&mut frame).await?;
    Ok(frame)
}

pub(crate) async fn write_frame(stream: &mut (impl AsyncWrite + Unpin), frame: &[u8]) -> io::Result<()> {
    let length = bounded(frame.len())? as u32;
    stream.write_all(&[&length.to_be_bytes(), frame].concat()).await
}

fn bounded(length: usize) -> io::Result<usize> {
    if length > SERVICE_MESSAGE_BYTES_MAX {
        return Err(io::Error::other(format!("a message of {length} bytes is too large")));
    }
    Ok(length)
}
