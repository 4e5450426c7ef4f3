//! TCP connections to an app whose packets go straight to its replica, as between two VMs.
//!
//! The daemons relay other connections to apps, and so end them when they restart. Replicas are moved away beforehand, but one
//! that writes to a volume cannot be. For its connections, this shim only exchanges the app's address for the replica's, and the
//! two guests' own TCP outlasts the daemons.
//!
//! Such a connection still has a tunnel, which carries nothing. While it is open, the replica's node counts the connection for
//! draining. When it ends, the shim asks for another one. A refusal says that the replica has ended, and the guest gets a reset.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::SocketAddrV4;
use std::sync::Arc;
use std::time::Duration;

use base::StartId;
use compute::addresses::address_of;
use minicbor::{Decode, Encode};
use parking_lot::Mutex;
use smoltcp::wire::{IpProtocol, TcpPacket};
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;
use tokio::time::{Instant, sleep, sleep_until};

use crate::guest_link::Presence;
use crate::limits::CONNECT_WITHIN;
use crate::packet::{Flow, Packet};
use crate::protocol::{DirectRequest, Payload, ToDaemon};
use crate::queue::{self, Budget, Receiver};
use crate::shared::Shared;
use crate::tcp::HostStream;
use crate::tunnels;

/// After both sides have sent a FIN, the last acknowledgements get this long.
const LINGER: Duration = Duration::from_millis(500);
/// A guest that has sent its FIN may have forgotten the connection, which is given up after this long without a segment.
const HALF_CLOSED_IDLE: Duration = Duration::from_secs(3_600);
const TCP_HEADER_BYTES_MAX: usize = 60;
/// Between requests for a new tunnel.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// The open connections, by their flows as they have the replicas' addresses.
#[derive(Default)]
pub(crate) struct DirectConnections {
    open: Mutex<BTreeMap<Flow, Open>>,
    budget: Budget,
}

struct Open {
    from_replica: queue::Sender,
    connection: Arc<Mutex<Connection>>,
}

/// All there is to know about one of them, so that it can move with its guest.
#[derive(Clone, Encode, Decode)]
pub(crate) struct Connection {
    #[n(0)]
    pub flow: Flow,
    #[n(1)]
    replica: StartId,
    /// Of the guest's last segment. A reset counts only with the sequence number that it has acknowledged.
    #[cbor(n(2), with = "minicbor::bytes")]
    last_header: Vec<u8>,
    #[n(3)]
    closing: Closing,
}

impl DirectConnections {
    /// Takes another VM's packet if it belongs to such a connection, and otherwise returns it.
    pub fn take(&self, flow: Flow, packet: Packet) -> Option<Packet> {
        match self.open.lock().get(&flow).filter(|_| packet.protocol == IpProtocol::Tcp) {
            Some(open) => self.budget.send_or_drop(&open.from_replica, packet.bytes),
            None => return Some(packet),
        }
        None
    }

    pub fn connections(&self) -> Vec<Connection> {
        self.open.lock().values().map(|open| open.connection.lock().clone()).collect()
    }
}

/// How far a connection is from its end.
#[derive(Clone, Default, Encode, Decode)]
struct Closing {
    /// Of the guest, and of the replica.
    #[n(0)]
    has_finished: [bool; 2],
    #[n(1)]
    is_reset: bool,
    /// The replica has sent anything. A guest that gives up before that sends neither a FIN nor a reset.
    #[n(2)]
    is_answered: bool,
}

impl Closing {
    /// Notes a segment of one side, and returns how much longer the connection is needed if nothing follows.
    fn on_segment(&mut self, side: usize, segment: &[u8]) -> Option<Duration> {
        if let Ok(segment) = TcpPacket::new_checked(segment) {
            self.has_finished[side] |= segment.fin();
            self.is_reset |= segment.rst();
        }
        self.is_answered |= side == 1;
        self.needed_for()
    }

    fn needed_for(&self) -> Option<Duration> {
        match self.has_finished {
            _ if self.is_reset => Some(Duration::ZERO),
            _ if !self.is_answered => Some(CONNECT_WITHIN),
            [true, true] => Some(LINGER),
            [true, false] => Some(HALF_CLOSED_IDLE),
            [false, _] => None,
        }
    }
}

/// Carries the connection that `syn` opens, to its end.
pub(crate) async fn run(
    shared: &Shared,
    flow: Flow,
    syn: Packet,
    from_guest: Receiver,
    replica: StartId,
    tunnel: UnixStream,
) {
    // The guest's next network would not know the connection. The guest repeats its SYN.
    if shared.is_guest_away() {
        return;
    }
    let connection = Connection { flow, replica, last_header: syn.bytes.clone(), closing: Closing::default() };
    let Some(carrier) = Carrier::register(shared, connection) else { return shared.send(syn.refusal()).await };
    to_replica(shared, replica, syn.bytes);
    carrier.run(shared, from_guest, Some(tunnel)).await;
}

