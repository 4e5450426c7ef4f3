//! A running network, with a second smoltcp as its guest.

use std::collections::BTreeMap;
use std::net::{SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use compute::{Protocol, PublishedPort};
use smoltcp::wire::{ETHERNET_HEADER_LEN, IpProtocol, Ipv4Packet};
use tokio::io::{AsyncReadExt, DuplexStream};
use tokio::net::UnixStream;
use tokio::net::unix::OwnedReadHalf;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::endpoint::Endpoint;
use crate::ethernet::{Ethernet, frames};
use crate::guest_link::write_frames;
use crate::packet::{Flow, GUEST, MTU, Packet, udp_datagram};
use crate::policy::Policy;
use crate::publish::Listener;
use crate::queue::{self, Budget};
use crate::shared::Shared;
use crate::tcp::{End, relay};
use crate::uplink::Uplink;
use crate::{Config, Network, Ports};

const BUFFER_BYTES: usize = 16 << 10;

/// The first packet of a TCP connection comes with a queue of the following ones.
type Incoming = (Flow, Packet, queue::Receiver);

pub struct Guest {
    pub directory: tempfile::TempDir,
    /// Both lead to port 80.
    pub tcp: SocketAddr,
    pub udp: SocketAddr,
    pub udp_ports: Ports,
    pub network: JoinHandle<std::io::Result<()>>,
    pub shared: Arc<Shared>,
    incoming: mpsc::Receiver<Incoming>,
}

impl Guest {
    pub fn start(egress: &[&str], name_servers: &[SocketAddr]) -> Guest {
        let directory = tempfile::tempdir().unwrap();
        let (egress, name_servers) =
            (Some(egress.iter().map(ToString::to_string).collect()), Some(name_servers.to_vec()));
        let config = Config {
            directory: directory.path().into(),
            epoch: 3,
            incarnation: 1,
            uses_cluster: false,
            plain_names: false,
            publish: Vec::new(),
            egress,
            name_servers,
            inherits: false,
        };
        let mut network = Network::bind(config).unwrap();
        let [tcp, udp] = [Protocol::Tcp, Protocol::Udp].map(|protocol| {
            let port = PublishedPort { host: ([127, 0, 0, 1], 0).into(), guest: 80, protocol };
            network.published.push(Listener::bind(&port).unwrap());
            match network.published.last().unwrap() {
                Listener::Tcp(_, listener) => listener.local_addr().unwrap(),
                Listener::Udp(_, socket) => socket.address,
            }
        });
        let (near, far) = UnixStream::pair().unwrap();
        let (reader, writer) = near.into_split();
        let ((frames, mut outgoing), (packets, incoming)) = (mpsc::channel(8), mpsc::channel(1_000));
        tokio::spawn(async move {
            write_frames(&mut outgoing, writer, tokio::sync::watch::channel(Default::default()).1).await
        });
        tokio::spawn(read_packets(reader, packets));
        let shared =
            Arc::new(Shared::new(frames, Uplink::new(queue::channel().0), Policy::new(None), Default::default(), None));
        let udp_ports = Ports::of(&network.published[1..]).unwrap();
        Guest { directory, tcp, udp, udp_ports, network: tokio::spawn(network.run(far)), shared, incoming }
    }

    pub async fn next(&mut self) -> Incoming {
        self.incoming.recv().await.unwrap()
    }

    pub async fn send(&self, packet: Packet) {
        self.shared.send_frames(frames(GUEST, packet.remote, packet.protocol, &packet.bytes, 1)).await;
    }

    pub async fn send_udp(&self, from: u16, to: SocketAddrV4, data: &[u8]) {
        let bytes = udp_datagram(from, to.port(), data).unwrap();
        self.send(Packet { remote: *to.ip(), protocol: IpProtocol::Udp, bytes }).await;
    }

    pub async fn accept(&mut self) -> (DuplexStream, JoinHandle<End>) {
        let (flow, syn, segments) = self.next().await;
        self.run(self.endpoint(flow.guest_port, flow.remote, Some(&syn.bytes)), segments)
    }

    pub async fn connect(&mut self, from: u16, to: SocketAddrV4) -> (DuplexStream, JoinHandle<End>) {
        let mut endpoint = self.endpoint(from, to, None);
        self.shared.send_frames(endpoint.transmit(self.shared.now()).0).await;
        let (_, answer, segments) = self.next().await;
        endpoint.on_segment(self.shared.now(), &answer.bytes);
        self.run(endpoint, segments)
    }

    fn endpoint(&self, port: u16, peer: SocketAddrV4, syn: Option<&[u8]>) -> Endpoint {
        Endpoint::open(self.shared.now(), SocketAddrV4::new(GUEST, port), peer, syn, BUFFER_BYTES, 1).unwrap()
    }

    fn run(&self, endpoint: Endpoint, segments: queue::Receiver) -> (DuplexStream, JoinHandle<End>) {
        let ((near, far), shared) = (tokio::io::duplex(BUFFER_BYTES), self.shared.clone());
        (near, tokio::spawn(async move { relay(&shared, endpoint, segments, far).await }))
    }
}

async fn read_packets(mut reader: OwnedReadHalf, packets: mpsc::Sender<Incoming>) {
    let (mut ethernet, mut connections) = (Ethernet::new(), BTreeMap::new());
    while let Ok(length) = reader.read_u32().await {
        let mut frame = vec![0; length as usize];
        reader.read_exact(&mut frame).await.unwrap();
        let ip = Ipv4Packet::new_checked(&frame[ETHERNET_HEADER_LEN..]).unwrap();
        assert!(ip.verify_checksum() && ip.dst_addr() == GUEST && usize::from(ip.total_len()) <= MTU);
        let Some(bytes) = ethernet.reassemble(Duration::ZERO, &ip) else { continue };
        let packet = Packet { remote: ip.src_addr(), protocol: ip.next_header(), bytes };
        let flow = packet.inbound_flow().unwrap();
        if let Some(segments) = connections.get(&flow) {
            Budget::default().send(segments, packet.bytes).await;
            continue;
        }
        let (segments, queued) = queue::channel();
        connections.extend((packet.protocol == IpProtocol::Tcp).then_some((flow, segments)));
        let _ = packets.send((flow, packet, queued)).await;
    }
}
