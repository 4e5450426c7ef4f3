//! Carries TCP connections between guests and nodes, each on a stream of its own.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Weak};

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

/// A node, and the principal whose part of its streams is meant.
type Share = (NodeId, Option<String>);

pub(crate) struct Tunnels {
    services: Services,
    /// The streams to each node that tunnels may use. The others stay free for images, commands and packets.
    /// One app or VM gets at most half of them.
    places: Mutex<BTreeMap<Share, Weak<Semaphore>>>,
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

    /// Opens a stream to a service of a member on behalf of `guest`, and sends its first message.
    pub async fn open(
        &self,
        node: NodeId,
        guest: StartId,
        service: &str,
        first: impl Encode<()>,
    ) -> io::Result<Upstream> {
        let context = &self.services.context;
        if !context.core.metadata().nodes.contains_key(&node) {
            return Err(io::ErrorKind::HostUnreachable.into());
        }
        let mut places = Vec::new();
        if node != context.core.me() {
            let owner = context.core.metadata().vms.get(&guest.vm).map(|vm| vm.principal_name()).unwrap_or_default();
            places.push(take_place(&self.places((node, Some(owner)), PEER_TUNNELS_MAX / 2))?);
            places.push(take_place(&self.places((node, None), PEER_TUNNELS_MAX))?);
        }
        let mut stream = self.services.open(node, service).await?;
        let first = protocol::encode(&first);
        stream.write_all(&first).await?;
        Ok(Upstream { stream, places })
    }

    fn places(&self, share: Share, count: u32) -> Arc<Semaphore> {
        let mut all = self.places.lock();
        all.get(&share).and_then(Weak::upgrade).unwrap_or_else(|| {
            all.retain(|_, places| places.strong_count() > 0);
            let places = Arc::new(Semaphore::new(count as usize));
            all.insert(share, Arc::downgrade(&places));
            places
        })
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
        let mut upstream = self.open(node, guest, guests::SERVICE, introduction).await?;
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
