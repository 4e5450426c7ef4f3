//! Keeps the published ports of all apps, and the HTTP entrance, open on this node.

use std::collections::{BTreeMap, BTreeSet};
use std::future::{pending, ready};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use compute::Protocol;
use guestnet::limits::{INBOUND_CONNECTIONS_MAX, KEEPALIVE_AFTER};
use metadata::Metadata;
use ports::GetPortProblems;
use runtime::TaskResult;
use rustix::net::sockopt;
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::{Semaphore, watch};
use tokio_util::task::AbortOnDropHandle;
use workers::Services;

use super::balancer::{AppPort, Balancer};
use crate::addresses::{bind_tcp, bindable};
use crate::tunnels::splice;

/// Nodes on one machine compete for a port, and another one takes over within this time.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// Connections to one port of this node. More wait in the listener's backlog.
const CONNECTIONS_MAX: usize = 4 * INBOUND_CONNECTIONS_MAX;

fn wanted(metadata: &Metadata) -> BTreeSet<AppPort> {
    let mut ports = BTreeSet::new();
    for (app, spec) in metadata.app_specs() {
        ports.extend(spec.vm.published_ports().iter().map(|port| AppPort {
            app: app.to_owned(),
            address: port.host,
            protocol: port.protocol,
        }));
    }
    ports
}

/// In a cluster whose nodes use IPv6, `0.0.0.0` stands for the addresses of both families: the host may have no other.
pub(crate) async fn publish(
    balancer: Arc<Balancer>,
    mut http: super::http::HttpEntrance,
    services: Services,
    uses_ipv6: bool,
) -> TaskResult {
    let (report, reported) = watch::channel(BTreeMap::new());
    services.answer(move |GetPortProblems(app)| ready(Ok(reported.borrow().get(&app).cloned().unwrap_or_default())));
    let mut states = balancer.handle.metadata.clone();
    let mut open = BTreeMap::<AppPort, AbortOnDropHandle<()>>::new();
    loop {
        let seen = balancer.handle.metadata();
        let mut missing = wanted(&seen);
        let unwanted: Vec<_> = open.keys().filter(|port| !missing.remove(port)).cloned().collect();
        for task in unwanted.iter().filter_map(|port| open.remove(port)) {
            task.abort();
            // Its socket must be closed before the same port is opened on another address.
            let _ = task.await;
        }
        let mut problems = http.update(&seen);
        for port in missing {
            match listen(balancer.clone(), port.clone(), uses_ipv6).await {
                Ok(task) => {
                    open.insert(port, task);
                }
                Err(_)
                    if open.keys().any(|old| {
                        old.app == port.app
                            && old.address.port() == port.address.port()
                            && old.protocol == port.protocol
                    }) => {}
                Err(error) => {
                    problems.entry(port.app).or_default().insert(port.address.port(), guestnet::bind_problem(&error));
                }
            }
        }
        let retries = !problems.is_empty();
        report.send_replace(problems);
        let Metadata { apps, secrets, acme, .. } = Arc::unwrap_or_clone(seen);
        let is_same = |state: &Metadata| {
            state.apps.ptr_eq(&apps) && state.secrets.ptr_eq(&secrets) && Arc::ptr_eq(&state.acme, &acme)
        };
        let changed = async {
            if states.wait_for(|state| !is_same(state)).await.is_err() {
                // The core has ended, and the node ends for that reason.
                pending().await
            }
        };
        tokio::select! {
            () = changed => {}
            () = tokio::time::sleep(RETRY_AFTER), if retries => {}
        }
    }
}

async fn listen(balancer: Arc<Balancer>, port: AppPort, uses_ipv6: bool) -> io::Result<AbortOnDropHandle<()>> {
    let mut address = port.address;
    if uses_ipv6 && address.ip().is_unspecified() {
        address.set_ip(std::net::Ipv6Addr::UNSPECIFIED.into());
    }
    Ok(AbortOnDropHandle::new(match port.protocol {
        Protocol::Tcp => tokio::spawn(accept(bind_tcp(address)?, port, balancer)),
        Protocol::Udp => tokio::spawn(super::udp::serve(UdpSocket::bind(bindable(address)).await?, port, balancer)),
    }))
}

async fn accept(listener: TcpListener, port: AppPort, balancer: Arc<Balancer>) {
    let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(place) = places.clone().acquire_owned().await {
        let Ok((mut stream, client)) = listener.accept().await else {
            tokio::time::sleep(RETRY_AFTER).await;
            continue;
        };
        let port = port.clone();
        let balancer = balancer.clone();
        tokio::spawn(async move {
            let _place = place;
            stream.set_nodelay(true)?;
            sockopt::set_socket_keepalive(&stream, true)?;
            sockopt::set_tcp_keepidle(&stream, KEEPALIVE_AFTER)?;
            // Unless both sides close in order, the client gets a reset.
            sockopt::set_socket_linger(&stream, Some(Duration::ZERO))?;
            let mut upstream = port.connect(&balancer, client).await?;
            splice(&mut stream, &mut upstream.stream).await?;
            io::Result::Ok(sockopt::set_socket_linger(&stream, None)?)
        });
    }
}
