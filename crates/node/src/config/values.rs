//! What the settings may be. `told` is the flag or the key that a value was given with: errors begin with it.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::path::{Path, PathBuf};

use base::{ClusterVersion, Millis, VersionRange, limits};
use itertools::Itertools;
use tls::limits::{CERTIFICATE_LIFETIME_MAX, CERTIFICATE_LIFETIME_MIN};

use super::settings::example;
use crate::limits::{ELECTION_TIMEOUT_TOLD_MAX, HEARTBEAT_INTERVAL_MAX};

/// The address that messages give as an example.
pub(super) const EXAMPLE_HOST: &str = "192.168.1.10";

/// Why the value of a setting is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
    #[error("{told} must be {expected}; it is {text:?}")]
    Malformed { told: String, expected: String, text: String },
    #[error("{told} must be an address that clients can connect to: {host} stands for every address of a host")]
    UnspecifiedAddress { told: String, host: String },
    #[error(
        "{told} {listen} listens on every address of this host, but {clients} must be told one: set {advertise} to \
         HOST:PORT, such as {EXAMPLE_HOST}:{}", listen.port()
    )]
    NotAdvertised { told: String, listen: SocketAddr, clients: &'static str, advertise: String },
    #[error("{told} {timeout_ms} is too short for a heartbeat every {interval_ms} ms: it must be at least {least_ms}")]
    ElectionTimeoutTooShort { told: String, timeout_ms: u64, interval_ms: u64, least_ms: u64 },
    #[error("{subject}: {reason}")]
    Unusable { subject: String, reason: String },
    #[error("{}", .0.message())]
    Syntax(Box<toml::de::Error>),
}

pub(super) fn unusable(subject: impl ToString, reason: impl ToString) -> SettingError {
    SettingError::Unusable { subject: subject.to_string(), reason: reason.to_string() }
}

/// Where other members may be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// As it was given.
    pub told: String,
    /// Of a name all that it stands for; none if it did not resolve.
    pub addresses: Vec<SocketAddr>,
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
}

/// A value as the user wrote it. Each method reads it as one type.
#[derive(Clone, Copy)]
pub(super) struct Input<'a> {
    pub told: &'a str,
    pub text: &'a str,
}

impl<'a> Input<'a> {
    fn must_be(self, expected: impl Into<String>) -> SettingError {
        SettingError::Malformed { told: self.told.to_owned(), expected: expected.into(), text: self.text.to_owned() }
    }

    pub fn boolean(self) -> Result<bool, SettingError> {
        self.text.parse().map_err(|_| self.must_be("true or false"))
    }

    /// How many partitions a topic has.
    pub fn partitions(self) -> Result<u32, SettingError> {
        let count = self.text.parse().ok().filter(|count| (1..=limits::TOPIC_PARTITIONS_MAX).contains(count));
        count.ok_or_else(|| self.must_be(format!("a number from 1 to {}", limits::TOPIC_PARTITIONS_MAX)))
    }

    pub fn query_memory(self) -> Result<u32, SettingError> {
        self.text
            .parse()
            .ok()
            .filter(|mib| *mib >= 256)
            .ok_or_else(|| self.must_be("a number of MiB, at least 256".to_owned()))
    }

    /// How many engines a node has.
    pub fn engines(self) -> Result<engine::Engines, SettingError> {
        let engines = self.text.parse().ok().and_then(engine::Engines::new);
        engines.ok_or_else(|| self.must_be(format!("a number from 1 to {}", engine::Engines::MAX)))
    }

    /// A cluster version that this binary can be held at.
    pub fn cluster_version(self) -> Result<ClusterVersion, SettingError> {
        let version = self.text.parse().ok().filter(|version| VersionRange::BINARY.contains(*version));
        let reason = format!("this muster supports cluster versions {}", VersionRange::BINARY);
        version.ok_or_else(|| unusable(format!("{} {:?}", self.told, self.text), reason))
    }

    pub fn duration(self) -> Result<Millis, SettingError> {
        let ms = rpc::parse_time(self.text).filter(|ms| *ms > 0);
        ms.map(Millis).ok_or_else(|| self.must_be("a duration with its unit, such as 30s, 10m or 2h"))
    }

