//! Connects a client to the replica that [`metadata::balancing`] chooses. No byte is sent before a replica has accepted, so trying
//! the next one is always safe.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::{ClusterVersion, Millis, NodeId, StartId};
use compute::Protocol;
use compute::app::AppSpec;
use guestnet::protocol::{self, Connect, DirectRequest, Tunnel};
use metadata::Endpoint;
use metadata::balancing::{Choice, NotConnected, REPLICA_WAIT_DEFAULT, ReplicaSearch};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep, timeout};
use workers::Services;

use super::local::{Dial, LocalReplicas, SERVICE, THE_NODE, is_running};
use crate::handle::NodeHandle;
use crate::tunnels::{Tunnels, Upstream};

/// How long one replica may take to accept a connection. It allows for one repeated SYN.
const ATTEMPT_WITHIN: Duration = Duration::from_millis(1_500);

pub(crate) struct Balancer {
    pub handle: NodeHandle,
    pub local: Arc<LocalReplicas>,
    pub tunnels: Tunnels,
    pub clients: Arc<workers::AppClients>,
    choices: AtomicU64,
}

impl Balancer {
    pub fn serve(handle: &NodeHandle, services: &Services, data_dir: &Path) -> Arc<Balancer> {
        let local =
            Arc::new(LocalReplicas { handle: handle.clone(), gates: Arc::default(), directory: data_dir.join("vms") });
        let served = local.clone();
        services.serve(SERVICE, move |_, stream| served.clone().serve_node(stream));
        Arc::new(Balancer {
            handle: handle.clone(),
            local,
            tunnels: Tunnels::new(services.clone()),
            clients: Arc::default(),
            choices: AtomicU64::new(0),
        })
    }

