//! Hands each packet of the guest to its flow, and starts a task for each new flow that the policy allows.

mod migration;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use compute::Protocol;
use compute::addresses::{app_at, is_internal};
use smoltcp::wire::UDP_HEADER_LEN;
use tokio::io::AsyncReadExt;
use tokio::net::unix::OwnedReadHalf;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;

pub(crate) use self::migration::{Departure, Legacy};
use crate::ethernet::{Ethernet, Received, next_frame};
use crate::expiring::Expiring;
use crate::guest_link::Presence;
use crate::limits::{
    ANSWERED_FLOWS_MAX, BATCH_BYTES, DATAGRAM_IDLE, DATAGRAM_SOCKETS_MAX, OUTBOUND_CONNECTIONS_MAX, PANICS_MAX,
    QUERIES_MAX,
};
use crate::packet::{Flow, GATEWAY, MTU, Packet, Transport, vm_at};
use crate::policy::{Verdict, is_forbidden};
use crate::protocol::{Payload, ToDaemon, ToRelay};
use crate::publish::{Arrival, Client};
use crate::queue::{self, Budget};
use crate::shared::{Shared, is_local};
use crate::udp_port::UdpPort;
use crate::{resolver, tcp, tunnels, udp};

/// Clients of published ports appear to come from this port or a higher one.
const CLIENT_PORT_MIN: u16 = 1_024;

struct Connection {
    segments: queue::Sender,
    outbound: bool,
}

struct DatagramFlow {
    packets: queue::Sender,
    used: Duration,
    outbound: bool,
}

pub(crate) struct Router {
    shared: Arc<Shared>,
    /// Removing an entry here or in `datagrams` ends its task.
    connections: BTreeMap<Flow, Connection>,
    datagrams: BTreeMap<Flow, DatagramFlow>,
    /// Of published UDP ports, both ways.
    clients: Expiring<Flow, (Client, Arc<UdpPort>)>,
    client_flows: Expiring<Client, Flow>,
    client_port: u16,
    tasks: JoinSet<Flow>,
    segment_budget: Budget,
    datagram_budget: Budget,
    outbound_places: Arc<Semaphore>,
    query_places: Arc<Semaphore>,
    departure: Option<Departure>,
}

impl Router {
    pub fn new(shared: Arc<Shared>) -> Router {
        Router {
            shared,
            connections: BTreeMap::new(),
            datagrams: BTreeMap::new(),
            clients: Expiring::new(ANSWERED_FLOWS_MAX),
            client_flows: Expiring::new(ANSWERED_FLOWS_MAX),
            client_port: CLIENT_PORT_MIN,
            tasks: JoinSet::new(),
            segment_budget: Budget::default(),
            datagram_budget: Budget::default(),
            outbound_places: Arc::new(Semaphore::new(OUTBOUND_CONNECTIONS_MAX)),
            query_places: Arc::new(Semaphore::new(QUERIES_MAX)),
            departure: None,
        }
    }

    /// Succeeds when the guest has moved away.
    pub async fn run(
        &mut self,
        mut frames: OwnedReadHalf,
        mut arrivals: mpsc::Receiver<Arrival>,
    ) -> io::Result<Departure> {
        let (mut ethernet, mut buffer, mut panics) = (Ethernet::new(), Vec::with_capacity(BATCH_BYTES), 0);
        while panics < PANICS_MAX {
            let arrivals = (!self.shared.is_guest_away()).then_some(&mut arrivals);
            tokio::select! {
                // What has ended is cleared away before more can begin.
                biased;
                Some(ended) = self.tasks.join_next() => match ended {
                    Ok(flow) => self.forget_if_ended(flow),
                    Err(_) => panics += 1,
                },
                () = self.shared.policy_changed.notified() => self.end_forbidden_flows(),
                order = next_order(&mut self.departure) => match order {
                    Some(ToRelay::Halted(id)) => {
                        self.shared.presence.send_replace(Presence::Halted);
                        // The guest's last frames may open connections.
                        while buffer.len() < BATCH_BYTES && frames.try_read_buf(&mut buffer).is_ok_and(|count| count > 0) {
                            self.on_frames(&mut ethernet, &mut buffer).await;
                        }
                        self.bequeath(id).await;
                    }
                    Some(ToRelay::Release) => return Ok(self.departure.take().expect("the order came from it")),
                    Some(_) => {}
                    None => {
                        self.departure = None;
                        self.shared.presence.send_replace(Presence::Here);
                    }
                },
                input = next_input(&mut frames, &mut buffer, arrivals) => match input? {
                    Some(arrival) => self.on_arrival(arrival).await,
                    None => self.on_frames(&mut ethernet, &mut buffer).await,
                },
            }
        }
        Err(io::Error::other("too many connections of the guest ended with an internal error"))
    }

