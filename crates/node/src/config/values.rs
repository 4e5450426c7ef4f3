//! What the settings may be. `told` is the flag or the key that a value was given with: errors begin with it.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::path::{Path, PathBuf};

use base::{ClusterVersion, Millis, VersionRange, limits};
use tls::limits::{CERTIFICATE_LIFETIME_MAX, CERTIFICATE_LIFETIME_MIN};

use super::settings::example;
use crate::limits::{ELECTION_TIMEOUT_TOLD_MAX, HEARTBEAT_INTERVAL_MAX};

/// Where other members may be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// As it was given.
    pub told: String,
    /// Of a name all that it stands for; none if it did not resolve.
    pub addresses: Vec<SocketAddr>,
}

/// A cluster version that this binary can be held at.
pub(super) fn parse_cluster_version(told: &str, text: &str) -> Result<ClusterVersion, String> {
    let binary = VersionRange::BINARY;
    let version = text.parse().ok().filter(|version| binary.contains(*version));
    version.ok_or_else(|| format!("{told} {text:?}: this muster supports cluster versions {binary}"))
}

/// The bounds of a time that Raft counts in ticks.
#[derive(Clone, Copy)]
pub(super) struct Ticks {
    least: Millis,
    most: Millis,
}

pub(super) const HEARTBEATS: Ticks = Ticks { least: limits::TICK, most: HEARTBEAT_INTERVAL_MAX };
pub(super) const ELECTIONS: Ticks = Ticks { least: limits::ELECTION_TIMEOUT_MIN, most: ELECTION_TIMEOUT_TOLD_MAX };

impl Ticks {
    pub fn range(self) -> String {
        format!("{} to {}, a multiple of {}", self.least.0, self.most.0, limits::TICK.0)
    }

    /// A number of milliseconds, or a duration with its unit.
    pub fn parse(self, told: &str, text: &str) -> Result<Millis, String> {
        let fits = |ms: &u64| ms.is_multiple_of(limits::TICK.0) && (self.least.0..=self.most.0).contains(ms);
        let ms = text.parse::<u64>().ok().or_else(|| rpc::parse_time(text)).filter(fits);
        ms.map(Millis)
            .ok_or_else(|| format!("{told} must be a number of milliseconds, {}; it is {text:?}", self.range()))
    }
}

/// A node's name: a DNS label (RFC 1123), but no number, which would pass for a node's id.
pub(super) fn valid_name<'a>(told: &str, name: &'a str) -> Result<&'a str, String> {
    let inside = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let fits = (1..=63).contains(&name.len()) && name.chars().all(inside);
    if fits && name.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(format!(
            "{told}: {name:?} is a number and would be taken for a node's id: choose a name such as \"node{name}\""
        ));
    }
    if fits && !name.starts_with('-') && !name.ends_with('-') {
        return Ok(name);
    }
    Err(format!(
        "{told}: {name:?} is not a valid node name: use 1 to 63 lower-case letters, digits and \"-\" (not first or last), such as \
         \"node1\""
    ))
}

/// A duration such as `30s`, `10m` or `1h30m`; more than nothing.
///
/// # Errors
/// With a sentence that begins with `told`, the flag or key that it was given with.
pub fn parse_duration(told: &str, text: &str) -> Result<Millis, String> {
    match rpc::parse_time(text) {
        Some(ms) if ms > 0 => Ok(Millis(ms)),
        _ => Err(format!("{told} must be a duration with its unit, such as 30s, 10m or 2h; it is {text:?}")),
    }
}

/// What others are told to connect to: `HOST:PORT`.
pub(super) fn valid_advertise<'a>(told: &str, value: &'a str) -> Result<&'a str, String> {
    let (host, port) = value.rsplit_once(':').unwrap_or_default();
    let unspecified = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|address| address.is_unspecified());
    if unspecified {
        return Err(format!(
            "{told} must be an address that clients can connect to: {host} stands for every address of a host"
        ));
    }
    if host.is_empty() || host.contains('/') || !port.parse::<u16>().is_ok_and(|port| port > 0) {
        return Err(format!("{told} must be HOST:PORT, such as {}; it is {value:?}", example(told)));
    }
    Ok(value)
}

/// Host and port of an address that is given by name; an error if it is none.
fn split(told: &str, text: &str) -> Result<(String, u16), String> {
    let parts = text.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse::<u16>().ok()?)));
    // Resolvers take "10.1" and even "9092" for IPv4 addresses.
    let is_name = |host: &str| {
        let allowed = |c: char| c.is_alphanumeric() || matches!(c, '.' | '-' | '_');
        host.chars().all(allowed) && host.chars().any(char::is_alphabetic)
    };
    match parts.filter(|(host, _)| is_name(host)) {
        Some((host, port)) => Ok((host.to_owned(), port)),
        None => {
            Err(format!("{told} must be an address or a name, and a port, such as {}; it is {text:?}", example(told)))
        }
    }
}

