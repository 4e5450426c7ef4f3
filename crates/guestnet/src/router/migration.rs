//! The router's part in a move: it leaves its state to the network on the target, and then runs on as a [relay](crate::relays).

use std::io;
use std::net::SocketAddrV4;

use minicbor::{Decode, Encode};
use smoltcp::wire::IpProtocol;
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::OwnedWriteHalf;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::{Connection, Router};
use crate::guest_link::Presence;
use crate::limits::{BATCH_BYTES, GUEST_QUEUE, RELAYED_FLOWS_MAX};
use crate::packet::{Flow, Packet, Transport};
use crate::protocol::{self, FromRelay, ToRelay};
use crate::relays::{self, RelayedFlow};
use crate::tcp::HostStream;
use crate::{direct, policy, queue};

/// What the network on a move's source leaves to the one on its target, which may be of a later release.
#[derive(Encode, Decode)]
pub(crate) struct Legacy {
    /// The id of the move.
    #[n(0)]
    relay: u64,
    #[n(1)]
    client_port: u16,
    #[n(2)]
    policy: policy::Memory,
    #[n(3)]
    relayed: Vec<RelayedFlow>,
    #[n(4)]
    direct: Vec<direct::Connection>,
}

/// The daemon's connection for one move. If it closes before [`ToRelay::Release`], the guest stays.
pub(crate) struct Departure {
    pub(super) orders: mpsc::Receiver<ToRelay>,
    writer: OwnedWriteHalf,
    _reader: JoinSet<()>,
}

impl Departure {
    pub(super) fn new(stream: UnixStream) -> Departure {
        stream.confirm();
        let (reader, writer) = stream.into_split();
        let (queue, orders) = mpsc::channel(GUEST_QUEUE);
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut reader = BufReader::with_capacity(BATCH_BYTES, reader);
            while let Ok(order) = protocol::read(&mut reader).await
                && queue.send(order).await.is_ok()
            {}
        });
        Departure { orders, writer, _reader: task }
    }
}

impl Router {
    /// Tells the daemon the state. No connection is accepted from now on, because the state would lack it.
    pub(super) async fn bequeath(&mut self, relay: u64) {
        let direct = self.shared.direct.connections();
        let own = self
            .connections
            .iter()
            .filter(|(flow, connection)| !connection.segments.is_closed() && direct.iter().all(|it| it.flow != **flow));
        let own = own.map(|(flow, connection)| RelayedFlow { flow: *flow, relay, outbound: connection.outbound });
        let relayed = own.chain(self.shared.relays.flows()).take(RELAYED_FLOWS_MAX).collect();
        let policy = self.shared.policy.lock().memory(self.shared.now());
        let legacy = Legacy { relay, client_port: self.client_port, policy, relayed, direct };
        if let Some(departure) = &mut self.departure {
            // The router notices a closed connection when it reads.
            let _ =
                departure.writer.write_all(&protocol::encode(&FromRelay::Legacy(wire::encode(&legacy).into()))).await;
        }
    }

    /// Continues where the network on the source has stopped. `tasks` gets those that serve the relays.
    pub fn inherit(&mut self, legacy: Legacy, tasks: &mut JoinSet<()>) {
        self.client_port = legacy.client_port;
        self.shared.policy.lock().recall(self.shared.now(), legacy.policy);
        self.shared.relays.add_flows(&legacy.relayed);
        let ids: std::collections::BTreeSet<_> =
            legacy.relayed.iter().map(|it| it.relay).chain([legacy.relay]).collect();
        for id in ids {
            tasks.spawn(relays::expect(self.shared.clone(), id));
        }
        for connection in legacy.direct {
            let flow = connection.flow;
            let place = self.outbound_places.clone().try_acquire_owned();
            let (segments, queued) = queue::channel();
            self.connections.insert(flow, Connection { segments, outbound: true });
            let carry = direct::resume(self.shared.clone(), connection, queued);
            self.tasks.spawn(async move {
                carry.await;
                drop(place);
                flow
            });
        }
    }

    /// Runs the TCP connections of a guest that has moved, until the last one has ended or the daemon has gone.
    pub async fn relay(
        mut self,
        Departure { mut orders, mut writer, _reader }: Departure,
        recorded: Vec<Vec<u8>>,
        mut for_guest: mpsc::Receiver<Vec<u8>>,
    ) -> io::Result<()> {
        self.datagrams.clear();
        self.forget_clients();
        for connection in self.shared.direct.connections() {
            self.connections.remove(&connection.flow);
        }
        self.shared.tunnels.on_daemon_lost();
        let (serving, mut has_ended) = oneshot::channel::<()>();
        let forward = async {
            for message in [FromRelay::Released].into_iter().chain(recorded.into_iter().map(FromRelay::Frames)) {
                writer.write_all(&protocol::encode(&message)).await?;
            }
            loop {
                tokio::select! {
                    biased;
                    Some(frames) = for_guest.recv() => writer.write_all(&protocol::encode(&FromRelay::Frames(frames))).await?,
                    _ = &mut has_ended => return writer.write_all(&protocol::encode(&FromRelay::Ended)).await,
                }
            }
        };
        let serve = async {
            let _serving = serving;
            while !self.tasks.is_empty() {
                tokio::select! {
                    _ = self.tasks.join_next() => {}
                    order = orders.recv() => self.on_relayed(order.ok_or(io::ErrorKind::UnexpectedEof)?).await,
                }
            }
            io::Result::Ok(())
        };
        tokio::try_join!(forward, serve).map(drop)
    }

    async fn on_relayed(&mut self, order: ToRelay) {
        debug_assert_eq!(self.shared.presence(), Presence::Gone);
        match order {
            ToRelay::Segment(remote, bytes) => {
                let segment = Packet { remote, protocol: IpProtocol::Tcp, bytes };
                let Some(flow) = segment.outbound_flow() else { return };
                self.forget_if_ended(flow);
                match self.connections.get(&flow) {
                    Some(connection) => self.segment_budget.send(&connection.segments, segment.bytes).await,
                    None => self.shared.send(segment.refusal()).await,
                }
            }
            ToRelay::Reset(remote, guest_port) => drop(self.connections.remove(&tcp_flow(remote, guest_port))),
            ToRelay::End => self.connections.clear(),
            ToRelay::Halted(_) | ToRelay::Release => {}
        }
    }
}

fn tcp_flow(remote: SocketAddrV4, guest_port: u16) -> Flow {
    Flow { transport: Transport::Tcp, remote, guest_port }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::Fixtures;

    #[test]
    fn the_state_is_encoded_as_released_hosts_expect() {
        let flow = |transport| Flow { transport, remote: SocketAddrV4::new([192, 0, 2, 1].into(), 80), guest_port: 3 };
        let state = Legacy {
            relay: 1,
            client_port: 2,
            policy: policy::Memory::example(flow(Transport::Udp), flow(Transport::Ping)),
            relayed: vec![RelayedFlow { flow: flow(Transport::Tcp), relay: 4, outbound: true }],
            direct: vec![direct::Connection::example(flow(Transport::Tcp))],
        };
        let mut fixtures = Fixtures::of(env!("CARGO_MANIFEST_DIR"), "moves");
        fixtures.encoding(base::ClusterVersion::V5, "network-state", &state);
        fixtures.finish();
    }
}
