//! Chooses this host's address, and follows it when DHCP or an operator changes it.
//!
//! The node follows an interface, and does not listen on every address: that would open its ports on networks that nobody has
//! chosen. The route to the members would not do either, because it leads to the public interface while a tunnel is down.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use netdev::Interface;

use crate::config::Config;

const LOOK_EVERY: Duration = Duration::from_secs(2);
/// Another address must be the right one at this many looks in a row.
const LOOKS_UNTIL_MOVE: usize = 3;
/// Addresses for documentation, which only a default route covers.
const ANYWHERE: [&str; 2] = ["192.0.2.1:9", "[2001:db8::1]:9"];

/// An address of this host that other hosts can use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnAddress {
    pub ip: IpAddr,
    pub interface: String,
}

/// The addresses that last. IPv6's temporary ones change every day.
fn lasting(interface: &Interface) -> Vec<IpAddr> {
    let is_sound = |at: usize| {
        let flags = interface.ipv6_addr_flags.get(at);
        flags.is_none_or(|flags| !(flags.temporary || flags.deprecated || flags.tentative || flags.duplicated))
    };
    let v4 = interface.ipv4.iter().map(|net| net.addr()).filter(|ip| !ip.is_link_local());
    let v6 = interface.ipv6.iter().enumerate().filter(|(at, _)| is_sound(*at)).map(|(_, net)| net.addr());
    let v6 = v6.filter(|ip| !ip.is_unicast_link_local());
    v4.map(IpAddr::V4).chain(v6.map(IpAddr::V6)).filter(|ip| !ip.is_loopback()).collect()
}

/// The first of the candidates of the same family that have the longest prefix in common with `wanted`.
fn nearest(wanted: IpAddr, candidates: &[IpAddr]) -> Option<IpAddr> {
    let differing_bits = |candidate: &IpAddr| match (wanted, candidate) {
        (IpAddr::V4(wanted), IpAddr::V4(candidate)) => Some((wanted.to_bits() ^ candidate.to_bits()).bit_width()),
        (IpAddr::V6(wanted), IpAddr::V6(candidate)) => Some((wanted.to_bits() ^ candidate.to_bits()).bit_width()),
        _ => None,
    };
    candidates.iter().filter(|ip| differing_bits(ip).is_some()).min_by_key(|ip| differing_bits(ip)).copied()
}

/// Whether the internet has no route to the address. That includes 100.64.0.0/10, which tunnels use.
fn is_private(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_private() || ip.to_bits() >> 22 == Ipv4Addr::new(100, 64, 0, 0).to_bits() >> 22,
        IpAddr::V6(ip) => ip.is_unique_local(),
    }
}

/// The address that takes the place of `gone`. Ports of a private network never move to a public address beside it.
fn successor(gone: IpAddr, mut candidates: Vec<IpAddr>) -> Option<IpAddr> {
    candidates.retain(|ip| is_private(*ip) || !is_private(gone));
    nearest(gone, &candidates)
}

/// The address from which this host reaches the first of `targets` that it has a route to. Nothing is sent.
#[must_use]
pub fn address_towards(targets: &[SocketAddr]) -> Option<OwnAddress> {
    let sources = targets.iter().filter_map(|target| frontends::socket::source_towards(*target));
    let interfaces = netdev::get_interfaces();
    sources.filter(|source| !source.is_loopback()).find_map(|source| {
        let interface = interfaces.iter().find(|interface| interface.ip_addrs().contains(&source))?;
        Some(OwnAddress { ip: nearest(source, &lasting(interface))?, interface: interface.name.clone() })
    })
}

/// The address of the default route. Without one, it is the host's only address, where IPv6 counts only if there is no IPv4.
#[must_use]
pub fn default_address() -> Option<OwnAddress> {
    address_towards(&ANYWHERE.map(|text| text.parse().expect("that is an address"))).or_else(|| {
        let own = |interface: &Interface| {
            Vec::from_iter(
                lasting(interface).into_iter().map(|ip| OwnAddress { ip, interface: interface.name.clone() }),
            )
        };
        let (v4, v6): (Vec<_>, Vec<_>) =
            netdev::get_interfaces().iter().flat_map(own).partition(|own| own.ip.is_ipv4());
        <[OwnAddress; 1]>::try_from(if v4.is_empty() { v6 } else { v4 }).ok().map(|[only]| only)
    })
}

/// The address on which a node belongs that has `current`. The configured one comes first, then the one that it has.
fn wanted_address(configured: IpAddr, current: IpAddr, interface: &str) -> Option<IpAddr> {
    // Trying to bind does not tell: keepalived's setups allow that for any address.
    let interfaces = netdev::get_interfaces();
    let is_here = |ip: &IpAddr| interfaces.iter().any(|found| found.ip_addrs().contains(ip));
    [configured, current].into_iter().find(is_here).or_else(|| {
        let interface = interfaces.iter().find(|found| found.name == interface)?;
        // An address without a network is a floating one, unless there is no other.
        let is_floating = |ip: &IpAddr| interface.ipv4.iter().any(|net| net.addr() == *ip && net.prefix_len() == 32);
        let (floating, fixed) = lasting(interface).into_iter().partition(is_floating);
        successor(configured, fixed).or_else(|| successor(configured, floating))
    })
}

/// The configuration with the present address of `follow_interface` in place of one that the host no longer has.
#[must_use]
pub fn follow_interface(mut config: Config) -> Config {
    let configured = config.peer_listen.ip();
    if let Some(now) = config.follow_interface.as_ref().and_then(|name| wanted_address(configured, configured, name)) {
        config.listeners_mut().filter(|(_, at)| at.ip() == configured).for_each(|(_, at)| at.set_ip(now));
    }
    config
}

/// Resolves with the new address when a node that listens on `current` has to start again.
pub(crate) async fn until_moved(config: &Config, current: IpAddr) -> IpAddr {
    let Some(interface) = &config.follow_interface else { return std::future::pending().await };
    let (mut seen, mut looks) = (current, 0);
    while looks < LOOKS_UNTIL_MOVE || seen == current {
        tokio::time::sleep(LOOK_EVERY).await;
        let wanted = wanted_address(config.peer_listen.ip(), current, interface).unwrap_or(current);
        looks = if wanted == seen { looks + 1 } else { 1 };
        seen = wanted;
    }
    seen
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    #[test]
    fn the_new_address_is_of_the_same_family_and_network() {
        for (old, candidates, expected) in [
            ("10.0.0.3", "fd00::1 192.168.1.5 10.0.0.57", Some("10.0.0.57")),
            ("10.0.0.3", "192.168.1.5 192.168.1.6", Some("192.168.1.5")),
            ("fd00:1::3", "10.0.0.57 2001:db8::5 fd00:1::9", Some("fd00:1::9")),
            ("10.0.0.3", "fd00::1", None),
            ("192.168.130.5", "203.0.113.7", None),
            ("100.100.0.5", "100.128.0.1", None),
            ("fd00:1::3", "2001:db8::5", None),
            ("203.0.113.7", "192.168.130.5 203.0.113.9", Some("203.0.113.9")),
        ] {
            let parse = |text: &str| text.parse::<IpAddr>().unwrap();
            assert_eq!(
                super::successor(parse(old), Vec::from_iter(candidates.split(' ').map(parse))),
                expected.map(parse)
            );
        }
    }
}
