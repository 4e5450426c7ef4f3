//! The addresses of this host.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

/// The host's own addresses in the text of /proc/net/fib_trie, where each address is followed by its routes.
pub(crate) fn local_addresses(routes: &str) -> BTreeSet<Ipv4Addr> {
    let leaves = routes.split("|-- ").filter(|leaf| leaf.contains("/32 host LOCAL"));
    leaves.filter_map(|leaf| leaf.lines().next()?.parse().ok()).collect()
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
