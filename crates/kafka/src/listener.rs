//! The listening socket and its connections.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use base::Millis;
use base::limits::{
    FETCH_SESSIONS_BYTES_MAX, GROUP_WAITS_MAX, KAFKA_CONNECTIONS_MAX, KAFKA_FRAME_BYTES_MAX, KAFKA_IDLE_TIMEOUT,
    KAFKA_REQUESTS_BYTES_MAX, KAFKA_RESPONSES_BYTES_MAX, KAFKA_SPARED_FILES,
};
use futures::future::BoxFuture;
use runtime::{CancellationToken, Clock, Gauge, IoThreads, Registry, WhenWoken};
use tls::GuestConnection;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::{Id, JoinSet};
use tracing::{debug, error, info, warn};

use crate::access::{CatchUp, PendingLogin, PendingLogins, Reporter, Security, is_enforced};
use crate::connection::{Accepted, Closed};
use crate::connection_table::ConnectionTable;
use crate::dispatch::Refused;
use crate::frame::FrameError;
use crate::limits::{KAFKA_LOGIN_TIMEOUT, KAFKA_PENDING_LOGINS_MAX};
use crate::memory::Pool;
use crate::metrics::Metrics;
use crate::quotas::Meters;
use crate::topics::Directory;
use crate::{Broker, connection};

/// Pause after a failed accept (no more file descriptors), so that the loop does not spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Connections that the kernel holds until they are accepted. After a failover, all clients connect at once.
const BACKLOG: u32 = 4_096;
/// How often overdue logins are looked for.
const SWEEP: Duration = Duration::from_secs(1);

/// How the listener behaves.
#[derive(Clone, Debug)]
pub struct ListenerConfig {
    /// Where to listen.
    pub listen: SocketAddr,
    /// The node's data directory, which clients know as its log directory.
    pub data_dir: std::path::PathBuf,
    /// Create topics that clients ask for and that do not exist, if the client allows it.
    pub auto_create_topics: bool,
    /// As a leader, send consumers to a replica in their rack. Followers serve them in either case.
    pub follower_fetching: bool,
    /// Partitions of a new topic whose client names no number.
    pub default_partitions: u32,
    /// Simultaneous connections. One host may have three quarters of them.
    pub connections_max: usize,
    /// Bytes of one request.
    pub frame_bytes_max: usize,
    /// A connection without requests is closed after this time.
    pub idle_timeout: Millis,
    /// Time in which a connection has to log in, once logins are enforced.
    pub login_timeout: Millis,
    /// SASL clients have to authenticate again after this time.
    pub session_lifetime: Option<Millis>,
}

impl ListenerConfig {
    /// The defaults, listening at `listen`.
    #[must_use]
    pub fn new(listen: SocketAddr) -> ListenerConfig {
        ListenerConfig {
            listen,
            data_dir: ".".into(),
            auto_create_topics: true,
            follower_fetching: false,
            default_partitions: 1,
            connections_max: KAFKA_CONNECTIONS_MAX,
            frame_bytes_max: KAFKA_FRAME_BYTES_MAX,
            idle_timeout: KAFKA_IDLE_TIMEOUT,
            login_timeout: KAFKA_LOGIN_TIMEOUT,
            session_lifetime: None,
        }
    }

    /// With fewer connections, if the process may open so few files that they would leave none for the log.
    #[must_use]
    pub fn within_open_files(mut self, limit: Option<u64>) -> ListenerConfig {
        let files = limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX);
        self.connections_max = self.connections_max.min(files - KAFKA_SPARED_FILES.min(files / 2));
        self
    }
}

/// What all connections share.
pub(crate) struct Shared {
    pub(crate) broker: Arc<dyn Broker>,
    pub(crate) security: Arc<dyn Security>,
    pub(crate) reporter: Arc<Reporter>,
    pub(crate) catch_up: CatchUp,
    /// By host and reason.
    complaints: runtime::LogLimiter<(std::net::IpAddr, String)>,
    pub(crate) config: ListenerConfig,
    pub(crate) directory: Directory,
    /// How many ids this process has given to idempotent producers: see [`engine::producer_id`].
    /// It begins at random, because a node that comes back from an old copy of its disk gets the same sessions again.
    pub(crate) producer_ids_given: AtomicU64,
    /// Members of consumer groups that may wait for others.
    pub(crate) group_waits: Arc<Semaphore>,
    pub(crate) requests: Pool,
    pub(crate) responses: Pool,
    pub(crate) sessions: Pool,
    pub(crate) share_sessions: crate::api::share::Sessions,
    pub(crate) meters: Meters,
    pub(crate) metrics: Metrics,
    pub(crate) connections: ConnectionTable,
    /// For work that would hold up the thread of a connection.
    pub(crate) workers: Handle,
}