    async fn on_frames(&mut self, ethernet: &mut Ethernet, buffer: &mut Vec<u8>) {
        let mut rest = &buffer[..];
        while let Some(frame) = next_frame(&mut rest) {
            match ethernet.on_frame(self.shared.now(), frame) {
                Some(Received::Answer(frame)) => self.shared.send_frames(frame).await,
                Some(Received::Packet(flow, packet)) => {
                    let answer = self.on_packet(flow, packet).await;
                    self.shared.send(answer).await;
                }
                None => {}
            }
        }
        buffer.drain(..buffer.len() - rest.len());
        // The flows get their turn before their queues overflow.
        tokio::task::yield_now().await;
    }

    /// Returns what the guest is told at once.
    async fn on_packet(&mut self, flow: Flow, packet: Packet) -> Option<Packet> {
        let now = self.shared.now();
        if let Some(vm) = vm_at(packet.remote) {
            let mut policy = self.shared.policy.lock();
            let answers = !packet.is_opening() && policy.may_answer(now, flow);
            if !answers && policy.decide(now, flow, is_local) != Verdict::Allow {
                return packet.refusal();
            }
            if packet.is_opening() {
                policy.on_opened_to_vm(now, flow);
            }
            let payload = Payload { protocol: packet.protocol.into(), bytes: packet.bytes };
            self.shared.uplink.send(&ToDaemon::Packet(vm, payload));
            return None;
        }
        self.forget_if_ended(flow);
        match flow.transport {
            _ if packet.is_error() => {}
            Transport::Tcp => match self.connections.get(&flow) {
                Some(connection) => self.segment_budget.send(&connection.segments, packet.bytes).await,
                None => {
                    let packet = self.shared.relays.take(flow, packet)?;
                    let is_syn = packet.is_opening() && packet.bytes.len() < MTU;
                    return if is_syn { self.on_syn(flow, packet) } else { packet.refusal() };
                }
            },
            Transport::Udp if flow.is_to_name_server() => self.on_query(flow, packet),
            Transport::Udp => {
                let Some((client, socket)) = self.clients.remove(&flow, now) else {
                    return self.on_datagram(flow, packet);
                };
                socket.send(&packet.bytes[UDP_HEADER_LEN..], client.address);
                self.remember(flow, client, socket);
            }
            Transport::Ping if !packet.is_opening() => {}
            Transport::Ping if packet.remote == GATEWAY || app_at(packet.remote).is_some() => {
                return Packet::echo_reply(flow, packet.bytes);
            }
            Transport::Ping => return self.on_datagram(flow, packet),
        }
        None
    }

    fn on_syn(&mut self, flow: Flow, syn: Packet) -> Option<Packet> {
        let places = match self.decide(flow) {
            _ if flow.is_to_name_server() => &self.query_places,
            Verdict::Allow => &self.outbound_places,
            Verdict::Refuse => return syn.refusal(),
            Verdict::Defer => return None,
        };
        let Ok(place) = places.clone().try_acquire_owned() else { return syn.refusal() };
        let ((segments, queued), shared) = (queue::channel(), self.shared.clone());
        self.connections.insert(flow, Connection { segments, outbound: true });
        self.tasks.spawn(async move {
            tcp::outbound(&shared, flow, syn, queued).await;
            drop(place);
            flow
        });
        None
    }

