//! The transport itself: binding, members, sending, status.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use base::{ClusterVersion, EndpointId, Incarnation, Mesh, NodeId};
use futures::future::BoxFuture;
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use runtime::{IoThreads, LogLimiter, PriorityRuntime, Registry, Supervisor, SupervisorError, TaskContext, TaskSpec};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;
use wire::{Channel, JoinAccepted, JoinRequest, PeerMessage, TokenSeed};

use crate::endpoint::Rebinding;
use crate::error::{JoinError, TransportError};
use crate::inbox::{Delivery, Inbox, Split};
use crate::join::Rounds;
use crate::limits::{HANDSHAKES_MAX, STRANGERS_MAX};
use crate::metrics::NodeMetrics;
use crate::peer::{Peer, PeerStatus};
use crate::roster::{Departed, Local, Members, Roster};
use crate::streams::{self, Acceptor, PeerStream};
use crate::tcp::{self, Listener, Tls};
use crate::turnstile::Turnstile;
use crate::{Identity, accept, dial, join};

/// The same warning is logged again after this long.
const LOG_INTERVAL: Duration = Duration::from_secs(30);
/// Different warnings that are logged in that time.
const LOG_LINES_MAX: usize = 256;

/// How to start.
#[derive(Clone, Debug)]
pub struct TransportConfig {
    /// Who this node is.
    pub identity: Identity,
    /// Where to listen, UDP. Port 0 takes a free one.
    pub listen: SocketAddr,
    /// Whether bulk data goes over TCP where it can, to and from the port of the same number.
    pub tcp: bool,
    /// A relay (URL) by which this node can be reached too, and which lets it reach others by theirs. None: direct addresses
    /// only, and no traffic to anybody but peers.
    pub relay: Option<String>,
    /// Where members may be as well, if they are not found where the table of members has them.
    pub hints: Vec<SocketAddr>,
}

/// What arrives, one receiver per channel.
#[derive(Debug)]
pub struct Inboxes {
    /// Control messages, peers that come and go, joins. Must be read promptly.
    pub control: Inbox,
    /// Bulk messages. Left unread, it makes peers wait and in the end drop what they would send.
    pub bulk: Inbox,
    /// The gossip of a large cluster. Nobody is woken for it: the engine reads it before each tick.
    pub gossip: Inbox,
}

/// A node's connections to the other members. Clones are handles to the same transport.
#[derive(Clone)]
pub struct Transport {
    shared: Arc<Shared>,
}

/// What all tasks of the transport share.
pub struct Shared {
    pub endpoint: Rebinding,
    pub gate: Arc<Gate>,
    pub delivery: Delivery,
    pub metrics: NodeMetrics,
    pub log: LogLimiter<String>,
    /// Where bulk is encoded, decoded and queued.
    pub bulk: IoThreads,
    /// Where TCP connections are accepted.
    pub ordinary: Handle,
    /// See [`TransportConfig::hints`].
    pub hints: Vec<SocketAddr>,
    pub acceptor: OnceLock<Acceptor>,
    /// See [`TransportConfig::listen`].
    pub listen: SocketAddr,
    /// None if TCP is switched off.
    pub tls: Option<Tls>,
    /// The port that is offered to peers; 0 if none.
    pub tcp_port: AtomicU16,
    /// Calls and dials take turns separately, so that dials to nodes that are down keep no caller waiting.
    pub calls: Turnstile,
    pub dials: Turnstile,
    me: EndpointId,
    network: PriorityRuntime,
    supervisor: Supervisor,
    registry: Registry,
    peers: RwLock<BTreeMap<NodeId, Arc<Peer>>>,
}

/// Who is let in. Apart from the rest because iroh keeps it, and must not keep its own endpoint alive.
#[derive(Debug)]
pub struct Gate {
    pub roster: RwLock<Roster>,
    pub strangers: Arc<Semaphore>,
    pub handshakes: Arc<Semaphore>,
}

