//! Whom a VM reaches, and who reaches it.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::str::FromStr;

use minicbor::{Decode, Encode};

/// Published ports of one VM.
pub const PUBLISHED_PORTS_MAX: usize = 64;
/// Egress rules of one VM.
pub const EGRESS_RULES_MAX: usize = 64;
/// RFC 1035, section 2.3.4, for names written as text.
const HOST_NAME_BYTES_MAX: usize = 253;

/// The metadata services of Alibaba, Azure and Oracle that are not link-local.
const CLOUD_METADATA: [Ipv4Addr; 3] =
    [Ipv4Addr::new(100, 100, 100, 200), Ipv4Addr::new(168, 63, 129, 16), Ipv4Addr::new(192, 0, 0, 192)];
/// The gateway, the guest itself and the broadcast address of every guest's own network.
const OWN_NETWORK: [Ipv4Addr; 3] =
    [Ipv4Addr::new(10, 0, 2, 2), Ipv4Addr::new(10, 0, 2, 15), Ipv4Addr::new(10, 0, 2, 255)];

/// Whether no egress rule opens this address. Linux takes 0.0.0.0 for loopback.
#[must_use]
pub fn is_closed_to_guests(address: Ipv4Addr) -> bool {
    address.octets()[0] == 0
        || address.is_loopback()
        || address.is_link_local()
        || address.is_multicast()
        || address.is_broadcast()
        || OWN_NETWORK.contains(&address)
        || CLOUD_METADATA.contains(&address)
}

/// The network of a VM.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Network {
    #[n(0)]
    pub publish: Vec<PublishedPort>,
    /// The only destinations that it may reach, if given. Each is the text of an [`EgressRule`].
    #[n(1)]
    pub egress: Option<Vec<String>>,
}

/// A port of the host that leads to one of the guest.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode, derive_more::Display)]
#[display("{host}:{guest}{}", if self.protocol == Protocol::Udp { "/udp" } else { "" })]
pub struct PublishedPort {
    #[n(0)]
    pub host: SocketAddr,
    #[n(1)]
    pub guest: u16,
    #[n(2)]
    pub protocol: Protocol,
}

/// A transport protocol.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Encode, Decode)]
#[cbor(index_only)]
pub enum Protocol {
    #[default]
    #[n(0)]
    Tcp,
    #[n(1)]
    Udp,
}

/// A destination that a guest may reach: `HOST[:PORT[-PORT]][/tcp|/udp]`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EgressRule {
    pub hosts: EgressHosts,
    pub ports: Option<RangeInclusive<u16>>,
    pub protocol: Option<Protocol>,
}

/// The hosts of an [`EgressRule`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum EgressHosts {
    /// An address, a network in CIDR notation, or `*`. Never other VMs.
    Addresses(RangeInclusive<Ipv4Addr>),
    /// In lower case.
    Name(String),
    /// `*.example.org`, kept as `.example.org`.
    Suffix(String),
}

/// Why the values of `--publish` or `--egress` are refused.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NetworkError {
    #[error("cannot publish `{text:.80}`: {why}; write [ADDRESS:]HOST_PORT:GUEST_PORT[/udp], such as 8080:80")]
    Port { text: String, why: &'static str },
    #[error("a VM can publish at most {PUBLISHED_PORTS_MAX} ports, not {0}")]
    TooManyPorts(usize),
    #[error("cannot publish both {0} and {1}: they use the same port of the host")]
    PortConflict(PublishedPort, PublishedPort),
    #[error(
        "`{text:.80}` is not an egress rule: {why}; write HOST[:PORT[-PORT]][/tcp|/udp], \
         such as example.org:443, 10.1.0.0/16 or db.muster"
    )]
    Rule { text: String, why: &'static str },
    #[error("a VM can have at most {EGRESS_RULES_MAX} egress rules, not {0}")]
    TooManyRules(usize),
    #[error("egress `{0}` cannot be combined with other rules")]
    RuleNotAlone(String),
}

impl Network {
    /// Reads the values of `--publish`.
    ///
    /// # Errors
    /// A value is malformed, there are too many, or two use the same port of the host.
    pub fn parse_publish(values: &[String]) -> Result<Vec<PublishedPort>, NetworkError> {
        if values.len() > PUBLISHED_PORTS_MAX {
            return Err(NetworkError::TooManyPorts(values.len()));
        }
        let mut ports: Vec<PublishedPort> = Vec::new();
        for value in values {
            let port: PublishedPort = value.parse()?;
            if let Some(other) = ports.iter().find(|other| other.conflicts_with(&port)) {
                return Err(NetworkError::PortConflict(other.clone(), port));
            }
            ports.push(port);
        }
        Ok(ports)
    }

    /// Reads the values of `--egress`: `all` (the default), `none`, or rules, which commas may separate.
    ///
    /// # Errors
    /// A rule is malformed, there are too many, or `all` or `none` does not stand alone.
    pub fn parse_egress(values: &[String]) -> Result<Option<Vec<String>>, NetworkError> {
        let rules: Vec<&str> = values.iter().flat_map(|value| value.split(',')).map(str::trim).collect();
        match rules[..] {
            [] | ["all"] => return Ok(None),
            ["none"] => return Ok(Some(Vec::new())),
            _ => {}
        }
        if rules.len() > EGRESS_RULES_MAX {
            return Err(NetworkError::TooManyRules(rules.len()));
        }
        for rule in &rules {
            if matches!(*rule, "all" | "none") {
                return Err(NetworkError::RuleNotAlone((*rule).to_owned()));
            }
            rule.parse::<EgressRule>()?;
        }
        Ok(Some(rules.into_iter().map(str::to_owned).collect()))
    }
}

