//! What is kept of one other member: its queues, its connections, how it fares.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use base::{EndpointId, Incarnation, Mesh, NodeId, Wall};
use iroh::endpoint::Connection;
use parking_lot::Mutex;
use tokio::sync::Notify;
use wire::{Channel, NodeAddress, PeerMessage, Refusal};

use crate::close;
use crate::dial::DialError;
use crate::lane::Lanes;
use crate::limits::PEER_BULK_STREAMS;
use crate::metrics::PeerMetrics;
use crate::processes::{Known, Process};
use crate::tcp::{NoTcp, Session};
use runtime::{Clock, Registry};

/// Without a connection for this long, messages are dropped at once instead of queued.
const QUEUE_WITHOUT_CONNECTION: Duration = Duration::from_secs(1);

/// The peer's own call is not sacrificed more often than this.
const HANG_UP_INTERVAL: Duration = Duration::from_secs(10);

/// A peer that refuses for longer than this is not merely starting.
const START_MAX: Duration = Duration::from_secs(30);

/// How one other member fares, as seen from here.
#[derive(Clone, Debug, PartialEq)]
pub struct PeerStatus {
    /// The member.
    pub node: NodeId,
    /// Where it is looked for.
    pub addresses: Vec<String>,
    /// Since when messages reach it; None while they do not.
    pub connected_since: Option<Wall>,
    /// Round trip of the connection, smoothed; None without one.
    pub rtt: Option<Duration>,
    /// Connections made to it so far.
    pub connects: u64,
    /// Messages that were not sent to it, over both channels.
    pub dropped: u64,
    /// Bytes waiting to be sent to it, over both channels.
    pub queued_bytes: usize,
    pub queued_messages: usize,
    /// Of all frames since this process started.
    pub bytes_in: u64,
    pub bytes_out: u64,
    /// Why it cannot be reached, or why it last could not.
    pub last_error: Option<String>,
    /// It answered the last dial, but was starting or did not know of this node yet.
    pub was_dialled_early: bool,
    /// At the last dial, a node with another key answered at its address.
    pub has_stranger: bool,
    /// The address from which its own connection comes.
    pub calls_from: Option<std::net::SocketAddr>,
    /// Why bulk data goes to it over QUIC, in whole or in part; None if all of it goes over TCP.
    pub without_tcp: Option<NoTcp>,
}

/// One other member.
#[derive(Debug)]
pub struct Peer {
    pub node: NodeId,
    pub endpoint: EndpointId,
    control: Lanes,
    bulk: Lanes,
    pub metrics: PeerMetrics,
    /// Told when dialling again at once may help: a new address, or a call from the peer.
    pub wake: Notify,
    /// Told when the peer ceases to be dormant.
    needed: Notify,
    /// Told when an attempt to connect has succeeded or failed.
    attempted: Notify,
    /// Each open stream holds a clone.
    streams: Arc<()>,
    registry: Registry,
    link: Mutex<Link>,
}

#[derive(Debug, Default)]
struct Link {
    address: NodeAddress,
    mesh: Mesh,
    /// Nothing is to be sent to the peer, so it is not dialled. That happens only in a sparse mesh.
    is_dormant: bool,
    /// Something was to be sent since the last look.
    is_used: bool,
    /// The connection that this node dialled and sends on.
    outgoing: Option<Connection>,
    /// The connection that the peer dialled and sends on, and who dialled it.
    incoming: Option<(Connection, Process)>,
    /// What joins TCP connections to `incoming`.
    session: Weak<Session>,
    /// Whether each bulk lane of `outgoing` has a TCP connection, or why not; None until that is known.
    tcp: [Option<Result<(), NoTcp>>; PEER_BULK_STREAMS],
    connected_since: Option<Wall>,
    /// When the last connection was lost; at first when the peer was made. None while there is one, and from
    /// the moment that the peer is dormant until an attempt fails.
    lost_at: Option<Instant>,
    /// The process that answered last when the peer was called.
    process: Option<Process>,
    /// Which processes may speak for the peer.
    known: Known,
    last_error: Option<String>,
    has_stranger: bool,
    /// Since when all dials have come too early for the peer.
    early_since: Option<Instant>,
    last_hang_up: Option<Instant>,
}