    fn on_datagram(&mut self, flow: Flow, packet: Packet) -> Option<Packet> {
        let (packets, outbound) = match self.datagrams.remove(&flow) {
            Some(known) => (known.packets, known.outbound),
            None => match self.decide(flow) {
                Verdict::Allow => (self.open_datagram_flow(flow, &packet)?, true),
                Verdict::Refuse => return packet.refusal(),
                Verdict::Defer => return None,
            },
        };
        self.datagram_budget.send_or_drop(&packets, packet.bytes);
        self.datagrams.insert(flow, DatagramFlow { packets, used: self.shared.now(), outbound });
        None
    }

    fn open_datagram_flow(&mut self, flow: Flow, first: &Packet) -> Option<queue::Sender> {
        // Flows that made room cannot end while they wait for a guest that does not read.
        if self.tasks.len() >= self.connections.len() + 2 * DATAGRAM_SOCKETS_MAX {
            return None;
        }
        if self.datagrams.len() >= DATAGRAM_SOCKETS_MAX {
            let oldest = *self.datagrams.iter().min_by_key(|(_, known)| known.used)?.0;
            self.datagrams.remove(&oldest);
        }
        let ((packets, queued), shared) = (queue::channel(), self.shared.clone());
        let head = Packet { bytes: first.bytes[..UDP_HEADER_LEN].to_vec(), ..*first };
        self.tasks.spawn(async move {
            udp::outbound(&shared, flow, head, queued).await;
            flow
        });
        Some(packets)
    }

    fn on_query(&mut self, flow: Flow, query: Packet) {
        let Ok(place) = self.query_places.clone().try_acquire_owned() else { return };
        let shared = self.shared.clone();
        self.tasks.spawn(async move {
            let answer = resolver::answer(&shared, &query.bytes[UDP_HEADER_LEN..], Transport::Udp).await;
            shared.send(answer.and_then(|answer| Packet::udp(flow, &answer))).await;
            drop(place);
            flow
        });
    }

    async fn on_arrival(&mut self, arrival: Arrival) {
        match arrival {
            Arrival::Departure(stream) => {
                self.departure = Some(Departure::new(stream));
                self.shared.presence.send_replace(Presence::Leaving);
            }
            Arrival::Connection(client, stream, place) => self.connect_to_guest(client, stream, place),
            Arrival::Tunnel(client, Protocol::Tcp, stream, place) => self.connect_to_guest(client, stream, place),
            Arrival::Tunnel(client, Protocol::Udp, stream, place) => {
                let flow = self.unused_flow(Transport::Udp, client);
                let (packets, queued) = queue::channel();
                let shared = self.shared.clone();
                self.datagrams.insert(flow, DatagramFlow { packets, used: shared.now(), outbound: false });
                self.tasks.spawn(async move {
                    // The client's next datagram opens another tunnel.
                    let _ = tunnels::relay_datagrams(&shared, flow, queued, stream).await;
                    drop(place);
                    flow
                });
            }
            Arrival::Datagram(client, socket, data) => {
                let known = self.client_flows.get(&client, self.shared.now()).copied();
                let flow = known.unwrap_or_else(|| self.unused_flow(Transport::Udp, client));
                self.remember(flow, client, socket);
                self.shared.send(Packet::udp(flow, &data)).await;
            }
        }
    }

    fn connect_to_guest(
        &mut self,
        client: Client,
        stream: impl tcp::HostStream + Send + 'static,
        place: OwnedSemaphorePermit,
    ) {
        let flow = self.unused_flow(Transport::Tcp, client);
        let (segments, queued) = queue::channel();
        let shared = self.shared.clone();
        self.connections.insert(flow, Connection { segments, outbound: false });
        self.tasks.spawn(async move {
            tcp::join_socket(&shared, flow, None, queued, stream).await;
            drop(place);
            flow
        });
    }

