//! Calls to the host that has a VM, an image, a volume or the connections to an Erlang cluster. They do not pass the
//! core, and nothing repeats them unless they are mere questions.

use base::{ErrorCode, Mono, NodeId};
use engine::{Outcome, Request, RequestError};
use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt};
use minicbor::{Decode, Encode};

/// A request that a host answers.
pub trait HostCall: Encode<()> + for<'b> Decode<'b, ()> + Send + 'static {
    /// Its name between nodes.
    const SERVICE: &'static str;
    /// It is sent to many nodes at once, and may arrive twice. In a large cluster it goes through a voter.
    const IS_QUESTION: bool = false;
    type Answer: Encode<()> + for<'b> Decode<'b, ()> + Send + 'static;
}

/// The hosts of the cluster, this one included.
pub trait Hosts: Send + Sync {
    /// Sends an encoded request and returns the encoded answer.
    fn exchange(
        &self,
        node: NodeId,
        service: &'static str,
        request: Vec<u8>,
        deadline: Mono,
    ) -> BoxFuture<'_, Result<Vec<u8>, RequestError>>;

    /// The same for a [question](HostCall::IS_QUESTION).
    fn inquire(
        &self,
        node: NodeId,
        service: &'static str,
        request: Vec<u8>,
        deadline: Mono,
    ) -> BoxFuture<'_, Result<Vec<u8>, RequestError>> {
        self.exchange(node, service, request, deadline)
    }

    /// Asks the core of a distant node through a voter. `None` if this node's core is to send the request.
    fn relay_to_core(&self, _node: NodeId, _deadline: Mono, _request: &Request) -> Option<BoxFuture<'static, Outcome>> {
        None
    }

    /// Sends a request with many answers. Read on only until the last one, or an error.
    fn subscribe(
        &self,
        node: NodeId,
        service: &'static str,
        request: Vec<u8>,
    ) -> BoxStream<'static, Result<Vec<u8>, RequestError>>;
}

impl dyn Hosts {
    /// Asks `node` for a stream of answers. The host notices when the stream is dropped.
    pub fn follow<C: HostCall>(&self, node: NodeId, call: &C) -> BoxStream<'static, Result<C::Answer, RequestError>> {
        self.subscribe(node, C::SERVICE, wire::encode(call).into()).map(|answer| decode_message(&answer?)?).boxed()
    }

    /// Asks `node`.
    ///
    /// # Errors
    /// The host's refusal; or `unreachable` or `deadline_exceeded`, after which the call may have taken effect.
    pub async fn call<C: HostCall>(&self, node: NodeId, deadline: Mono, call: C) -> Result<C::Answer, RequestError> {
        let request = wire::encode(&call).into();
        let send = if C::IS_QUESTION { Hosts::inquire } else { Hosts::exchange };
        decode_message(&send(self, node, C::SERVICE, request, deadline).await?)?
    }
}

/// Reads a call or its answer.
///
/// # Errors
/// If it is from a release that this one does not understand.
pub fn decode_message<T: for<'b> Decode<'b, ()>>(bytes: &[u8]) -> Result<T, RequestError> {
    wire::decode(bytes).map_err(|error| RequestError {
        code: ErrorCode::UnsupportedVersion,
        message: format!("a message of another node cannot be read ({error}); finish upgrading the cluster"),
        leader: None,
    })
}

/// For a core that runs without hosts, as in the simulator.
pub struct NoHosts;

impl Hosts for NoHosts {
    fn subscribe(
        &self,
        node: NodeId,
        service: &'static str,
        request: Vec<u8>,
    ) -> BoxStream<'static, Result<Vec<u8>, RequestError>> {
        futures::stream::once(NoHosts.exchange(node, service, request, Mono(0))).boxed()
    }

    fn exchange(
        &self,
        node: NodeId,
        _: &'static str,
        _: Vec<u8>,
        _: Mono,
    ) -> BoxFuture<'_, Result<Vec<u8>, RequestError>> {
        let message = format!("node {node} cannot be reached");
        Box::pin(std::future::ready(Err(RequestError { code: ErrorCode::Unreachable, message, leader: None })))
    }
}
