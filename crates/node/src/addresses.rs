//! The addresses of this host.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};

use tokio::net::{TcpListener, TcpSocket};

/// The host's own addresses in the text of /proc/net/fib_trie, where each address is followed by its routes.
pub(crate) fn local_addresses(routes: &str) -> BTreeSet<Ipv4Addr> {
    let leaves = routes.split("|-- ").filter(|leaf| leaf.contains("/32 host LOCAL"));
    leaves.filter_map(|leaf| leaf.lines().next()?.parse().ok()).collect()
}

/// Connections that wait to be accepted. Beyond it, a burst of them delays everybody by seconds.
const BACKLOG: u32 = 4_096;

/// Whether a listener can have this address.
#[must_use]
pub fn is_own_address(address: IpAddr) -> bool {
    address.is_unspecified()
        || !UdpSocket::bind((address, 0)).is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable)
}

/// `[::]` means every address, so on a kernel without IPv6 it is `0.0.0.0`.
pub(crate) fn bindable(address: SocketAddr) -> SocketAddr {
    let lacks_ipv6 = || UdpSocket::bind("[::]:0").is_err_and(|error| error.raw_os_error() == Some(libc::EAFNOSUPPORT));
    if address.ip().is_unspecified() && lacks_ipv6() { (Ipv4Addr::UNSPECIFIED, address.port()).into() } else { address }
}

/// `[::]` takes IPv4 too, whatever `net.ipv6.bindv6only` says.
pub(crate) fn bind_tcp(address: SocketAddr) -> io::Result<TcpListener> {
    let address = bindable(address);
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if address.is_ipv6() {
        rustix::net::sockopt::set_ipv6_v6only(&socket, false)?;
    }
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_local_routes_name_addresses_of_the_host() {
        let routes = "Main:\n  +-- 192.0.2.0/24 2 0 2\n     |-- 192.0.2.0\n        /24 link UNICAST\n     \
                      |-- 192.0.2.7\n        /32 link UNICAST\n        /32 host LOCAL\n     \
                      |-- 192.0.2.255\n        /32 link BROADCAST\n";
        assert_eq!(local_addresses(routes), [Ipv4Addr::new(192, 0, 2, 7)].into());
    }
}