impl Link {
    /// The processes of the peer whose connections are there.
    fn present(&self) -> [Option<Process>; 2] {
        let calling = self.incoming.as_ref().filter(|(conn, _)| conn.close_reason().is_none());
        let called = self.outgoing.as_ref().filter(|conn| conn.close_reason().is_none());
        [calling.map(|(_, caller)| *caller), called.and(self.process)]
    }

    fn without_tcp(&self) -> Option<NoTcp> {
        let mut reasons = self.tcp.iter().flatten().filter_map(|lane| lane.clone().err());
        let failure = reasons.find(|reason| *reason != NoTcp::Unneeded);
        let is_unneeded = self.tcp.iter().all(|lane| *lane == Some(Err(NoTcp::Unneeded)));
        failure
            .or_else(|| self.tcp.contains(&None).then_some(NoTcp::Connecting))
            .or(is_unneeded.then_some(NoTcp::Unneeded))
    }

    fn forget_who_is_gone(&mut self) {
        if self.present() == [None; 2] {
            self.known.gone();
        }
    }
}

impl Peer {
    pub fn new(node: NodeId, endpoint: EndpointId, address: NodeAddress, mesh: Mesh, registry: &Registry) -> Self {
        let link = Link { address, mesh, lost_at: Some(Instant::now()), ..Link::default() };
        let peer = Peer {
            node,
            endpoint,
            control: Lanes::new(Channel::Control),
            bulk: Lanes::new(Channel::Bulk),
            metrics: PeerMetrics::new(registry, node),
            wake: Notify::new(),
            needed: Notify::new(),
            attempted: Notify::new(),
            streams: Arc::default(),
            registry: registry.clone(),
            link: Mutex::new(link),
        };
        peer.rest_if_unused();
        peer
    }

    pub fn mesh(&self) -> Mesh {
        self.link.lock().mesh
    }

    pub fn set_mesh(&self, mesh: Mesh) {
        let mut link = self.link.lock();
        link.mesh = mesh;
        if mesh == Mesh::Full {
            self.note_use(&mut link);
        }
    }

    /// Whether there is a connection, or there should be one and is not. Until an attempt has ended, that is not known.
    pub fn is_tried(&self) -> bool {
        let link = self.link.lock();
        link.outgoing.is_some() || link.lost_at.is_some()
    }

    fn is_dormant(&self) -> bool {
        self.link.lock().is_dormant
    }

    /// Waits while the peer is dormant.
    pub async fn until_needed(&self) {
        while self.is_dormant() {
            tokio::select! {
                () = self.needed.notified() => {}
                // Its call is no reason to dial it, and must not disturb a later attempt.
                () = self.wake.notified() => {}
            }
        }
    }

    fn note_use(&self, link: &mut Link) {
        link.is_used = true;
        if std::mem::take(&mut link.is_dormant) {
            self.registry.set_hidden("peer", &self.node.to_string(), false);
            self.needed.notify_one();
        }
    }

    /// Whether a connection was needed since the last call.
    pub fn take_use(&self) -> bool {
        self.take_use_of(&mut self.link.lock())
    }

    fn take_use_of(&self, link: &mut Link) -> bool {
        let waits = self.control.messages() + self.bulk.messages() > 0 || Arc::strong_count(&self.streams) > 1;
        std::mem::take(&mut link.is_used) || waits || link.mesh == Mesh::Full
    }

    /// Makes a peer without a connection dormant, unless one was needed since the last look. Returns whether it did.
    pub fn rest_if_unused(&self) -> bool {
        let mut link = self.link.lock();
        link.is_dormant = !self.take_use_of(&mut link);
        if link.is_dormant {
            link.lost_at = None;
            link.early_since = None;
            self.registry.set_hidden("peer", &self.node.to_string(), true);
        }
        link.is_dormant
    }