    /// A chart needs a sample in each minute.
    pub fn sampling_interval(self) -> Result<Option<Millis>, SettingError> {
        match rpc::parse_time(self.text) {
            Some(ms @ 1_000..=60_000) => Ok(Some(Millis(ms))),
            _ if self.text == "off" => Ok(None),
            _ => Err(self.must_be("a duration from 1s to 1m, or off")),
        }
    }

    /// A number of milliseconds, or a duration with its unit.
    pub fn ticks(self, bounds: Ticks) -> Result<Millis, SettingError> {
        let fits = |ms: &u64| ms.is_multiple_of(limits::TICK.0) && (bounds.least.0..=bounds.most.0).contains(ms);
        let ms = self.text.parse::<u64>().ok().or_else(|| rpc::parse_time(self.text)).filter(fits);
        ms.map(Millis).ok_or_else(|| self.must_be(format!("a number of milliseconds, {}", bounds.range())))
    }

    /// The lifetime of a certificate.
    pub fn lifetime(self) -> Result<Millis, SettingError> {
        let possible = |lifetime: &Millis| (CERTIFICATE_LIFETIME_MIN..=CERTIFICATE_LIFETIME_MAX).contains(lifetime);
        Some(self.duration()?).filter(possible).ok_or_else(|| self.must_be(lifetimes()))
    }

    /// A node's name: a DNS label (RFC 1123), but no number, which would pass for a node's id.
    pub fn node_name(self) -> Result<String, SettingError> {
        let name = self.text;
        let inside = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        let fits = (1..=63).contains(&name.len()) && name.chars().all(inside);
        let reason = if !fits || name.starts_with('-') || name.ends_with('-') {
            let rule = "use 1 to 63 lower-case letters, digits and \"-\" (not first or last)";
            format!("{name:?} is not a valid node name: {rule}, such as \"node1\"")
        } else if name.bytes().all(|byte| byte.is_ascii_digit()) {
            format!("{name:?} is a number and would be taken for a node's id: choose a name such as \"node{name}\"")
        } else {
            return Ok(name.to_owned());
        };
        Err(unusable(self.told, reason))
    }

    /// The key and the value of a label.
    pub fn label(self) -> Result<(String, String), SettingError> {
        match self.text.split_once('=') {
            Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
            _ => Err(self.must_be("KEY=VALUE, such as zone=a")),
        }
    }

    pub fn join_token(self) -> Result<wire::JoinToken, SettingError> {
        self.text.parse().map_err(|error| unusable(self.told, error))
    }

    /// The URL of a relay.
    pub fn relay(self) -> Result<String, SettingError> {
        transport::check_relay(self.text).map(|()| self.text.to_owned()).map_err(|error| unusable(self.told, error))
    }

    /// Networks such as `10.0.0.0/8`, or single addresses, which commas may separate.
    pub fn networks(self) -> Result<Vec<ipnet::IpNet>, SettingError> {
        let network = |text: &str| text.parse().ok().or_else(|| Some(text.parse::<IpAddr>().ok()?.into()));
        let networks = self.text.split(',').map(str::trim).map(network).collect::<Option<_>>();
        networks.ok_or_else(|| self.must_be("an address, or a network such as 10.0.0.0/8"))
    }

    /// A dialect of PostgreSQL's port.
    pub fn is_strict(self) -> Result<bool, SettingError> {
        ["muster", "strict"]
            .contains(&self.text)
            .then_some(self.text == "strict")
            .ok_or_else(|| self.must_be("`muster` or `strict`"))
    }

    /// A name or address for a certificate.
    pub fn host(self) -> Result<String, SettingError> {
        let host = self.text.trim().trim_matches(['[', ']']);
        let refused = || self.must_be("a host name or an address, without a port or wildcard");
        tls::is_valid_name(host).then(|| host.to_owned()).ok_or_else(refused)
    }