/// The host of `HOST:PORT`, unless it is an address.
pub(super) fn name(text: &str) -> Option<String> {
    text.trim().parse::<SocketAddr>().is_err().then(|| host(text).to_owned())
}

/// A name or address for a certificate.
pub(super) fn parse_host(told: &str, text: &str) -> Result<String, String> {
    let host = text.trim().trim_matches(['[', ']']);
    let refused = || format!("{told} must be a host name or an address, without a port or wildcard; it is {text:?}");
    tls::is_valid_name(host).then(|| host.to_owned()).ok_or_else(refused)
}

pub(super) fn lifetimes() -> String {
    format!("{}s to {}d", CERTIFICATE_LIFETIME_MIN.0 / 1_000, CERTIFICATE_LIFETIME_MAX.0 / 86_400_000)
}

/// The lifetime of a certificate.
pub(super) fn parse_lifetime(told: &str, text: &str) -> Result<Millis, String> {
    let possible = |lifetime: &Millis| (CERTIFICATE_LIFETIME_MIN..=CERTIFICATE_LIFETIME_MAX).contains(lifetime);
    Some(parse_duration(told, text)?)
        .filter(possible)
        .ok_or_else(|| format!("{told} must be {}; it is {text:?}", lifetimes()))
}

/// The host of `HOST:PORT`.
pub(super) fn host(text: &str) -> &str {
    text.trim().rsplit_once(':').map_or(text, |(host, _)| host)
}

fn resolve(host: &str, port: u16) -> Result<Vec<SocketAddr>, String> {
    let found = (host, port).to_socket_addrs().map_err(|error| {
        let text = error.to_string();
        text.strip_prefix("failed to lookup address information: ").unwrap_or(&text).to_owned()
    })?;
    Ok(found.collect())
}

/// How many partitions a topic has.
pub(super) fn parse_partitions(told: &str, text: &str) -> Result<u32, String> {
    let most = base::limits::TOPIC_PARTITIONS_MAX;
    let count = text.parse().ok().filter(|count| (1..=most).contains(count));
    count.ok_or_else(|| format!("{told} must be a number from 1 to {most}; it is {text:?}"))
}

/// How many engines a node has.
pub(super) fn parse_engines(told: &str, text: &str) -> Result<engine::Engines, String> {
    let engines = text.parse().ok().and_then(engine::Engines::new);
    engines.ok_or_else(|| format!("{told} must be a number from 1 to {}; it is {text:?}", engine::Engines::MAX))
}

/// `true` or `false`.
pub(super) fn parse_boolean(told: &str, text: &str) -> Result<bool, String> {
    text.parse().map_err(|_| format!("{told} must be true or false; it is {text:?}"))
}

/// Where to listen: `ADDRESS:PORT`, or `NAME:PORT` with a name that stands for an address of this host.
///
/// # Errors
/// With a sentence that begins with `told`, the flag or key that it was given with.
pub fn parse_listen(told: &str, text: &str) -> Result<SocketAddr, String> {
    let text = text.trim();
    if let Ok(address) = text.parse() {
        return Ok(address);
    }
    let (host, port) = split(told, text)?;
    let found = resolve(&host, port)
        .map_err(|why| format!("{told}: cannot resolve {host} ({why}): check the name, or write an address"))?;
    // Only an address of this host can be bound.
    let address = choose(told, &host, &found, |ip| UdpSocket::bind((ip, 0)).is_ok())?;
    if address.ip().is_loopback() && host != "localhost" {
        tracing::warn!("{told}: {host} is {} here (see /etc/hosts), which other hosts cannot reach", address.ip());
    }
    Ok(address)
}

/// Of the addresses that a name stands for, one of this host. One that others reach is better than loopback; IPv4, as the
/// defaults are, is better than IPv6.
fn choose(told: &str, host: &str, found: &[SocketAddr], here: impl Fn(IpAddr) -> bool) -> Result<SocketAddr, String> {
    let ours = found.iter().filter(|address| here(address.ip()));
    ours.min_by_key(|address| (address.ip().is_loopback(), address.is_ipv6())).copied().ok_or_else(|| {
        let mut all: Vec<String> = found.iter().map(|address| address.ip().to_string()).collect();
        all.dedup();
        format!(
            "{told}: {host} is {}, which is not an address of this host: `ip address` lists them",
            all.join(" and ")
        )
    })
}

/// Where another member may be. A name that does not resolve does not keep a member from starting: it knows other addresses.
pub(super) fn parse_peer(told: &str, text: &str) -> Result<Peer, String> {
    if let Ok(address) = text.parse() {
        return Ok(Peer { told: text.to_owned(), addresses: vec![address] });
    }
    let (host, port) = split(told, text)?;
    let addresses = resolve(&host, port).unwrap_or_else(|why| {
        tracing::warn!("{told}: cannot resolve {host} ({why}): no other node is looked for there");
        Vec::new()
    });
    Ok(Peer { told: text.to_owned(), addresses })
}