    /// The connection that this node dialled, and what keeps it open for a stream. A dormant peer is dialled first.
    pub async fn connection_for_stream(&self) -> Option<(Connection, Arc<()>)> {
        let hold = self.streams.clone();
        loop {
            let attempted = self.attempted.notified();
            {
                let mut link = self.link.lock();
                self.note_use(&mut link);
                if link.outgoing.is_some() || link.lost_at.is_some() {
                    return link.outgoing.clone().map(|conn| (conn, hold));
                }
            }
            attempted.await;
        }
    }

    pub fn lanes(&self, channel: Channel) -> &Lanes {
        match channel {
            Channel::Control => &self.control,
            Channel::Bulk => &self.bulk,
        }
    }

    /// Queues what fits; counts the rest.
    pub fn send(&self, channel: Channel, messages: Vec<PeerMessage>) {
        let mut link = self.link.lock();
        self.note_use(&mut link);
        let hopeless = link.lost_at.is_some_and(|at| at.elapsed() > QUEUE_WITHOUT_CONNECTION);
        drop(link);
        let dropped = if hopeless { messages.len() } else { self.lanes(channel).push(messages) };
        self.metrics.channel(channel).dropped.add(dropped as u64);
    }

    pub fn address(&self) -> NodeAddress {
        self.link.lock().address.clone()
    }

    /// Takes a new address and dials again if it differs.
    pub fn set_address(&self, address: &NodeAddress) {
        let mut link = self.link.lock();
        let moved = link.address.direct != address.direct || link.address.relay_url != address.relay_url;
        link.address = address.clone();
        drop(link);
        if moved {
            self.wake.notify_one();
        }
    }

    /// The peer welcomed `conn`: what is queued and not stale can go. What the peer was dialled for is never stale.
    pub fn connected(&self, conn: &Connection, process: Process) {
        let mut link = self.link.lock();
        if link.lost_at.is_some() {
            self.drop_stale();
        }
        link.outgoing = Some(conn.clone());
        link.lost_at = None;
        link.early_since = None;
        link.connected_since = Some(Clock.now().wall);
        link.process = Some(process);
        self.metrics.connects.inc();
        self.metrics.connected.set(1.0);
        self.attempted.notify_waiters();
    }

    /// The connection is gone.
    pub fn disconnected(&self, reason: &str) {
        let mut link = self.link.lock();
        link.outgoing = None;
        link.connected_since = None;
        link.lost_at = Some(Instant::now());
        link.forget_who_is_gone();
        link.last_error = Some(reason.to_owned());
        link.tcp = Default::default();
        self.metrics.connected.set(0.0);
        self.metrics.tcp_connections.set(0.0);
    }

    /// A bulk lane has a TCP connection, or has none for that reason. Returns whether that is news.
    pub fn set_tcp(&self, lane: usize, state: Result<(), NoTcp>) -> bool {
        let mut link = self.link.lock();
        let before = link.tcp[lane].as_ref().filter(|it| **it != Err(NoTcp::Unneeded));
        let news = before.map(Result::is_ok) != Some(state.is_ok());
        link.tcp[lane] = Some(state);
        self.metrics.tcp_connections.set(link.tcp.iter().flatten().flatten().count() as f64);
        news
    }

    /// The session of the peer's call, if `caller` made it.
    pub fn session(&self, caller: Process) -> Option<Arc<Session>> {
        let link = self.link.lock();
        link.session.upgrade().filter(|_| link.present()[0] == Some(caller))
    }

    /// An attempt to connect failed. What waits for a connection in vain must not wait for ever.
    pub fn unreachable(&self, error: &DialError) {
        let mut link = self.link.lock();
        link.last_error = Some(error.to_string());
        link.has_stranger = matches!(error, DialError::Stranger);
        link.early_since = error.is_early().then(|| link.early_since.unwrap_or_else(Instant::now));
        link.lost_at.get_or_insert_with(Instant::now);
        self.drop_stale();
        self.attempted.notify_waiters();
    }

