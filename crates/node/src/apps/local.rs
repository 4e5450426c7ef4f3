//! Connects to the replicas that run on this node.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use base::{ErrorCode, StartId, VmId};
use compute::{Protocol, VmPhase};
use guestnet::protocol::{self, DirectRequest, Tunnel};
use metadata::Metadata;
use metadata::balancing::NotConnected;
use minicbor::{Decode, Encode};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use workers::{Failure, ReplicaGates, Stream};

use crate::handle::NodeHandle;
use crate::tunnels::{Upstream, splice};

pub(super) const SERVICE: &str = "network.replicas";
/// A client that the guest sees as its gateway.
pub(super) const THE_NODE: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// The first message of a stream to [`SERVICE`]. The answer is an `Option<NotConnected>`.
#[derive(Clone, Copy, Encode, Decode)]
pub(super) struct Dial {
    #[n(0)]
    pub guest: StartId,
    #[n(1)]
    pub tunnel: Tunnel,
    /// The stream carries nothing, and only stands for a direct connection. Since cluster version 5.
    #[n(2)]
    pub direct: Option<DirectRequest>,
}

impl Dial {
    /// For a connection whose bytes the stream carries.
    pub fn relayed(endpoint: metadata::Endpoint, protocol: Protocol, client: SocketAddr) -> Dial {
        Dial { guest: endpoint.guest, tunnel: Tunnel::Open { client, port: endpoint.port, protocol }, direct: None }
    }
}

pub(crate) struct LocalReplicas {
    pub handle: NodeHandle,
    pub gates: Arc<ReplicaGates>,
    /// Contains the directories of the VMs.
    pub directory: PathBuf,
}

impl LocalReplicas {
    pub(super) async fn dial(&self, Dial { guest, tunnel, direct }: Dial) -> Result<Upstream, NotConnected> {
        if let Some(direct) = direct {
            return self.count_direct(guest, direct);
        }
        let place = self.gates.enter(&self.handle, guest).ok_or(NotConnected::Unavailable)?;
        let stream = protocol::open_tunnel(&self.directory.join(guest.vm.to_string()), tunnel).await;
        // A UDP flow has no end that a drain could wait for.
        let is_udp = matches!(tunnel, Tunnel::Open { protocol: Protocol::Udp, .. });
        let places = if is_udp { Vec::new() } else { vec![place] };
        let failure = |_| if self.is_on_the_move(guest) { NotConnected::Unavailable } else { NotConnected::Refused };
        Ok(Upstream { stream: Box::new(stream.map_err(failure)?), places })
    }

    /// Whether the guest moves or has moved. The client then has to ask again, perhaps on another node.
    fn is_on_the_move(&self, guest: StartId) -> bool {
        self.handle.metadata().vm_of_guest(guest).is_ok_and(|vm| vm.is_moving() || !vm.is_on(self.handle.me()))
    }

    /// A stream that counts as a connection of the replica, and ends with it.
    fn count_direct(&self, guest: StartId, direct: DirectRequest) -> Result<Upstream, NotConnected> {
        let place = self.gates.enter(&self.handle, guest);
        // A connection that is open already goes on even if it cannot be counted.
        if place.is_none() && direct == DirectRequest::New {
            return Err(NotConnected::Unavailable);
        }
        let (near, mut far) = tokio::io::duplex(1);
        let mut metadata = self.handle.metadata.clone();
        tokio::spawn(async move {
            tokio::select! {
                _ = far.read_u8() => {}
                _ = metadata.wait_for(|metadata| !is_running(metadata, guest)) => {}
            }
            drop(place);
        });
        Ok(Upstream { stream: Box::new(near), places: Vec::new() })
    }

    pub(super) async fn serve_node(self: Arc<Self>, mut stream: Stream) -> io::Result<()> {
        let dialled = self.dial(protocol::read(&mut stream).await?).await;
        let answer = protocol::encode(&dialled.as_ref().err());
        stream.write_all(&answer).await?;
        match dialled {
            Ok(mut upstream) => splice(&mut stream, &mut upstream.stream).await,
            Err(_) => stream.shutdown().await,
        }
    }
}

/// Whether this start of a replica may still have connections.
pub(super) fn is_running(metadata: &Metadata, guest: StartId) -> bool {
    metadata
        .vms
        .get(&guest.vm)
        .is_some_and(|vm| vm.start_id() == guest && matches!(vm.phase, VmPhase::Running | VmPhase::Stopping))
}

impl LocalReplicas {
    /// See [`workers::ports::Guests::probe`].
    pub(super) async fn probe(&self, vm: VmId, port: u16, path: Option<&str>) -> workers::Result<()> {
        let failed = |message: String| Failure::new(ErrorCode::Unreachable, message);
        let tunnel = Tunnel::Open { client: THE_NODE, port, protocol: Protocol::Tcp };
        let stream = protocol::open_tunnel(&self.directory.join(vm.to_string()), tunnel).await;
        let stream = stream.map_err(|_| failed(format!("nothing listens on 0.0.0.0:{port}")))?;
        let Some(path) = path else { return Ok(()) };
        match super::probe::status_of_get(stream, path).await {
            Some(..400) => Ok(()),
            Some(status) => Err(failed(format!("GET {path} is answered with status {status}"))),
            None => Err(failed(format!("port {port} does not answer in HTTP"))),
        }
    }
}
