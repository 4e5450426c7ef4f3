//! Hands the connections of guests, from this node or another, to the listeners for Kafka and the API.

use std::io;

use base::{NodeId, StartId};
use compute::addresses::{KAFKA_PORT, address_of};
use guestnet::protocol;
use minicbor::{Decode, Encode};
use tls::GuestConnection;
use tokio::sync::mpsc;
use workers::{Services, Stream};

use crate::handle::NodeHandle;

pub(crate) const SERVICE: &str = "network.cluster";
/// Connections that wait for a listener.
const BACKLOG: usize = 256;

/// The first message of a stream, in which the guest's node vouches for the guest.
#[derive(Encode, Decode)]
pub(crate) struct Introduction {
    #[n(0)]
    pub guest: StartId,
    #[n(1)]
    pub guest_port: u16,
    /// The port to which the guest has connected.
    #[n(2)]
    pub port: u16,
}

pub(crate) struct Arrivals {
    pub kafka: mpsc::Receiver<GuestConnection>,
    pub api: mpsc::Receiver<GuestConnection>,
}

#[derive(Clone)]
struct Acceptor {
    handle: NodeHandle,
    kafka: mpsc::Sender<GuestConnection>,
    api: mpsc::Sender<GuestConnection>,
}

pub(crate) fn serve(handle: &NodeHandle, services: &Services) -> Arrivals {
    let (to_kafka, kafka) = mpsc::channel(BACKLOG);
    let (to_api, api) = mpsc::channel(BACKLOG);
    let acceptor = Acceptor { handle: handle.clone(), kafka: to_kafka, api: to_api };
    services.serve(SERVICE, move |from, stream| acceptor.clone().accept(from, stream));
    Arrivals { kafka, api }
}

impl Acceptor {
    async fn accept(self, from: NodeId, mut stream: Stream) -> io::Result<()> {
        let Introduction { guest, guest_port, port } = protocol::read(&mut stream).await?;
        let runs_there = || self.handle.metadata().vm_of_guest(guest).is_ok_and(|vm| vm.is_on(from));
        if !runs_there() {
            self.handle.catch_up().await;
        }
        let address = address_of(guest.vm).filter(|_| runs_there()).ok_or(io::ErrorKind::PermissionDenied)?;
        // Guests are audited even while logins are off.
        self.handle.audit().switch_on();
        let listener = if port == KAFKA_PORT { &self.kafka } else { &self.api };
        let connection = GuestConnection { guest, peer: (address, guest_port).into(), stream: Box::new(stream) };
        listener.send(connection).await.map_err(|_| io::ErrorKind::ConnectionRefused.into())
    }
}
