//! Named services that nodes offer each other beside the core, such as work on the VMs, images and volumes of one host.
//!
//! A stream begins with a frame that names its service. A call is a stream with one more frame each way. A frame is its
//! length, a big-endian `u32`, and so many bytes. A service of this node is reached in the same way, through memory.

mod relay;
#[cfg(test)]
mod relay_tests;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use base::limits::SERVICE_MESSAGE_BYTES_MAX;
use base::{ErrorCode, Mono, NodeId};
use engine::{Outcome, Request, RequestError};
use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt, TryStreamExt, once, try_unfold};
use futures::{FutureExt, TryFutureExt};
use minicbor::Encode;
use parking_lot::{Mutex, RwLock};
use ports::{HostCall, Hosts};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use self::relay::Question;
use crate::context::race;
use crate::{Context, Failure};

const LOCAL_BUFFER_BYTES: usize = 256 << 10;

pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// Bytes in both directions between two nodes.
pub type Stream = Box<dyn Duplex>;
type Handler = Arc<dyn Fn(NodeId, Stream) -> BoxFuture<'static, io::Result<()>> + Send + Sync>;

/// The services of this node, and the way to those of others. Clones share them.
#[derive(Clone)]
pub struct Services {
    pub context: Context,
    handlers: Arc<RwLock<BTreeMap<&'static [u8], Handler>>>,
    /// When each voter has last sent a frame for a relayed question.
    relays_heard: Arc<Mutex<BTreeMap<NodeId, Mono>>>,
}

impl Services {
    #[must_use]
    pub fn new(context: Context) -> Services {
        let services = Services { context, handlers: Arc::default(), relays_heard: Arc::default() };
        let voter = services.clone();
        services.serve(relay::SERVICE, move |_, stream| voter.clone().relay(stream));
        services
    }

    /// Passes a stream that `from` has opened to its service, in a task of its own.
    pub fn accept(&self, from: NodeId, mut stream: Stream) {
        let handlers = self.handlers.clone();
        let dispatch = async move {
            let Ok(name) = read_frame(&mut stream).await else { return };
            let handler = handlers.read().get(name.as_slice()).cloned();
            if let Some(handler) = handler
                && let Err(error) = handler(from, stream).await
            {
                tracing::debug!(%from, service = %String::from_utf8_lossy(&name), %error, "a stream ended early");
            }
        };
        self.context.node.spawn(dispatch.boxed());
    }

    /// Drops all handlers. They refer to the services in turn, so nothing else frees them.
    pub fn close(&self) {
        let handlers = std::mem::take(&mut *self.handlers.write());
        drop(handlers);
    }

