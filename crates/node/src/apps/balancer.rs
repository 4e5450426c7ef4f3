//! Connects a client to one of an app's ready replicas. No byte is sent before a replica has accepted, so trying the next one is
//! always safe.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::{StartId, hash64};
use compute::Protocol;
use compute::app::AppSpec;
use guestnet::protocol::{self, Connect, Tunnel};
use metadata::Endpoint;
use tokio::time::{Instant, sleep, timeout};
use workers::Services;

use super::local::{Dial, LocalReplicas, NotConnected, SERVICE, THE_NODE};
use crate::handle::NodeHandle;
use crate::tunnels::{Tunnels, Upstream};

/// How long one replica may take to accept a connection. It allows for one repeated SYN.
const ATTEMPT_WITHIN: Duration = Duration::from_millis(1_500);
/// How long a client waits while no replica is available.
const PATIENCE: Duration = Duration::from_secs(5);
const RETRY_AFTER: Duration = Duration::from_millis(100);

pub(crate) struct Balancer {
    pub handle: NodeHandle,
    pub local: Arc<LocalReplicas>,
    pub tunnels: Tunnels,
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
            choices: AtomicU64::new(0),
        })
    }

    /// Connects a guest that has called the address of the app with this id.
    pub async fn connect_guest(&self, guest: StartId, app: u64, request: Connect) -> io::Result<Upstream> {
        let metadata = self.handle.metadata();
        metadata.vm_of_guest(guest).map_err(io::Error::other)?;
        let app = metadata.apps.values().find(|it| it.id == app).ok_or(io::ErrorKind::HostUnreachable)?;
        self.connect(&app.name, |_| Some(request.to.port()), request.protocol, THE_NODE).await
    }

    /// `port` finds the guest's port in the settings of each revision.
    pub async fn connect(
        &self,
        app: &str,
        port: impl Fn(&AppSpec) -> Option<u16>,
        protocol: Protocol,
        client: SocketAddr,
    ) -> io::Result<Upstream> {
        let deadline = Instant::now() + PATIENCE;
        while Instant::now() < deadline {
            let metadata = self.handle.metadata();
            let Some(app) = metadata.apps.get(app).filter(|app| app.count > 0) else { break };
            let mut endpoints = metadata.endpoints(app, &port);
            endpoints.retain(|endpoint| self.handle.views.is_up(endpoint.node));
            // A hash, because clients that call several apps in turn would keep in step with a counter.
            let first = hash64(&[self.choices.fetch_add(1, Ordering::Relaxed)]) as usize % endpoints.len().max(1);
            endpoints.rotate_left(first);
            let mut all_refused = !endpoints.is_empty();
            for endpoint in endpoints {
                match self.dial(endpoint, protocol, client).await {
                    Ok(upstream) => return Ok(upstream),
                    Err(reason) => all_refused &= reason == NotConnected::Refused,
                }
            }
            if all_refused {
                break;
            }
            sleep(RETRY_AFTER).await;
        }
        Err(io::ErrorKind::ConnectionRefused.into())
    }

    pub(super) async fn dial(
        &self,
        endpoint: Endpoint,
        protocol: Protocol,
        client: SocketAddr,
    ) -> Result<Upstream, NotConnected> {
        let dial = Dial { guest: endpoint.guest, tunnel: Tunnel::Open { client, port: endpoint.port, protocol } };
        let attempt = async {
            if endpoint.node == self.handle.me() {
                return self.local.dial(dial).await;
            }
            let mut upstream = self
                .tunnels
                .open(endpoint.node, endpoint.guest, SERVICE, dial)
                .await
                .map_err(|_| NotConnected::Unavailable)?;
            match protocol::read(&mut upstream.stream).await {
                Ok(None) => Ok(upstream),
                Ok(Some(reason)) => Err(reason),
                Err(_) => Err(NotConnected::Unavailable),
            }
        };
        timeout(ATTEMPT_WITHIN, attempt).await.unwrap_or(Err(NotConnected::Unavailable))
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
        let guest_port = |spec: &AppSpec| {
            let this = compute::PublishedPort { host: self.address, guest: 0, protocol: self.protocol };
            // While a roll-out moves the port to or from 0.0.0.0, the old socket serves both revisions.
            Some(spec.vm.published_ports().iter().find(|port| port.conflicts_with(&this))?.guest)
        };
        balancer.connect(&self.app, guest_port, self.protocol, client).await
    }
}