/// The same complaint is logged again after this long, and only this many different ones meanwhile.
const LOG_INTERVAL: std::time::Duration = std::time::Duration::from_secs(30);
const LOG_LINES_MAX: usize = 32;

/// A bound Kafka listener.
pub struct Listener {
    socket: TcpListener,
    guests: Option<mpsc::Receiver<GuestConnection>>,
    shared: Arc<Shared>,
}

impl Listener {
    /// Binds the socket. Its metrics are in `registry`.
    ///
    /// # Errors
    /// The address is in use or cannot be bound.
    pub async fn bind(config: ListenerConfig, broker: Arc<dyn Broker>, registry: &Registry) -> io::Result<Listener> {
        let socket = if config.listen.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_reuseaddr(true)?;
        socket.bind(config.listen)?;
        let (socket, metrics) = (socket.listen(BACKLOG)?, Metrics::new(registry));
        let [requests, responses, sessions] = metrics.memory.clone();
        let shared = Shared {
            security: broker.security(),
            reporter: Arc::new(Reporter::new(broker.security(), metrics.denied.clone())),
            catch_up: CatchUp::default(),
            complaints: runtime::LogLimiter::with_keys(LOG_INTERVAL, LOG_LINES_MAX),
            broker,
            config,
            directory: Directory::default(),
            share_sessions: Default::default(),
            producer_ids_given: AtomicU64::new(RandomState::new().hash_one(()) >> 33),
            group_waits: Arc::new(Semaphore::new(GROUP_WAITS_MAX)),
            requests: Pool::new(KAFKA_REQUESTS_BYTES_MAX, requests),
            responses: Pool::new(KAFKA_RESPONSES_BYTES_MAX, responses),
            sessions: Pool::new(FETCH_SESSIONS_BYTES_MAX, sessions),
            meters: Meters::default(),
            metrics,
            connections: ConnectionTable::default(),
            workers: Handle::current(),
        };
        Ok(Listener { socket, guests: None, shared: Arc::new(shared) })
    }

    /// Also serves the connections of VMs.
    #[must_use]
    pub fn with_guests(self, guests: mpsc::Receiver<GuestConnection>) -> Listener {
        Listener { guests: Some(guests), ..self }
    }

    /// The address it listens on, with the actual port if the configuration has port 0.
    ///
    /// # Errors
    /// The system does not say.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    /// Its open connections, now and later.
    #[must_use]
    pub fn connections(&self) -> ConnectionTable {
        self.shared.connections.clone()
    }

    /// Serves connections on `threads` until `shutdown`; then all are closed.
    ///
    /// The future is boxed so that this crate compiles it, and not the caller.
    pub fn run(self, threads: IoThreads, shutdown: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(self.accept_until(threads, shutdown))
    }

    async fn accept_until(mut self, threads: IoThreads, shutdown: CancellationToken) {
        let (mut open, max) = (OpenConnections::default(), self.shared.config.connections_max);
        let mut connections = JoinSet::new();
        let mut full = false;
        let (logins, mut sweep) = (PendingLogins::default(), tokio::time::interval(SWEEP));
        let enforced = || is_enforced(&self.shared.broker.metadata());
        loop {
            tokio::select! {
                biased;
                () = shutdown.cancelled() => break,
                Some(ended) = connections.join_next_with_id() => {
                    open.remove(ended.as_ref().map_or_else(|panic| panic.id(), |(task, ())| *task));
                    if let Err(panic) = ended.map_err(|e| e.to_string()) {
                        error!(%panic, "the task of a Kafka connection panicked");
                    }
                }
                _ = sweep.tick(), if !connections.is_empty() => {
                    sweep.reset();
                    if enforced() {
                        logins.close_older_than(self.shared.config.login_timeout, Clock.now().mono);
                    }
                }
                accepted = next_client(&self.socket, self.guests.as_mut()) => {
                    let (stream, peer) = match accepted {
                        Ok(accepted) => accepted,
                        Err(error) => {
                            warn!(%error, "cannot accept Kafka connections, trying again");
                            tokio::time::sleep(ACCEPT_PAUSE).await;
                            continue;
                        }
                    };
                    if !open.has_room(peer.ip(), max) {
                        self.shared.metrics.refused.inc();
                        // Logged once each time the maximum is reached, not for every refused client.
                        if !full {
                            full = true;
                            warn!(%peer, max, "too many Kafka connections, in all or from this host: closing new ones");
                        }
                        continue;
                    }
                    full = false;
                    self.shared.metrics.accepted.inc();
                    let pending = logins.enter(peer.ip(), Clock.now().mono);
                    if enforced() {
                        logins.make_room(KAFKA_PENDING_LOGINS_MAX.min(max / 2));
                    }
                    let served = serve(self.shared.clone(), stream, peer, pending, shutdown.clone());
                    open.add(connections.spawn_on(served, threads.next()).id(), peer.ip());
                }
            }
        }
        connections.shutdown().await;
        info!(listen = %self.shared.config.listen, "the Kafka listener stopped");
    }
}

