//! Carries TCP connections between guests and nodes, each on a stream of its own.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use base::{NodeId, StartId};
use compute::addresses::{API_PORTS, KAFKA_PORT, OWN_NODE, node_at};
use guestnet::protocol::{self, Connect};
use minicbor::Encode;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use transport::limits::PEER_TUNNELS_MAX;
use workers::{Services, Stream};

use crate::access::guests::{self, Introduction};

/// Bytes that are copied at once, in each direction.
const BUFFER_BYTES: usize = 32 << 10;

pub(crate) struct Tunnels {
    services: Services,
    /// The streams to each node that tunnels may use. The others stay free for images, commands and packets.
    places: Mutex<BTreeMap<NodeId, Arc<Semaphore>>>,
}

/// An open stream, which counts against its limits until it is dropped.
pub(crate) struct Upstream {
    pub stream: Stream,
    pub places: Vec<OwnedSemaphorePermit>,
}

impl Tunnels {
    pub fn new(services: Services) -> Tunnels {
        Tunnels { services, places: Mutex::default() }
    }

    /// Opens a stream to a service of a member, and sends its first message.
    pub async fn open(&self, node: NodeId, service: &str, first: impl Encode<()>) -> io::Result<Upstream> {
        let context = &self.services.context;
        if !context.core.metadata().nodes.contains_key(&node) {
            return Err(io::ErrorKind::HostUnreachable.into());
        }
        let mut places = Vec::new();
        if node != context.core.me() {
            let all_free = || Arc::new(Semaphore::new(PEER_TUNNELS_MAX as usize));
            places.push(take_place(self.places.lock().entry(node).or_insert_with(all_free))?);
        }
        let mut stream = self.services.open(node, service).await?;
        let first = protocol::encode(&first);
        stream.write_all(&first).await?;
        Ok(Upstream { stream, places })
    }

    /// Connects a guest to Kafka or the API. `places` are those of this guest.
    pub async fn open_to_cluster(
        &self,
        guest: StartId,
        request: Connect,
        places: &Arc<Semaphore>,
    ) -> io::Result<Upstream> {
        let port = request.to.port();
        let node = match node_at(*request.to.ip()) {
            Some(OWN_NODE) if port == KAFKA_PORT || API_PORTS.contains(&port) => self.services.context.core.me(),
            Some(node) if port == KAFKA_PORT => node,
            _ => return Err(io::ErrorKind::ConnectionRefused.into()),
        };
        let place = take_place(places)?;
        let introduction = Introduction { guest, guest_port: request.guest_port, port };
        let mut upstream = self.open(node, guests::SERVICE, introduction).await?;
        upstream.places.push(place);
        Ok(upstream)
    }
}

fn take_place(places: &Arc<Semaphore>) -> io::Result<OwnedSemaphorePermit> {
    places.clone().try_acquire_owned().map_err(|_| io::Error::new(io::ErrorKind::QuotaExceeded, "too many connections"))
}

/// Copies both ways until both sides have closed, or one fails.
pub(crate) async fn splice(
    one: &mut (impl AsyncRead + AsyncWrite + Unpin),
    other: &mut (impl AsyncRead + AsyncWrite + Unpin),
) -> io::Result<()> {
    tokio::io::copy_bidirectional_with_sizes(one, other, BUFFER_BYTES, BUFFER_BYTES).await.map(drop)
}