impl Gate {
    pub fn new() -> Gate {
        Gate {
            roster: RwLock::default(),
            strangers: Arc::new(Semaphore::new(STRANGERS_MAX)),
            handshakes: Arc::new(Semaphore::new(HANDSHAKES_MAX)),
        }
    }

    pub fn roster(&self) -> RwLockReadGuard<'_, Roster> {
        self.roster.read()
    }
}

impl Transport {
    /// Binds and starts taking calls. Members may call once [`set_local`](Self::set_local) and
    /// [`set_members`](Self::set_members) said who they are. Must be called within a tokio runtime, which then accepts
    /// TCP connections.
    ///
    /// The future is boxed so that this crate compiles it, and not the caller.
    ///
    /// # Errors
    /// If the address cannot be had (naming it and the flag that changes it), or iroh does not start.
    pub fn bind<'a>(
        config: TransportConfig,
        supervisor: &'a Supervisor,
        registry: &'a Registry,
    ) -> BoxFuture<'a, Result<(Transport, Inboxes), TransportError>> {
        Box::pin(Transport::bind_and_serve(config, supervisor, registry))
    }

    async fn bind_and_serve(
        config: TransportConfig,
        supervisor: &Supervisor,
        registry: &Registry,
    ) -> Result<(Transport, Inboxes), TransportError> {
        let gate = Arc::new(Gate::new());
        let network = PriorityRuntime::start("network").map_err(TransportError::Thread)?;
        let endpoint = Rebinding::bind(config.clone(), gate.clone(), network.handle()).await?;
        let listener = listen_tcp(&config, endpoint.address()).await;
        let (delivery, inboxes) = Delivery::new();
        let shared = Arc::new(Shared {
            endpoint,
            gate,
            delivery,
            metrics: NodeMetrics::new(registry),
            log: LogLimiter::with_keys(LOG_INTERVAL, LOG_LINES_MAX),
            bulk: IoThreads::start().map_err(TransportError::Thread)?,
            ordinary: Handle::current(),
            hints: config.hints,
            acceptor: OnceLock::new(),
            listen: config.listen,
            tls: config.tcp.then(|| Tls::new(&config.identity)),
            tcp_port: AtomicU16::new(listener.as_ref().map_or(0, |listener| listener.port)),
            calls: Turnstile::default(),
            dials: Turnstile::default(),
            me: config.identity.endpoint(),
            network,
            supervisor: supervisor.clone(),
            registry: registry.clone(),
            peers: RwLock::default(),
        });
        let transport = Transport { shared };
        transport.start_tasks(listener)?;
        Ok((transport, inboxes))
    }

    /// The threads that carry bulk data, for the node's other busy connections.
    #[must_use]
    pub fn io_threads(&self) -> IoThreads {
        self.shared.bulk.clone()
    }

    /// Makes inboxes for so many more engines than the first. To be called before any member is let in.
    ///
    /// # Panics
    /// If engines were added before.
    #[must_use]
    pub fn add_engines(&self, count: usize, split: Split) -> Vec<Inboxes> {
        self.shared.delivery.add_engines(count, split)
    }

    fn start_tasks(&self, listener: Option<Listener>) -> Result<(), SupervisorError> {
        let tree = &self.shared.supervisor;
        let critical = |name| TaskSpec::new(name).critical().on(self.shared.network.handle().clone());
        let shared = self.shared.clone();
        // Started first, so stopped last, when nobody uses the endpoint any more.
        tree.start(critical("transport/endpoint"), move |context| close_at_end(shared.clone(), context))?;
        let shared = self.shared.clone();
        tree.start(critical("transport/accept"), move |context| accept::accept_calls(shared.clone(), context))?;
        if listener.is_none() {
            return Ok(());
        }
        // The task owns it, so that the port is free when the task has ended.
        let listener = Mutex::new(listener);
        let shared = self.shared.clone();
        let accept = move |context| tcp::accept_connections(shared.clone(), listener.lock().take(), context);
        tree.start(critical("transport/tcp"), accept)
    }

    #[cfg(test)]
    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }

    /// This node's key.
    #[must_use]
    pub fn endpoint_id(&self) -> EndpointId {
        self.shared.me
    }

    /// Where it listens, with the port that was taken.
    #[must_use]
    pub fn listen_addrs(&self) -> Vec<SocketAddr> {
        vec![self.shared.endpoint.address()]
    }

    /// Offers peers this TCP port in place of its own, because a gateway translates it.
    pub fn advertise_port(&self, port: u16) {
        if self.shared.tcp_port.load(Ordering::Relaxed) != 0 {
            self.shared.tcp_port.store(port, Ordering::Relaxed);
        }
    }

    /// Says who this node is, once it has formed or joined a cluster. Peers that were waiting are dialled.
    pub fn set_local(&self, local: Local) {
        self.shared.gate.roster.write().local = Some(local);
        self.shared.wake_peers();
    }

    /// Says at which version the cluster is: from now on whoever cannot work at it is refused.
    pub fn set_cluster_version(&self, active: ClusterVersion) {
        if self.shared.gate.roster().cluster_version != active {
            self.shared.gate.roster.write().cluster_version = active;
        }
    }

    /// Says which process of each member the cluster has heard of last: those before it are hung up on, and refused.
    pub fn set_latest(&self, latest: impl IntoIterator<Item = (NodeId, Incarnation)>) {
        for (node, incarnation) in latest {
            if let Some(peer) = self.shared.peer(node) {
                peer.heard_of(incarnation);
            }
        }
    }

    /// Says who the members are. Moved ones are dialled at their new address, and those that are gone are hung up on. New ones
    /// are dialled at once in a small cluster, and otherwise when there is something to send. This node itself may be among them. Former members are told so when they call.
    ///
    /// # Errors
    /// If the supervision tree refuses the task of a new peer; the other peers are served all the same.
    pub fn set_members(&self, members: &Arc<Members>, departed: Arc<Departed>) -> Result<(), TransportError> {
        let shared = &self.shared;
        shared.gate.roster.write().set_members(members.clone(), departed);
        let mesh = Mesh::of(members.len());
        shared.network.set_relaxed(mesh == Mesh::Sparse);
        let mut peers = shared.peers.write();
        let is_member = |peer: &Peer| members.get(&peer.endpoint).is_some_and(|(node, _)| *node == peer.node);
        let gone: Vec<_> = peers.extract_if(.., |_, peer| !is_member(peer)).map(|(_, peer)| peer).collect();
        let mut fresh = Vec::new();
        for (endpoint, (node, address)) in members.iter().filter(|(endpoint, _)| **endpoint != shared.me) {
            if let Some(peer) = peers.get(node) {
                peer.set_address(address);
                peer.set_mesh(mesh);
            } else {
                let peer = Arc::new(Peer::new(*node, *endpoint, address.clone(), mesh, &shared.registry));
                peers.insert(*node, peer.clone());
                fresh.push(peer);
            }
        }
        drop(peers);
        for peer in gone {
            shared.supervisor.stop(&task_name(peer.node));
            peer.remove("the node is no longer a member");
            if shared.peer(peer.node).is_none() {
                shared.registry.forget("peer", &peer.node.to_string());
            }
        }
        let mut refused = Ok(());
        for peer in fresh {
            let (name, shared) = (task_name(peer.node), shared.clone());
            let task = move |context| dial::keep_connected(shared.clone(), peer.clone(), context);
            let spec = TaskSpec::new(name).on(self.shared.network.handle().clone());
            refused = refused.and(self.shared.supervisor.start(spec, task));
        }
        Ok(refused?)
    }

    /// Asks the members that `seeds` names, once each and in order, to take this node in. Returns what a new member must
    /// know; the caller then sets its place and members.
    ///
    /// # Errors
    /// `Refused` with the reason as soon as one of them says no for the cluster; `Unreachable`, with every address tried
    /// and what happened there, if none could decide.
    pub async fn join(&self, seeds: &[TokenSeed], request: JoinRequest) -> Result<JoinAccepted, JoinError> {
        self.ask_to_join(seeds, request, Rounds::One).await
    }

    /// The same, but asks again for a while if none could decide.
    ///
    /// # Errors
    /// As [`join`](Self::join), of the last round.
    pub async fn join_patiently(&self, seeds: &[TokenSeed], request: JoinRequest) -> Result<JoinAccepted, JoinError> {
        self.ask_to_join(seeds, request, Rounds::Many).await
    }

    async fn ask_to_join(
        &self,
        seeds: &[TokenSeed],
        request: JoinRequest,
        rounds: Rounds,
    ) -> Result<JoinAccepted, JoinError> {
        let join = join::join(self.shared.clone(), seeds.to_vec(), request, rounds);
        // On the network thread, because that is where iroh then spawns the connection.
        let join = AbortOnDropHandle::new(self.shared.network.handle().spawn(join));
        join.await.unwrap_or(Err(JoinError::Unreachable(Vec::new())))
    }

    /// How the other members fare, by node id. Those that this node has not tried to reach lately are left out.
    #[must_use]
    pub fn peers(&self) -> Vec<PeerStatus> {
        self.shared.peers.read().values().filter(|peer| peer.is_tried()).map(|peer| peer.status()).collect()
    }

    /// Brings what the registry says of the queues to peers up to date: counted when somebody asks, so that sending costs
    /// nothing more.
    pub fn count_waiting(&self) {
        self.shared.peers.read().values().for_each(|peer| peer.count_waiting());
    }

    /// Drops every connection at once without a word to anybody, as if the process had been killed. Stopping properly
    /// is the supervisor's `shutdown`.
    pub async fn abandon(&self) {
        self.shared.network.stop().await;
    }

    /// Opens a stream to another member, and dials it first if it was not needed until now.
    ///
    /// # Errors
    /// If there is no connection to it, or all its streams stay in use.
    pub async fn open_stream(&self, to: NodeId) -> io::Result<PeerStream> {
        streams::open(self.shared.peer(to)).await
    }

    /// Gives the streams that members open to `accept`, which must not block. Until the first call they are closed; later
    /// calls have no effect.
    pub fn accept_streams(&self, accept: impl Fn(NodeId, PeerStream) + Send + Sync + 'static) {
        self.shared.acceptor.get_or_init(|| Box::new(accept));
    }

    /// Queues `messages` for `to` and returns at once. They arrive in order per channel and Raft group, or not at all:
    /// what does not fit, or what is for a node that is unknown or was out of reach for long, is dropped and counted.
    pub fn send(&self, to: NodeId, channel: Channel, messages: Vec<PeerMessage>) {
        match self.shared.peers.read().get(&to) {
            Some(peer) => peer.send(channel, messages),
            None => self.shared.metrics.unknown.add(messages.len() as u64),
        }
    }
}

impl Shared {
    /// Dials the peers at once that are waiting to be tried again.
    pub fn wake_peers(&self) {
        self.peers.read().values().for_each(|peer| peer.wake.notify_one());
    }

    pub fn peer(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.peers.read().get(&node).cloned()
    }
}

fn task_name(node: NodeId) -> String {
    format!("transport/peer/{node}")
}

/// A port that cannot be had is no error: peers then send everything over QUIC.
async fn listen_tcp(config: &TransportConfig, address: SocketAddr) -> Option<Listener> {
    if !config.tcp {
        return None;
    }
    let bound = Listener::bind(address, config.listen.port() == 0).await;
    let warn = |error: &io::Error| {
        tracing::warn!(%address, %error, "cannot listen for other nodes on TCP, so they replicate over QUIC, which \
             takes more CPU time; free the port and restart this node, or set peer_tcp to false");
    };
    bound.inspect_err(warn).ok()
}

/// Holds the endpoint until the node stops, then closes it, so that peers hear of it at once.
async fn close_at_end(shared: Arc<Shared>, context: TaskContext) -> runtime::TaskResult {
    context.cancel.cancelled().await;
    shared.endpoint.close().await;
    Ok(())
}