    /// Connects a guest that has called the address of the app with this id. Names the replica if the connection is a direct one.
    ///
    /// # Errors
    /// `WouldBlock` if the replica of a direct connection may still be there, although its node does not answer.
    pub async fn connect_guest(
        &self,
        guest: StartId,
        app: u64,
        request: Connect,
    ) -> io::Result<(Upstream, Option<StartId>)> {
        let metadata = self.handle.metadata();
        let dial = |guest, direct| {
            let tunnel = Tunnel::Open { client: THE_NODE, port: request.to.port(), protocol: request.protocol };
            Dial { guest, tunnel, direct }
        };
        if let Some(DirectRequest::Resume(replica)) = request.direct {
            // A daemon that has just started may not know the replica yet.
            if !is_running(&metadata, replica) && !self.handle.catch_up().await {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            let metadata = self.handle.metadata();
            let node =
                metadata.vms.get(&replica.vm).and_then(|vm| vm.assignment).filter(|_| is_running(&metadata, replica));
            let node = node.ok_or(io::ErrorKind::ConnectionRefused)?.node;
            let mut upstream =
                self.dial(node, dial(replica, request.direct)).await.map_err(|_| io::ErrorKind::WouldBlock)?;
            upstream.places.extend(metadata.app_of(replica.vm).and_then(|(app, _)| self.count_client(&app.name)));
            return Ok((upstream, Some(replica)));
        }
        metadata.vm_of_guest(guest).map_err(io::Error::other)?;
        let app = metadata.apps.values().find(|it| it.id == app).ok_or(io::ErrorKind::HostUnreachable)?;
        // Only such a replica must keep its connections while a daemon restarts: it cannot be moved away first.
        let stays = app.spec().vm.writable_volume().is_some() && metadata.cluster_version >= ClusterVersion::V5;
        let direct = request.direct.filter(|_| stays && request.protocol == Protocol::Tcp);
        // A guest's packets to itself would come back as those of the same connection.
        let direct_to = |replica: StartId| direct.filter(|_| replica.vm != guest.vm);
        let port = |_: &AppSpec| Some(request.to.port());
        let (mut upstream, replica) =
            self.search(&app.name, port, |endpoint| dial(endpoint.guest, direct_to(endpoint.guest))).await?;
        // The guest's shim does end an idle UDP flow.
        if request.protocol == Protocol::Udp {
            upstream.places.extend(self.count_client(&app.name));
        }
        Ok((upstream, direct_to(replica).map(|_| replica)))
    }

    /// Wakes an app that sleeps or scales, and counts towards its load until it is dropped.
    pub(super) fn count_client(&self, app: &str) -> Option<OwnedSemaphorePermit> {
        self.handle.metadata().apps.get(app)?.is_elastic().then(|| self.clients.enter(app))
    }

    /// `port` finds the guest's port in the settings of each revision.
    async fn search(
        &self,
        app: &str,
        port: impl Fn(&AppSpec) -> Option<u16>,
        dial: impl Fn(Endpoint) -> Dial,
    ) -> io::Result<(Upstream, StartId)> {
        let began = Instant::now();
        let patience = self.handle.metadata().apps.get(app).and_then(|app| app.traffic_limits().replica_wait_ms);
        let counted = self.count_client(app);
        let salt = self.choices.fetch_add(1, Ordering::Relaxed);
        let mut search = ReplicaSearch::new(patience.map_or(REPLICA_WAIT_DEFAULT, Millis), salt);
        loop {
            let metadata = self.handle.metadata();
            let Some(app) = metadata.apps.get(app).filter(|app| app.count > 0) else { break };
            let candidates = metadata.endpoints(app, &port).into_iter().filter(|it| self.handle.views.is_up(it.node));
            match search.next(Millis(began.elapsed().as_millis() as u64), candidates.map(|endpoint| (endpoint, 0))) {
                Choice::Try(endpoint)
                    if is_waking(&metadata, endpoint) && !self.is_open(endpoint, dial(endpoint)).await =>
                {
                    search.missed(endpoint, NotConnected::Unavailable);
                }
                Choice::Try(endpoint) => match self.dial(endpoint.node, dial(endpoint)).await {
                    Ok(mut upstream) => {
                        // A UDP flow has no end, so only its datagrams keep the app awake.
                        let is_udp = matches!(dial(endpoint).tunnel, Tunnel::Open { protocol: Protocol::Udp, .. });
                        upstream.places.extend(counted.filter(|_| !is_udp));
                        return Ok((upstream, endpoint.guest));
                    }
                    Err(_) if is_waking(&metadata, endpoint) => search.missed(endpoint, NotConnected::Unavailable),
                    Err(why) => search.missed(endpoint, why),
                },
                Choice::Wait(pause) => sleep(Duration::from_millis(pause.0)).await,
                Choice::GiveUp(_) => break,
            }
        }
        Err(io::ErrorKind::ConnectionRefused.into())
    }

    /// A direct connection cannot be tried again, so its port is tried first.
    async fn is_open(&self, endpoint: Endpoint, dial: Dial) -> bool {
        dial.direct.is_none() || workers::ports::Guests::accepts(self, endpoint).await
    }

    pub(super) async fn dial(&self, node: NodeId, dial: Dial) -> Result<Upstream, NotConnected> {
        let attempt = async {
            if node == self.handle.me() {
                return self.local.dial(dial).await;
            }
            let mut upstream =
                self.tunnels.open(node, dial.guest, SERVICE, dial).await.map_err(|_| NotConnected::Unavailable)?;
            match protocol::read(&mut upstream.stream).await {
                Ok(None) => Ok(upstream),
                Ok(Some(reason)) => Err(reason),
                Err(_) => Err(NotConnected::Unavailable),
            }
        };
        timeout(ATTEMPT_WITHIN, attempt).await.unwrap_or(Err(NotConnected::Unavailable))
    }
}

fn is_waking(metadata: &metadata::Metadata, endpoint: Endpoint) -> bool {
    metadata.may_open_soon(endpoint, runtime::Clock.now().wall)
}

#[async_trait::async_trait]
impl workers::ports::Guests for Balancer {
    async fn probe(&self, vm: base::VmId, port: u16, path: Option<&str>) -> workers::Result<()> {
        self.local.probe(vm, port, path).await
    }

    async fn accepts(&self, endpoint: Endpoint) -> bool {
        self.dial(endpoint.node, Dial::relayed(endpoint, Protocol::Tcp, THE_NODE)).await.is_ok()
    }
}

/// A port of this node that leads to an app.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct AppPort {
    pub app: String,
    pub address: SocketAddr,
    pub protocol: Protocol,
}

impl AppPort {
    pub async fn connect(&self, balancer: &Balancer, client: SocketAddr) -> io::Result<Upstream> {
        let client = SocketAddr::new(client.ip().to_canonical(), client.port());
        let guest_port = |spec: &AppSpec| {
            let this = compute::PublishedPort { host: self.address, guest: 0, protocol: self.protocol };
            // While a roll-out moves the port to or from 0.0.0.0, the old socket serves both revisions.
            Some(spec.vm.published_ports().iter().find(|port| port.conflicts_with(&this))?.guest)
        };
        Ok(balancer.search(&self.app, guest_port, |endpoint| Dial::relayed(endpoint, self.protocol, client)).await?.0)
    }
}