/// Cancel safe.
async fn next_client(
    socket: &TcpListener,
    guests: Option<&mut mpsc::Receiver<GuestConnection>>,
) -> io::Result<(Accepted, SocketAddr)> {
    tokio::select! {
        accepted = socket.accept() => {
            accepted.map(|(stream, peer)| (Accepted::Tcp(stream), (peer.ip().to_canonical(), peer.port()).into()))
        }
        Some(connection) = async { guests?.recv().await } => {
            Ok((Accepted::Guest(connection.guest, connection.stream), connection.peer))
        }
    }
}

/// Moves the socket to the thread of its task.
fn adopt(stream: TcpStream, peer: SocketAddr) -> io::Result<TcpStream> {
    let stream = runtime::adopt_socket(stream)?;
    if let Err(error) = stream.set_nodelay(true) {
        debug!(%peer, %error, "cannot set TCP_NODELAY");
    }
    Ok(stream)
}

/// The host of each connection's task, and how many each host has.
#[derive(Default)]
struct OpenConnections {
    tasks: HashMap<Id, IpAddr>,
    hosts: HashMap<IpAddr, usize>,
}

impl OpenConnections {
    fn has_room(&self, host: IpAddr, max: usize) -> bool {
        self.tasks.len() < max && self.hosts.get(&host).is_none_or(|count| *count < max - max / 4)
    }

    fn add(&mut self, task: Id, host: IpAddr) {
        self.tasks.insert(task, host);
        *self.hosts.entry(host).or_default() += 1;
    }

    fn remove(&mut self, task: Id) {
        if let Some(host) = self.tasks.remove(&task)
            && let Some(count @ 2..) = self.hosts.remove(&host)
        {
            self.hosts.insert(host, count - 1);
        }
    }
}

async fn serve(
    shared: Arc<Shared>,
    stream: Accepted,
    peer: SocketAddr,
    pending: PendingLogin,
    shutdown: CancellationToken,
) {
    let stream = match stream {
        Accepted::Tcp(stream) => match adopt(stream, peer) {
            Ok(stream) => Accepted::Tcp(stream),
            Err(error) => return warn!(%peer, %error, "cannot serve a Kafka connection"),
        },
        guest @ Accepted::Guest(..) => guest,
    };
    let _counted = Counted::new(&shared.metrics.connections);
    let (overdue, host) = (pending.close.clone(), peer.ip());
    let ended = tokio::select! {
        biased;
        () = WhenWoken::new(shutdown.cancelled()) => return,
        () = WhenWoken::new(overdue.cancelled()) => Err(Closed::LoginOverdue),
        ended = connection::serve(shared.clone(), stream, peer, pending) => ended,
    };
    let Err(closed) = ended else { return debug!(%peer, "Kafka connection ended") };
    shared.metrics.closed.inc();
    match closed {
        // Reported where they happened.
        Closed::LoginFailed | Closed::Refused(Refused::NotAdmitted(_)) => {}
        Closed::LoginOverdue | Closed::Tls(_) | Closed::Frame(FrameError::BeforeLogin) => {
            shared.reporter.connection_refused(host, runtime::error_chain(&closed));
        }
        _ => {
            let reason = runtime::error_chain(&closed);
            if let Some(held_back) = shared.complaints.allow((host, reason.clone())) {
                warn!(%peer, %reason, held_back, "Kafka connection closed");
            }
        }
    }
}

/// Counts in a gauge while it lives, also where a task is dropped or panics.
struct Counted<'a>(&'a Gauge);

impl<'a> Counted<'a> {
    fn new(gauge: &'a Gauge) -> Self {
        gauge.add(1.0);
        Counted(gauge)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.add(-1.0);
    }
}