impl PublishedPort {
    /// Whether one host cannot bind both.
    #[must_use]
    pub fn conflicts_with(&self, other: &PublishedPort) -> bool {
        let (ours, theirs) = (self.host.ip(), other.host.ip());
        (self.protocol, self.host.port()) == (other.protocol, other.host.port())
            && (ours == theirs || ours.is_unspecified() || theirs.is_unspecified())
    }
}

impl FromStr for PublishedPort {
    type Err = NetworkError;

    fn from_str(text: &str) -> Result<PublishedPort, NetworkError> {
        let parse = || {
            let (rest, protocol) = split_protocol(text);
            let (rest, guest) = rest.rsplit_once(':').ok_or("a port is missing")?;
            let (address, host) = rest.rsplit_once(':').unwrap_or(("127.0.0.1", rest));
            let address = match address.strip_prefix('[').and_then(|address| address.strip_suffix(']')) {
                Some(address) => address.parse().map(IpAddr::V6),
                None => address.parse().map(IpAddr::V4),
            };
            let host = SocketAddr::new(address.map_err(|_| "ADDRESS must be an IP address")?, parse_port(host)?);
            Ok(PublishedPort { host, guest: parse_port(guest)?, protocol: protocol.unwrap_or_default() })
        };
        parse().map_err(|why| NetworkError::Port { text: text.to_owned(), why })
    }
}

impl FromStr for EgressRule {
    type Err = NetworkError;

    fn from_str(text: &str) -> Result<EgressRule, NetworkError> {
        let parse = || {
            if text.len() > HOST_NAME_BYTES_MAX + ":65535-65535/tcp".len() {
                return Err("it is too long");
            }
            if text.contains("://") {
                return Err("it is a URL");
            }
            let (rest, protocol) = split_protocol(text);
            let (hosts, ports) = match rest.split_once(':') {
                Some((_, ports)) if ports.contains(':') => return Err("guests have no IPv6"),
                Some((hosts, ports)) => (hosts, Some(parse_ports(ports)?)),
                None => (rest, None),
            };
            Ok(EgressRule { hosts: parse_hosts(hosts)?, ports, protocol })
        };
        parse().map_err(|why| NetworkError::Rule { text: text.to_owned(), why })
    }
}

fn split_protocol(text: &str) -> (&str, Option<Protocol>) {
    match text.rsplit_once('/') {
        Some((rest, "tcp")) => (rest, Some(Protocol::Tcp)),
        Some((rest, "udp")) => (rest, Some(Protocol::Udp)),
        _ => (text, None),
    }
}

fn parse_port(text: &str) -> Result<u16, &'static str> {
    text.parse().ok().filter(|port| *port != 0).ok_or("a port is a number from 1 to 65535")
}

fn parse_ports(text: &str) -> Result<RangeInclusive<u16>, &'static str> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(parse_port(first)?..=parse_port(last)?).filter(|ports| !ports.is_empty()).ok_or("the lower port comes first")
}

fn parse_hosts(text: &str) -> Result<EgressHosts, &'static str> {
    let text = if text == "*" { "0.0.0.0/0" } else { text };
    if text.bytes().all(|byte| byte.is_ascii_digit() || b"./".contains(&byte)) {
        let (address, prefix) = text.split_once('/').unwrap_or((text, "32"));
        let address: Ipv4Addr = address.parse().map_err(|_| "the address is not valid")?;
        let prefix = prefix.parse().ok().filter(|prefix| *prefix <= 32).ok_or("a prefix length is 0 to 32")?;
        let host_bits = Ipv4Addr::from(u32::MAX.checked_shr(prefix).unwrap_or(0));
        if address.is_loopback() || address.is_link_local() {
            return Err("no guest may reach loopback or link-local addresses");
        }
        return Ok(EgressHosts::Addresses(address & !host_bits..=address | host_bits));
    }
    let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    if !name.strip_prefix("*.").unwrap_or(&name).split('.').all(is_label) {
        return Err("the host name is not valid");
    }
    Ok(match name.strip_prefix('*') {
        Some(suffix) => EgressHosts::Suffix(suffix.to_owned()),
        None => EgressHosts::Name(name),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn published_ports_are_read_as_they_are_shown() {
        let ports = Network::parse_publish(&values("8080:80 0.0.0.0:8080:53/udp [::1]:1:2/tcp")).unwrap();
        let shown: Vec<String> = ports.iter().map(ToString::to_string).collect();
        assert_eq!(shown, ["127.0.0.1:8080:80", "0.0.0.0:8080:53/udp", "[::1]:1:2"]);
        assert_eq!(Network::parse_publish(&shown), Ok(ports));
        for bad in ["", "80", "0:80", "1:65536", "host:1:2", "::1:1:2", "1:2/sctp", "1:2 0.0.0.0:1:3"] {
            assert!(Network::parse_publish(&values(bad)).is_err(), "{bad}");
        }
    }

    #[test]
    fn egress_is_all_none_or_valid_rules() {
        let parse = |text| Network::parse_egress(&values(text));
        assert_eq!(parse("all"), Ok(None));
        assert_eq!(parse("none"), Ok(Some(Vec::new())));
        assert_eq!(parse("*:443,*.a.org 10.0.0.0/8:1-9/udp"), Ok(Some(values("*:443 *.a.org 10.0.0.0/8:1-9/udp"))));
        for bad in ["", "none a", "1.2.3", "1.2.3.4/33", "a:9-1", "a..b", "*a.b", "::1", "http://a", "127.0.0.1"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