    /// The `HOST:PORT` that others are told to connect to.
    pub fn advertised(self) -> Result<String, SettingError> {
        let (host, port) = self.text.rsplit_once(':').unwrap_or_default();
        if host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|address| address.is_unspecified()) {
            return Err(SettingError::UnspecifiedAddress { told: self.told.to_owned(), host: host.to_owned() });
        }
        if host.is_empty() || host.contains('/') || !port.parse::<u16>().is_ok_and(|port| port > 0) {
            return Err(self.must_be(format!("HOST:PORT, such as {}", example(self.told))));
        }
        Ok(self.text.to_owned())
    }

    /// The same for other nodes, which take only addresses. A name is therefore resolved at each start.
    pub fn advertised_peer(self) -> Result<Peer, SettingError> {
        self.advertised()?;
        let addresses = match self.text.parse() {
            Ok(address) => vec![address],
            Err(_) => {
                let (host, port) = self.name_and_port()?;
                resolve(host, port).map_err(|why| unusable(self.told, format!("cannot resolve {host} ({why})")))?
            }
        };
        // Many hosts list their own name under 127.0.1.1.
        if self.host_name().is_some_and(|name| name != "localhost") && addresses.iter().any(|at| at.ip().is_loopback())
        {
            return Err(unusable(self.told, "that name is loopback here (see /etc/hosts): write the address"));
        }
        Ok(Peer { told: self.text.to_owned(), addresses })
    }

    pub fn interface(self) -> Result<String, SettingError> {
        let is_name =
            (1..16).contains(&self.text.len()) && self.text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'/');
        is_name.then(|| self.text.to_owned()).ok_or_else(|| self.must_be("the name of an interface, such as eth0"))
    }

    /// The error does not quote the value, which may contain a password.
    pub fn proxy(self) -> Result<url::Url, SettingError> {
        let url = tls::outgoing::proxy::parse(self.text).filter(|url| url.scheme() == "http");
        url.ok_or_else(|| {
            unusable(self.told, "write http://HOST:PORT, or http://USER:PASSWORD@HOST:PORT with %23 for # and so on")
        })
    }

    /// The host of `HOST:PORT`, unless it is an address.
    pub fn host_name(self) -> Option<String> {
        let (host, _) = self.text.trim().rsplit_once(':')?;
        self.text.trim().parse::<SocketAddr>().is_err().then(|| host.to_owned())
    }

    /// Host and port of an address that is given by name.
    fn name_and_port(self) -> Result<(&'a str, u16), SettingError> {
        let parts = self.text.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse::<u16>().ok()?)));
        let allowed = |c: char| c.is_alphanumeric() || matches!(c, '.' | '-' | '_');
        // Resolvers take "10.1" and even "9092" for IPv4 addresses.
        let named = parts.filter(|(host, _)| host.chars().all(allowed) && host.chars().any(char::is_alphabetic));
        named.ok_or_else(|| self.must_be(format!("an address or a name, and a port, such as {}", example(self.told))))
    }

    /// Where another member may be. A name that does not resolve does not keep a member from starting: it knows other addresses.
    pub fn peer(self) -> Result<Peer, SettingError> {
        if let Ok(address) = self.text.parse() {
            return Ok(Peer { told: self.text.to_owned(), addresses: vec![address] });
        }
        let (host, port) = self.name_and_port()?;
        let addresses = resolve(host, port).unwrap_or_else(|why| {
            tracing::warn!("{}: cannot resolve {host} ({why}): no other node is looked for there", self.told);
            Vec::new()
        });
        Ok(Peer { told: self.text.to_owned(), addresses })
    }
}

/// A duration such as `30s`, `10m` or `1h30m`; more than nothing.
///
/// # Errors
/// With a sentence that begins with `told`, the flag or key that it was given with.
pub fn parse_duration(told: &str, text: &str) -> Result<Millis, SettingError> {
    Input { told, text }.duration()
}

pub(super) fn lifetimes() -> String {
    format!("{}s to {}d", CERTIFICATE_LIFETIME_MIN.0 / 1_000, CERTIFICATE_LIFETIME_MAX.0 / 86_400_000)
}

fn resolve(host: &str, port: u16) -> std::io::Result<Vec<SocketAddr>> {
    let found = (host, port).to_socket_addrs().map_err(|error| {
        let text = error.to_string();
        std::io::Error::other(text.strip_prefix("failed to lookup address information: ").unwrap_or(&text))
    })?;
    Ok(found.collect())
}

