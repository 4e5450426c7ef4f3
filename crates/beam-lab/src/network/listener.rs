//! One port on several addresses, for processes of this machine only.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::task::Poll;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

use crate::limits::{CONNECTIONS_MAX, RESOLVE_TIMEOUT, RETRY_PAUSE};

/// How often another free port is tried if the last one is taken on a later address.
const BIND_RETRIES: usize = 16;

/// Loopback, and where nodes with short names look for each other: 127.0.1.1 on Debian, a container's own address.
pub(crate) async fn own_addresses() -> Vec<IpAddr> {
    let lookup = tokio::time::timeout(RESOLVE_TIMEOUT, tokio::net::lookup_host((crate::short_host_name(), 0))).await;
    let mut addresses = vec![IpAddr::from(Ipv4Addr::LOCALHOST)];
    for address in lookup.into_iter().flatten().flatten() {
        if address.is_ipv4() && !addresses.contains(&address.ip()) && TcpListener::bind(address).await.is_ok() {
            addresses.push(address.ip());
        }
    }
    addresses
}

pub(crate) struct Listener {
    pub port: u16,
    sockets: Vec<TcpListener>,
}

impl Listener {
    pub async fn bind(addresses: &[IpAddr], port: u16) -> io::Result<Listener> {
        for _ in 0..BIND_RETRIES {
            match Listener::bind_once(addresses, port).await {
                Err(error) if port == 0 && error.kind() == io::ErrorKind::AddrInUse => {}
                outcome => return outcome,
            }
        }
        Err(io::ErrorKind::AddrInUse.into())
    }

    async fn bind_once(addresses: &[IpAddr], mut port: u16) -> io::Result<Listener> {
        let mut sockets = Vec::new();
        for address in addresses {
            let socket = TcpListener::bind((*address, port)).await?;
            port = socket.local_addr()?.port();
            sockets.push(socket);
        }
        Ok(Listener { port, sockets })
    }

    /// Gives each connection a task, which outlives the listener.
    pub async fn serve<F: Future<Output = io::Result<()>> + Send + 'static>(self, handle: impl Fn(TcpStream) -> F) {
        let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        while let Ok(place) = places.clone().acquire_owned().await {
            let accepted = std::future::poll_fn(|context| {
                let mut polled = self.sockets.iter().map(|socket| socket.poll_accept(context));
                polled.find(Poll::is_ready).unwrap_or(Poll::Pending)
            });
            let Ok((stream, peer)) = accepted.await else {
                tokio::time::sleep(RETRY_PAUSE).await;
                continue;
            };
            if peer.ip().is_loopback() || stream.local_addr().is_ok_and(|own| own.ip() == peer.ip()) {
                let connection = handle(stream);
                tokio::spawn(async move {
                    let _place = place;
                    connection.await
                });
            }
        }
    }
}
