//! The addresses of this host.

use tokio::net::{TcpListener, TcpSocket};

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};

/// The host's own addresses in the text of /proc/net/fib_trie, where each address is followed by its routes.
pub(crate) fn local_addresses(routes: &str) -> BTreeSet<Ipv4Addr> {
    let leaves = routes.split("|-- ").filter(|leaf| leaf.contains("/32 host LOCAL"));
    leaves.filter_map(|leaf| leaf.lines().next()?.parse().ok()).collect()
}

/// Connections that wait to be accepted. Beyond it, a burst of them delays everybody by seconds.
const BACKLOG: u32 = 4_096;

pub(crate) fn bind_tcp(address: SocketAddr) -> std::io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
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