/// Where to listen: `ADDRESS:PORT`, or `NAME:PORT` with a name that stands for an address of this host.
///
/// # Errors
/// With a sentence that begins with `told`, the flag or key that it was given with.
pub fn parse_listen(told: &str, text: &str) -> Result<SocketAddr, SettingError> {
    let text = text.trim();
    if let Ok(address) = text.parse() {
        return Ok(address);
    }
    let (host, port) = Input { told, text }.name_and_port()?;
    let found = resolve(host, port).map_err(|why| {
        unusable(
            told,
            format!("cannot resolve {host} ({why}): check the name, add it to /etc/hosts, or write an address"),
        )
    })?;
    // Only an address of this host can be bound.
    let address = choose(told, host, &found, |ip| UdpSocket::bind((ip, 0)).is_ok())?;
    if address.ip().is_loopback() && host != "localhost" {
        tracing::warn!("{told}: {host} is {} here (see /etc/hosts), which other hosts cannot reach", address.ip());
    }
    Ok(address)
}

/// Of the addresses that a name stands for, one of this host. One that others reach is better than loopback; IPv4, as the
/// defaults are, is better than IPv6.
fn choose(
    told: &str,
    host: &str,
    found: &[SocketAddr],
    here: impl Fn(IpAddr) -> bool,
) -> Result<SocketAddr, SettingError> {
    let ours = found.iter().filter(|address| here(address.ip()));
    ours.min_by_key(|address| (address.ip().is_loopback(), address.is_ipv6())).copied().ok_or_else(|| {
        let all = found.iter().map(SocketAddr::ip).dedup().join(" and ");
        unusable(told, format!("{host} is {all}, which is not an address of this host: `ip address` lists them"))
    })
}

/// A path in which `~` at the beginning stands for the home directory, as in a shell. Relative ones are taken from `dir`.
///
/// # Errors
/// With a sentence that says what is wrong.
pub fn parse_path(path: &Path, dir: &Path) -> Result<PathBuf, SettingError> {
    in_home(path, dir, std::env::var_os("HOME").filter(|home| !home.is_empty()).map(PathBuf::from))
}

fn in_home(path: &Path, dir: &Path, home: Option<PathBuf>) -> Result<PathBuf, SettingError> {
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
        ("~", None) => Err(unusable(path.display(), "HOME is not set: write the whole path")),
        _ => Err(unusable(path.display(), "home directories of other users are not looked up: write the whole path")),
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
            chosen(&["10.0.0.9"]).unwrap_err().to_string(),
            "--kafka-listen: n1 is 10.0.0.9, which is not an address of this host: `ip address` lists them"
        );
        assert_eq!(parse_listen("--kafka-listen", "localhost:9092"), Ok("127.0.0.1:9092".parse().unwrap()));
        let unknown = parse_listen("--kafka-listen", "nowhere.invalid:9092").unwrap_err().to_string();
        assert!(unknown.starts_with("--kafka-listen: cannot resolve nowhere.invalid ("), "{unknown}");
        for wrong in
            ["9092", ":9092", "localhost", "10.1:9092", "7:9092", "::1:9092", "http://localhost:9092", "a:99999", "*:1"]
        {
            let refused = parse_listen("--kafka-listen", wrong).unwrap_err().to_string();
            assert!(refused.contains("an address or a name, and a port, such as 10.0.0.1:9092"), "{wrong}: {refused}");
        }
    }

    #[test]
    fn a_peer_that_does_not_resolve_is_remembered() {
        let peer = Input { told: "--peer", text: "nowhere.invalid:7401" }.peer().unwrap();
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
        assert!(
            path("~bob/muster").unwrap_err().to_string().starts_with("~bob/muster: home directories of other users")
        );
        assert!(in_home(Path::new("~/x"), dir.path(), None).unwrap_err().to_string().contains("HOME is not set"));
        // A node of the first release that has its data there finds it again.
        std::fs::create_dir_all(dir.path().join("~/muster")).unwrap();
        assert_eq!(path("~/muster"), Ok(dir.path().join("~/muster")));
    }
}
