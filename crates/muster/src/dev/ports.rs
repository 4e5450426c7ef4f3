//! Finds ports for the nodes and apps of a development cluster.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::os::fd::OwnedFd;

use anyhow::Context;

/// Ports that nobody has named come from here. Linux gives those from 32,768 up to outgoing connections, so one of those
/// could be gone before its node binds it, or while the node restarts. Kubernetes forwards those from 30,000 up.
const SPARE_PORTS: Range<u16> = 26_000..30_000;

/// Binds an address, to see whether it is free and to keep it so.
pub(super) type Bind = fn(SocketAddr) -> io::Result<OwnedFd>;

pub(super) fn bind_tcp(address: SocketAddr) -> io::Result<OwnedFd> {
    TcpListener::bind(address).map(OwnedFd::from)
}

pub(super) fn bind_udp(address: SocketAddr) -> io::Result<OwnedFd> {
    UdpSocket::bind(address).map(OwnedFd::from)
}

/// All spare ports of `ip`. Each process begins elsewhere, so that clusters which start together do not compete.
pub(super) fn spare_addresses(ip: IpAddr) -> impl Iterator<Item = SocketAddr> {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    let start = base::hash64(&[std::process::id().into(), now.subsec_nanos().into()]) as usize % SPARE_PORTS.len();
    SPARE_PORTS.cycle().skip(start).take(SPARE_PORTS.len()).map(move |port| SocketAddr::new(ip, port))
}

/// A TCP port that is free now, and that no outgoing connection will take.
pub(crate) fn free_tcp_address(ip: IpAddr) -> anyhow::Result<SocketAddr> {
    spare_addresses(ip).find(|address| bind_tcp(*address).is_ok()).with_context(|| format!("no port is free on {ip}"))
}