    fn drop_stale(&self) {
        for channel in [Channel::Control, Channel::Bulk] {
            let dropped = self.lanes(channel).drop_stale();
            self.metrics.channel(channel).dropped.add(dropped as u64);
        }
    }

    /// The peer called. Its older connection, if any, has had its day. If another process called than the one that this
    /// node sends to, that one is dead: no need to wait until the connection to it times out.
    ///
    /// # Errors
    /// If that process must not speak for the peer; nothing was changed.
    pub fn called(&self, conn: &Connection, caller: Process, session: Option<&Arc<Session>>) -> Result<(), Refusal> {
        let mut link = self.link.lock();
        let present = link.present();
        link.known.admit(caller, present)?;
        link.session = session.map(Arc::downgrade).unwrap_or_default();
        if let Some((old, _)) = link.incoming.replace((conn.clone(), caller)) {
            close::close(&old, close::SUPERSEDED, "a newer connection took its place");
        }
        if link.process.map(|process| process.incarnation) != Some(caller.incarnation)
            && let Some(stale) = &link.outgoing
        {
            close::close(stale, close::SUPERSEDED, "the peer was restarted");
        }
        drop(link);
        self.wake.notify_one();
        Ok(())
    }

    /// A process answered when the peer was called.
    ///
    /// # Errors
    /// If it must not speak for the peer.
    pub fn answered(&self, process: Process) -> Result<(), Refusal> {
        let mut link = self.link.lock();
        let present = link.present();
        link.known.admit(process, present)
    }

    /// The cluster has heard of a process of the peer: those before it are hung up on.
    pub fn heard_of(&self, incarnation: Incarnation) {
        let mut link = self.link.lock();
        link.known.heard_of(incarnation);
        let (known, reason) = (link.known, "a later process of this node was heard of");
        if let Some((old, _)) = link.incoming.take_if(|(_, caller)| known.is_past(caller.incarnation)) {
            close::close(&old, close::SUPERSEDED, reason);
        }
        if link.process.is_some_and(|process| known.is_past(process.incarnation))
            && let Some(stale) = &link.outgoing
        {
            close::close(stale, close::SUPERSEDED, reason);
        }
    }

    /// The connection that the peer dialled ended.
    pub fn call_ended(&self, conn: &Connection) {
        let mut link = self.link.lock();
        if link.incoming.as_ref().is_some_and(|(own, _)| own.stable_id() == conn.stable_id()) {
            link.incoming = None;
            link.forget_who_is_gone();
        }
    }

    /// Whether the peer calls with another process than the one that has answered this node before.
    pub fn calls_as_new_process(&self) -> bool {
        let link = self.link.lock();
        link.present()[0].zip(link.process).is_some_and(|(caller, known)| caller.incarnation != known.incarnation)
    }

    /// Hangs up on the peer's own call, if there is one; it calls again at once.
    ///
    /// iroh keeps one path per remote endpoint as long as any connection to it is open, and sends first packets of new
    /// connections nowhere else. If a peer comes back at another address while a connection to the old one has not
    /// timed out yet, that path is the dead one, and stays so (iroh issue 3602; 1.4 forgets it with the last
    /// connection). So when nothing answers although the peer calls, everything is hung up on, and both start afresh.
    pub fn hang_up_on_caller(&self) {
        let mut link = self.link.lock();
        if link.last_hang_up.is_some_and(|at| at.elapsed() < HANG_UP_INTERVAL) {
            return;
        }
        if let Some((conn, _)) = link.incoming.take() {
            link.last_hang_up = Some(Instant::now());
            close::close(&conn, close::GOODBYE, "this node cannot reach you in return; call again");
        }
    }

    /// The connection timed out, so the one from the peer is as dead, and must not outlive it (see
    /// [`hang_up_on_caller`](Self::hang_up_on_caller)).
    pub fn forget_caller(&self) {
        if let Some((conn, _)) = self.link.lock().incoming.take() {
            close::close(&conn, close::GOODBYE, "this node lost its connection to you; call again");
        }
    }

