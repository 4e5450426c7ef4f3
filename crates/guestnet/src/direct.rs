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
use std::time::Duration;

use base::StartId;
use compute::addresses::address_of;
use parking_lot::Mutex;
use smoltcp::wire::{IpProtocol, TcpPacket};
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;
use tokio::time::{Instant, sleep, sleep_until};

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

/// The queues for the replicas' packets, by the flows as they have the replicas' addresses.
#[derive(Default)]
pub(crate) struct DirectConnections {
    queues: Mutex<BTreeMap<Flow, queue::Sender>>,
    budget: Budget,
}

impl DirectConnections {
    /// Takes another VM's packet if it belongs to such a connection, and otherwise returns it.
    pub fn take(&self, flow: Flow, packet: Packet) -> Option<Packet> {
        match self.queues.lock().get(&flow).filter(|_| packet.protocol == IpProtocol::Tcp) {
            Some(queue) => self.budget.send_or_drop(queue, packet.bytes),
            None => return Some(packet),
        }
        None
    }
}

/// How far a connection is from its end.
#[derive(Default)]
struct Closing {
    /// Of the guest, and of the replica.
    has_finished: [bool; 2],
    is_reset: bool,
    /// The replica has sent anything. A guest that gives up before that sends neither a FIN nor a reset.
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
    mut from_guest: Receiver,
    replica: StartId,
    tunnel: UnixStream,
) {
    let Some(address) = address_of(replica.vm) else { return shared.send(syn.refusal()).await };
    let at_replica = Flow { remote: SocketAddrV4::new(address, flow.remote.port()), ..flow };
    let (queue, mut from_replica) = queue::channel();
    shared.direct.queues.lock().insert(at_replica, queue);
    let to_replica =
        |bytes| shared.uplink.send(&ToDaemon::Packet(replica.vm, Payload { protocol: IpProtocol::Tcp.into(), bytes }));
    to_replica(syn.bytes.clone());
    // A reset counts only with the sequence number that the guest has last acknowledged.
    let mut last_header = syn;
    let mut closing = Closing::default();
    let mut ends_at = Some(Instant::now() + CONNECT_WITHIN);
    let mut replica_ended = std::pin::pin!(until_replica_ends(shared, flow, replica, tunnel));
    loop {
        let needed_for = tokio::select! {
            biased;
            Some(segment) = from_replica.recv() => {
                let needed_for = closing.on_segment(1, &segment.bytes);
                shared.send(Some(Packet { bytes: segment.bytes, ..last_header }.addressed_to_guest())).await;
                needed_for
            }
            segment = from_guest.recv() => {
                // The router has ended the flow.
                let Some(segment) = segment else { break };
                last_header.bytes.clear();
                last_header.bytes.extend(segment.bytes.iter().take(TCP_HEADER_BYTES_MAX));
                let needed_for = closing.on_segment(0, &segment.bytes);
                to_replica(segment.bytes);
                needed_for
            }
            () = &mut replica_ended => break,
            () = sleep_until(ends_at.unwrap_or_else(Instant::now)), if ends_at.is_some() => break,
        };
        ends_at = needed_for.map(|time| Instant::now() + time);
    }
    shared.direct.queues.lock().remove(&at_replica);
    if !closing.is_reset && closing.has_finished != [true, true] {
        shared.send(last_header.refusal()).await;
    }
}

async fn until_replica_ends(shared: &Shared, flow: Flow, replica: StartId, mut tunnel: UnixStream) {
    loop {
        tunnel.confirm();
        // Nothing comes but the end.
        let _ = tunnel.read_u8().await;
        tunnel = loop {
            // The replica's last packets may still be on their way.
            sleep(RETRY_AFTER).await;
            match tunnels::request(shared, flow, Some(DirectRequest::Resume(replica))).await {
                Ok((tunnel, _)) => break tunnel,
                Err(error) if error.kind() == ErrorKind::ConnectionRefused => return,
                Err(_) => {}
            }
        };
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