    /// Runs `handler` for each stream to `name`, with the node that opened it.
    pub fn serve<F>(&self, name: &'static str, handler: impl Fn(NodeId, Stream) -> F + Send + Sync + 'static)
    where
        F: Future<Output = io::Result<()>> + Send + 'static,
    {
        let handler: Handler = Arc::new(move |from, stream| handler(from, stream).boxed());
        self.handlers.write().insert(name.as_bytes(), handler);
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
                let answer = match ports::decode_message(&read_frame(&mut stream).await?) {
                    Ok(call) => handler(call).await,
                    Err(error) => Err(error),
                };
                write_frame(&mut stream, &wire::encode(&answer)).await?;
                stream.shutdown().await
            }
        });
    }

    /// [`Services::serve`] with a method of `worker`.
    pub(crate) fn serve_with<W: Send + Sync + 'static, F>(
        &self,
        worker: &Arc<W>,
        name: &'static str,
        method: fn(Arc<W>, NodeId, Stream) -> F,
    ) where
        F: Future<Output = io::Result<()>> + Send + 'static,
    {
        let worker = worker.clone();
        self.serve(name, move |from, stream| method(worker.clone(), from, stream));
    }

    /// [`Services::answer`] with a method of `worker`.
    pub(crate) fn answer_with<W: Send + Sync + 'static, C: HostCall, F>(
        &self,
        worker: &Arc<W>,
        method: fn(Arc<W>, C) -> F,
    ) where
        F: Future<Output = Result<C::Answer, Failure>> + Send + 'static,
    {
        let worker = worker.clone();
        self.answer(move |call| method(worker.clone(), call).err_into());
    }

    /// Opens a stream to a service of `node`, which may be this one. A node without that service closes it.
    ///
    /// # Errors
    /// If the node cannot be reached.
    pub async fn open(&self, node: NodeId, name: &str) -> io::Result<Stream> {
        let mut stream: Stream = if node == self.context.me() {
            let (near, far) = tokio::io::duplex(LOCAL_BUFFER_BYTES);
            self.accept(node, Box::new(far));
            Box::new(near)
        } else {
            self.context.node.connect(node).await?
        };
        write_frame(&mut stream, name.as_bytes()).await?;
        Ok(stream)
    }

    async fn send_request(&self, node: NodeId, service: &str, request: &[u8]) -> io::Result<Stream> {
        let mut stream = self.open(node, service).await?;
        write_frame(&mut stream, request).await?;
        Ok(stream)
    }

    async fn call_directly(
        &self,
        node: NodeId,
        service: &str,
        request: &[u8],
        deadline: Mono,
    ) -> Result<Vec<u8>, RequestError> {
        let exchange = async { read_frame(&mut self.send_request(node, service, request).await?).await };
        self.within(node, deadline, exchange.map_err(|error| unreachable(&self.context.name_of(node), &error))).await
    }

    async fn within<T>(
        &self,
        node: NodeId,
        deadline: Mono,
        answer: impl Future<Output = Result<T, RequestError>>,
    ) -> Result<T, RequestError> {
        let too_late = self.context.clock.sleep_until(deadline).map(|()| {
            let message = format!("node {} did not answer in time", self.context.name_of(node));
            Err(Failure::new(ErrorCode::DeadlineExceeded, message).into())
        });
        race(answer, too_late).await
    }
}

fn unreachable(name: &str, error: &io::Error) -> RequestError {
    Failure::new(ErrorCode::Unreachable, format!("node {name} cannot be reached: {error}")).into()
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
            let stream = services.send_request(node, service, &request).await?;
            io::Result::Ok(try_unfold(stream, |mut stream| async {
                io::Result::Ok(Some((read_frame(&mut stream).await?, stream)))
            }))
        });
        let name = self.context.name_of(node);
        answers.try_flatten().map_err(move |error| unreachable(&name, &error)).boxed()
    }

    fn exchange(
        &self,
        node: NodeId,
        service: &'static str,
        request: Vec<u8>,
        deadline: Mono,
    ) -> BoxFuture<'_, Result<Vec<u8>, RequestError>> {
        Box::pin(async move { self.call_directly(node, service, &request, deadline).await })
    }

    fn inquire(
        &self,
        node: NodeId,
        service: &'static str,
        request: Vec<u8>,
        deadline: Mono,
    ) -> BoxFuture<'_, Result<Vec<u8>, RequestError>> {
        match self.relays_for(node) {
            Some(voters) => {
                self.ask_through(voters, node, Question::Host(service.into(), request.into()), deadline).boxed()
            }
            None => self.exchange(node, service, request, deadline),
        }
    }

    fn relay_to_core(&self, node: NodeId, deadline: Mono, request: &Request) -> Option<BoxFuture<'static, Outcome>> {
        self.ask_distant_core(node, deadline, request)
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

/// Writes one answer to a [`HostCall`].
pub(crate) async fn write_answer<T: Encode<()>>(
    stream: &mut (impl AsyncWrite + Unpin),
    answer: Result<T, Failure>,
) -> io::Result<()> {
    write_frame(stream, &wire::encode(&answer.map_err(RequestError::from))).await
}

fn bounded(length: usize) -> io::Result<usize> {
    if length > SERVICE_MESSAGE_BYTES_MAX {
        return Err(io::Error::other(format!("a message of {length} bytes is too large")));
    }
    Ok(length)
}