    /// The peer is no member any more: closes what there is and forgets what waits.
    pub fn remove(&self, reason: &str) {
        let (outgoing, incoming) = {
            let mut link = self.link.lock();
            link.lost_at.get_or_insert_with(Instant::now);
            (link.outgoing.take(), link.incoming.take().map(|(conn, _)| conn))
        };
        for conn in [outgoing, incoming].iter().flatten() {
            close::close(conn, close::GOODBYE, reason);
        }
        self.attempted.notify_waiters();
        self.control.clear();
        self.bulk.clear();
    }

    /// Says in the registry how much waits.
    pub fn count_waiting(&self) {
        for channel in [Channel::Control, Channel::Bulk] {
            self.metrics.channel(channel).queued.set(self.lanes(channel).messages() as f64);
        }
    }

    pub fn status(&self) -> PeerStatus {
        let link = self.link.lock();
        let channels = [Channel::Control, Channel::Bulk].map(|channel| self.metrics.channel(channel));
        PeerStatus {
            node: self.node,
            addresses: link.address.direct.clone(),
            connected_since: link.connected_since,
            rtt: link.outgoing.as_ref().and_then(rtt),
            connects: self.metrics.connects.get(),
            dropped: self.metrics.channel(Channel::Control).dropped.get()
                + self.metrics.channel(Channel::Bulk).dropped.get(),
            queued_bytes: self.control.bytes() + self.bulk.bytes(),
            queued_messages: self.control.messages() + self.bulk.messages(),
            bytes_in: channels.iter().map(|it| it.bytes_in.get()).sum(),
            bytes_out: channels.iter().map(|it| it.bytes_out.get()).sum(),
            last_error: link.last_error.clone(),
            was_dialled_early: link.early_since.is_some_and(|at| at.elapsed() < START_MAX),
            has_stranger: link.has_stranger && link.connected_since.is_none(),
            calls_from: link.incoming.as_ref().and_then(|(conn, _)| direct_address(conn)),
            without_tcp: link.without_tcp(),
        }
    }
}

/// The other end of the path in use, unless that is a relay.
pub fn direct_address(conn: &Connection) -> Option<std::net::SocketAddr> {
    match conn.paths().iter().find(|path| path.is_selected())?.remote_addr() {
        iroh::TransportAddr::Ip(address) => Some(*address),
        _ => None,
    }
}

/// Round trip over the path in use.
pub fn rtt(conn: &Connection) -> Option<Duration> {
    conn.paths().iter().find(|path| path.is_selected()).map(|path| path.rtt())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use runtime::Exposition;
    use wire::{ForwardReply, Gossip};

    use super::*;

    #[test]
    fn what_waits_for_a_peer_that_is_away_is_counted_by_channel_until_it_is_thrown_away() {
        let registry = Registry::new();
        let peer = Peer::new(NodeId(2), EndpointId([2; 32]), NodeAddress::default(), Mesh::Full, &registry);
        let answer = |id| PeerMessage::ForwardReply(ForwardReply { id, body: Bytes::new() });
        let urgent = PeerMessage::Gossip(Gossip::default());
        peer.send(Channel::Control, vec![urgent, answer(1), answer(2)]);
        peer.send(Channel::Bulk, vec![answer(3)]);
        let check = |control: usize, bulk: usize| {
            peer.count_waiting();
            let mut out = Exposition::new();
            registry.render_into(&mut out);
            let text = out.finish();
            for (channel, waiting) in [("control", control), ("bulk", bulk)] {
                let line = format!("muster_peer_messages_queued{{peer=\"2\",channel=\"{channel}\"}} {waiting}\n");
                assert!(text.contains(&line), "no {line} in {text}");
            }
        };
        check(3, 1);
        peer.remove("it is no member any more");
        check(0, 0);
    }
}
