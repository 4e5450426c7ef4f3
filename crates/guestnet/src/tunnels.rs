//! Tunnels: TCP connections and UDP flows of the guest that the daemon carries, each over a Unix socket of its own.
//!
//! The shim has dropped its privileges and cannot connect to the daemon. It asks over the uplink, and the daemon calls back.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::{StartId, VmIncarnation};
use compute::Protocol;
use parking_lot::Mutex;
use smoltcp::wire::UDP_HEADER_LEN;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::timeout;

use crate::limits::{CONNECT_WITHIN, DATAGRAM_IDLE, INBOUND_CONNECTIONS_MAX};
use crate::packet::{Flow, GATEWAY, Packet, Transport};
use crate::protocol::{self, Connect, DirectRequest, ToDaemon, Tunnel};
use crate::publish::{Arrival, Client};
use crate::queue::Receiver;
use crate::shared::{Shared, random};
use crate::tcp::HostStream;

/// After an error such as too many open files.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// The requests that the daemon has not answered yet.
#[derive(Default)]
pub(crate) struct Tunnels {
    incarnation: VmIncarnation,
    waiting: Mutex<BTreeMap<u64, oneshot::Sender<Option<Granted>>>>,
}

/// A tunnel, and the replica if the connection is a [direct](crate::direct) one.
pub(crate) type Granted = (UnixStream, Option<StartId>);

impl Tunnels {
    pub fn new(incarnation: VmIncarnation) -> Tunnels {
        Tunnels { incarnation, waiting: Mutex::default() }
    }

    pub fn on_refused(&self, id: u64) {
        self.answer(id, None);
    }

    fn answer(&self, id: u64, granted: Option<Granted>) {
        if let Some(waiting) = self.waiting.lock().remove(&id) {
            // The guest may have given up.
            let _ = waiting.send(granted);
        }
    }

    pub fn on_daemon_lost(&self) {
        self.waiting.lock().clear();
    }
}

/// Asks the daemon for a tunnel. While the daemon restarts, this waits.
pub(crate) async fn connect(shared: &Shared, flow: Flow) -> io::Result<UnixStream> {
    Ok(open(shared, flow, None).await?.0)
}

/// The same for a new flow that may become a direct connection. A daemon that leaves before it answers refuses the flow.
pub(crate) async fn open(shared: &Shared, flow: Flow, direct: Option<DirectRequest>) -> io::Result<Granted> {
    match request(shared, flow, direct).await {
        Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => Err(io::ErrorKind::ConnectionRefused.into()),
        outcome => outcome,
    }
}

/// Fails with `ConnectionRefused` only if the daemon says so.
pub(crate) async fn request(shared: &Shared, flow: Flow, direct: Option<DirectRequest>) -> io::Result<Granted> {
    timeout(CONNECT_WITHIN, shared.uplink.until_attached()).await?;
    let tunnels = &shared.tunnels;
    let id = random();
    let (sender, answer) = oneshot::channel();
    tunnels.waiting.lock().retain(|_, sender| !sender.is_closed());
    tunnels.waiting.lock().insert(id, sender);
    let protocol = if flow.transport == Transport::Udp { Protocol::Udp } else { Protocol::Tcp };
    let request = Connect {
        id,
        protocol,
        incarnation: tunnels.incarnation,
        to: flow.remote,
        guest_port: flow.guest_port,
        direct,
    };
    shared.uplink.send(&ToDaemon::Connect(request));
    let answer = timeout(CONNECT_WITHIN, answer).await?.map_err(|_| io::ErrorKind::ConnectionAborted)?;
    answer.ok_or_else(|| io::ErrorKind::ConnectionRefused.into())
}

/// Takes the daemon's calls. Only the daemon can reach the socket, and it sends its first message at once.
pub(crate) async fn serve(shared: Arc<Shared>, listener: UnixListener, arrivals: mpsc::Sender<Arrival>) {
    let places = Arc::new(Semaphore::new(INBOUND_CONNECTIONS_MAX));
    loop {
        let Ok((mut stream, _)) = listener.accept().await else {
            tokio::time::sleep(RETRY_AFTER).await;
            continue;
        };
        let Ok(tunnel) = protocol::read(&mut stream).await else { continue };
        match tunnel {
            Tunnel::Open { client, port, protocol } => {
                let Ok(place) = places.clone().try_acquire_owned() else { continue };
                let client = Client { address: client, host: (GATEWAY, port).into(), guest_port: port };
                if arrivals.send(Arrival::Tunnel(client, protocol, stream, place)).await.is_err() {
                    return;
                }
            }
            Tunnel::Depart => {
                if arrivals.send(Arrival::Departure(stream)).await.is_err() {
                    return;
                }
            }
            Tunnel::Relay(id) => shared.relays.on_call(id, stream),
            Tunnel::Accept(id) => shared.tunnels.answer(id, Some((stream, None))),
            Tunnel::Direct(id, replica) => shared.tunnels.answer(id, Some((stream, Some(replica)))),
        }
    }
}

/// Runs a UDP flow until the daemon ends it, or both sides have fallen silent.
pub(crate) async fn relay_datagrams(
    shared: &Shared,
    flow: Flow,
    mut packets: Receiver,
    mut stream: UnixStream,
) -> io::Result<()> {
    stream.confirm();
    let (mut reader, mut writer) = stream.split();
    let used = Mutex::new(shared.now());
    let to_guest = async {
        while let Ok(data) = protocol::read_datagram(&mut reader).await {
            *used.lock() = shared.now();
            shared.send(Packet::udp(flow, &data)).await;
        }
    };
    let from_guest = async {
        loop {
            match timeout(DATAGRAM_IDLE, packets.recv()).await {
                Ok(Some(packet)) => protocol::write_datagram(&mut writer, &packet.bytes[UDP_HEADER_LEN..]).await?,
                Err(_) if shared.now() < *used.lock() + DATAGRAM_IDLE => {}
                Ok(None) | Err(_) => return Ok(()),
            }
        }
    };
    tokio::select! {
        () = to_guest => Ok(()),
        ended = from_guest => ended,
    }
}