/// The URL of a relay.
pub(super) fn valid_relay<'a>(told: &str, value: &'a str) -> Result<&'a str, String> {
    transport::check_relay(value).map(|()| value).map_err(|error| format!("{told}: {error}"))
}

/// A path in which `~` at the beginning stands for the home directory, as in a shell. Relative ones are taken from `dir`.
///
/// # Errors
/// With a sentence that says what is wrong.
pub fn parse_path(path: &Path, dir: &Path) -> Result<PathBuf, String> {
    in_home(path, dir, std::env::var_os("HOME").filter(|home| !home.is_empty()).map(PathBuf::from))
}

fn in_home(path: &Path, dir: &Path, home: Option<PathBuf>) -> Result<PathBuf, String> {
    let plain = dir.join(path);
    let first = path.iter().next().and_then(|part| part.to_str()).filter(|part| part.starts_with('~'));
    let Some(first) = first else { return Ok(plain) };
    if plain.exists() {
        // The first release took "~" for a folder's name: a node with its data there must not start empty elsewhere.
        tracing::warn!(
            "using {}, a folder whose name begins with \"~\"; write ./{} to keep it",
            plain.display(),
            path.display()
        );
        return Ok(plain);
    }
    match (first, home) {
        ("~", Some(home)) => Ok(path.strip_prefix("~").map_or(home.clone(), |rest| home.join(rest))),
        ("~", None) => Err(format!("{}: HOME is not set: write the whole path", path.display())),
        _ => {
            Err(format!("{}: home directories of other users are not looked up: write the whole path", path.display()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_to_listen_on_is_an_address_of_this_host() {
        let found =
            |texts: &[&str]| texts.iter().map(|text| SocketAddr::new(text.parse().unwrap(), 1)).collect::<Vec<_>>();
        let ours = ["127.0.0.1", "::1", "127.0.1.1", "10.0.0.1", "fd00::1"].map(|text| text.parse::<IpAddr>().unwrap());
        let chosen = |texts: &[&str]| {
            choose("--kafka-listen", "n1", &found(texts), |ip| ours.contains(&ip))
                .map(|address| address.ip().to_string())
        };
        for (resolved, expect) in [
            (&["::1", "127.0.0.1"][..], "127.0.0.1"),
            (&["::1"], "::1"),
            (&["127.0.1.1", "fd00::1"], "fd00::1"),
            (&["fd00::1", "10.0.0.9", "10.0.0.1"], "10.0.0.1"),
        ] {
            assert_eq!(chosen(resolved).as_deref(), Ok(expect), "{resolved:?}");
        }
        assert_eq!(
            chosen(&["10.0.0.9"]).unwrap_err(),
            "--kafka-listen: n1 is 10.0.0.9, which is not an address of this host: `ip address` lists them"
        );
        assert_eq!(parse_listen("--kafka-listen", "localhost:9092"), Ok("127.0.0.1:9092".parse().unwrap()));
        let unknown = parse_listen("--kafka-listen", "nowhere.invalid:9092").unwrap_err();
        assert!(unknown.starts_with("--kafka-listen: cannot resolve nowhere.invalid ("), "{unknown}");
        for wrong in
            ["9092", ":9092", "localhost", "10.1:9092", "7:9092", "::1:9092", "http://localhost:9092", "a:99999", "*:1"]
        {
            let refused = parse_listen("--kafka-listen", wrong).unwrap_err();
            assert!(refused.contains("an address or a name, and a port, such as 10.0.0.1:9092"), "{wrong}: {refused}");
        }
    }

    #[test]
    fn a_peer_that_does_not_resolve_is_remembered() {
        let peer = parse_peer("--peer", "nowhere.invalid:7401").unwrap();
        assert_eq!((peer.told.as_str(), peer.addresses.len()), ("nowhere.invalid:7401", 0));
    }

    #[test]
    fn a_tilde_is_the_home_directory() {
        let dir = tempfile::tempdir().unwrap();
        let path = |text: &str| in_home(Path::new(text), dir.path(), Some("/home/ann".into()));
        assert_eq!(path("~/muster"), Ok("/home/ann/muster".into()));
        assert_eq!(path("~"), Ok("/home/ann".into()));
        assert_eq!(path("./~/muster"), Ok(dir.path().join("./~/muster")));
        assert_eq!(path("a~"), Ok(dir.path().join("a~")));
        assert!(path("~bob/muster").unwrap_err().starts_with("~bob/muster: home directories of other users"));
        assert!(in_home(Path::new("~/x"), dir.path(), None).unwrap_err().contains("HOME is not set"));
        // A node of the first release that has its data there finds it again.
        std::fs::create_dir_all(dir.path().join("~/muster")).unwrap();
        assert_eq!(path("~/muster"), Ok(dir.path().join("~/muster")));
    }
}
