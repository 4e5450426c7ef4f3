//! The names and addresses by which clients reach this node.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};

use crate::config::Config;

/// A host with thousands of addresses would get a certificate that clients refuse as too large.
const HOST_ADDRESSES_MAX: usize = 128;

/// The hosts to which clients on other machines are sent.
pub(super) fn advertised(config: &Config) -> BTreeSet<String> {
    let listeners = [
        (&config.kafka_advertise, config.kafka_listen, config.kafka_address(config.kafka_listen)),
        (&config.api_advertise, config.api_listen, config.api_address(config.api_listen)),
    ];
    let public = listeners.into_iter().filter(|(named, listen, _)| named.is_some() || !listen.ip().is_loopback());
    let hosts = public.filter_map(|(.., told)| Some(told.rsplit_once(':')?.0.trim_matches(['[', ']']).to_owned()));
    hosts.collect()
}

/// What the node's certificate is valid for, sorted.
pub(super) fn all(config: &Config) -> Vec<String> {
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let mut names = advertised(config);
    names.extend(["localhost", "127.0.0.1", "::1", &host, &config.name].map(str::to_owned));
    names.extend(config.tls_names.iter().chain(&config.listen_names).chain(&config.api_host).cloned());
    let listeners = [config.kafka_listen, config.api_listen]
        .into_iter()
        .chain(config.schema_registry_listen)
        .chain(config.postgres_listen);
    for address in listeners.map(|listener| listener.ip()).collect::<BTreeSet<_>>() {
        names.extend(addresses_of(address).iter().take(HOST_ADDRESSES_MAX).map(IpAddr::to_string));
    }
    let names = names.iter().map(|name| name.trim_end_matches('.').to_owned());
    names.filter(|name| tls::is_valid_name(name)).collect()
}

fn addresses_of(listener: IpAddr) -> Vec<IpAddr> {
    if !listener.is_unspecified() {
        return vec![listener];
    }
    let table = |name| std::fs::read_to_string(format!("/proc/self/net/{name}")).unwrap_or_default();
    let mut addresses: Vec<_> =
        crate::addresses::local_addresses(&table("fib_trie")).into_iter().map(IpAddr::V4).collect();
    if listener.is_ipv6() {
        let address = |line: &str| u128::from_str_radix(line.get(..32)?, 16).ok().map(Ipv6Addr::from_bits);
        addresses.extend(
            table("if_inet6").lines().filter_map(address).filter(|it| !it.is_unicast_link_local()).map(IpAddr::V6),
        );
    }
    addresses
}