    /// The guest sees a client's own address if it can answer to that, and otherwise the gateway's. Ports are taken in
    /// turn, because the guest may still hold a recent one in TIME-WAIT. There are more of them than flows.
    fn unused_flow(&mut self, transport: Transport, client: Client) -> Flow {
        let address = match client.address.ip().to_canonical() {
            IpAddr::V4(address) if !is_forbidden(address) && !is_internal(address) => address,
            _ => GATEWAY,
        };
        loop {
            self.client_port = self.client_port.checked_add(1).unwrap_or(CLIENT_PORT_MIN);
            let flow =
                Flow { transport, remote: SocketAddrV4::new(address, self.client_port), guest_port: client.guest_port };
            let used = self.connections.contains_key(&flow) || self.datagrams.contains_key(&flow);
            if !used && !self.shared.relays.has(flow) && self.clients.get(&flow, self.shared.now()).is_none() {
                return flow;
            }
        }
    }

    fn remember(&mut self, flow: Flow, client: Client, socket: Arc<UdpPort>) {
        let until = self.shared.now() + DATAGRAM_IDLE;
        self.clients.insert(flow, (client, socket), until);
        self.client_flows.insert(client, flow, until);
    }

    fn forget_clients(&mut self) {
        self.clients = Expiring::new(ANSWERED_FLOWS_MAX);
        self.client_flows = Expiring::new(ANSWERED_FLOWS_MAX);
    }

    fn decide(&self, flow: Flow) -> Verdict {
        self.shared.policy.lock().decide(self.shared.now(), flow, is_local)
    }

    fn forget_if_ended(&mut self, flow: Flow) {
        if self.connections.get(&flow).is_some_and(|connection| connection.segments.is_closed()) {
            self.connections.remove(&flow);
        }
        if self.datagrams.get(&flow).is_some_and(|known| known.packets.is_closed()) {
            self.datagrams.remove(&flow);
        }
    }

    /// The egress rules may have changed, or a guest may have connected to a node before that was known as one.
    fn end_forbidden_flows(&mut self) {
        let mut policy = self.shared.policy.lock();
        // The address of a name may have been forgotten since a flow began, so unchanged rules end nothing.
        let has_new_rules = std::mem::take(&mut policy.has_new_rules);
        let may_continue = |flow: &Flow| {
            if has_new_rules {
                flow.is_to_name_server() || policy.may_continue(*flow, is_local)
            } else {
                !policy.is_guarded(*flow, is_local)
            }
        };
        self.connections.retain(|flow, connection| !connection.outbound || may_continue(flow));
        self.shared.relays.end_forbidden(may_continue);
        self.datagrams.retain(
            |flow, known| if known.outbound { may_continue(flow) } else { !policy.is_guarded(*flow, is_local) },
        );
    }
}

/// None once the daemon has closed its connection. Cancel safe.
async fn next_order(departure: &mut Option<Departure>) -> Option<ToRelay> {
    match departure {
        Some(departure) => departure.orders.recv().await,
        None => std::future::pending().await,
    }
}

/// An arrival, or None once more is in `buffer`. Neither starves the other. Cancel safe.
async fn next_input(
    frames: &mut OwnedReadHalf,
    buffer: &mut Vec<u8>,
    arrivals: Option<&mut mpsc::Receiver<Arrival>>,
) -> io::Result<Option<Arrival>> {
    if buffer.len() >= BATCH_BYTES {
        return Err(io::Error::other(format!("the hypervisor sent a frame of more than {BATCH_BYTES} bytes")));
    }
    tokio::select! {
        Some(arrival) = async { arrivals?.recv().await } => Ok(Some(arrival)),
        read = frames.read_buf(buffer) => if read? == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(None) },
    }
}