/// Takes over a connection from the guest's former host at once, and returns the task that carries it.
pub(crate) fn resume(shared: Arc<Shared>, connection: Connection, from_guest: Receiver) -> impl Future<Output = ()> {
    let carrier = Carrier::register(&shared, connection);
    async move {
        if let Some(carrier) = carrier {
            carrier.run(&shared, from_guest, None).await;
        }
    }
}

fn to_replica(shared: &Shared, replica: StartId, bytes: Vec<u8>) {
    shared.uplink.send(&ToDaemon::Packet(replica.vm, Payload { protocol: IpProtocol::Tcp.into(), bytes }));
}

struct Carrier {
    at_replica: Flow,
    connection: Arc<Mutex<Connection>>,
    from_replica: Receiver,
}

impl Carrier {
    fn register(shared: &Shared, connection: Connection) -> Option<Carrier> {
        let remote = SocketAddrV4::new(address_of(connection.replica.vm)?, connection.flow.remote.port());
        let at_replica = Flow { remote, ..connection.flow };
        let (queue, from_replica) = queue::channel();
        let connection = Arc::new(Mutex::new(connection));
        shared.direct.open.lock().insert(at_replica, Open { from_replica: queue, connection: connection.clone() });
        Some(Carrier { at_replica, connection, from_replica })
    }

    async fn run(mut self, shared: &Shared, mut from_guest: Receiver, tunnel: Option<UnixStream>) {
        let Connection { flow, replica, closing, .. } = self.connection.lock().clone();
        let segment_of = |bytes| Packet { remote: *flow.remote.ip(), protocol: IpProtocol::Tcp, bytes };
        let mut ends_at = closing.needed_for().map(|time| Instant::now() + time);
        let mut replica_ended = std::pin::pin!(until_replica_ends(shared, flow, replica, tunnel));
        loop {
            let needed_for = tokio::select! {
                biased;
                Some(segment) = self.from_replica.recv() => {
                    let needed_for = self.connection.lock().closing.on_segment(1, &segment.bytes);
                    shared.send(Some(segment_of(segment.bytes).addressed_to_guest())).await;
                    needed_for
                }
                segment = from_guest.recv() => {
                    // The router has ended the flow.
                    let Some(segment) = segment else { break };
                    let needed_for = self.connection.lock().on_guest_segment(&segment.bytes);
                    to_replica(shared, replica, segment.bytes);
                    needed_for
                }
                () = &mut replica_ended => break,
                () = sleep_until(ends_at.unwrap_or_else(Instant::now)), if ends_at.is_some() => break,
            };
            ends_at = needed_for.map(|time| Instant::now() + time);
        }
        shared.direct.open.lock().remove(&self.at_replica);
        let Connection { last_header, closing, .. } = self.connection.lock().clone();
        // A guest that has moved has taken the connection along.
        if !closing.is_reset && closing.has_finished != [true, true] && shared.presence() != Presence::Gone {
            shared.send(segment_of(last_header).refusal()).await;
        }
    }
}

impl Connection {
    fn on_guest_segment(&mut self, segment: &[u8]) -> Option<Duration> {
        self.last_header.clear();
        self.last_header.extend(segment.iter().take(TCP_HEADER_BYTES_MAX));
        self.closing.on_segment(0, segment)
    }
}

async fn until_replica_ends(shared: &Shared, flow: Flow, replica: StartId, mut tunnel: Option<UnixStream>) {
    loop {
        if let Some(mut tunnel) = tunnel.take() {
            tunnel.confirm();
            // Nothing comes but the end.
            let _ = tunnel.read_u8().await;
        }
        // The replica's last packets may still be on their way.
        sleep(RETRY_AFTER).await;
        match tunnels::request(shared, flow, Some(DirectRequest::Resume(replica))).await {
            Ok((granted, _)) => tunnel = Some(granted),
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => return,
            Err(_) => {}
        }
    }
}

#[cfg(test)]
impl Connection {
    /// The value in the fixture of a move.
    pub fn example(flow: Flow) -> Connection {
        let replica = StartId { vm: base::VmId(5), epoch: base::VmEpoch(6), incarnation: base::VmIncarnation(7) };
        let closing = Closing { has_finished: [true, false], is_reset: false, is_answered: true };
        Connection { flow, replica, last_header: vec![8, 9], closing }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_is_kept_without_a_limit_only_while_both_sides_want_it() {
        let (fin, syn, ack) = (1, 2, 16);
        let mut closing = Closing::default();
        let times = [(0, syn), (1, syn | ack), (0, fin), (1, fin)].map(|(side, flags)| {
            let mut header = [0; 20];
            header[12..14].copy_from_slice(&[0x50, flags]);
            closing.on_segment(side, &header)
        });
        assert_eq!(times, [Some(CONNECT_WITHIN), None, Some(HALF_CLOSED_IDLE), Some(LINGER)]);
    }
}
