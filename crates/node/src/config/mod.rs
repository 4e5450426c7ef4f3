//! What a node is told at its start, with flags or in a TOML file. [`SETTINGS`] is the list of it.

mod edit;
mod file;
mod reach;
mod settings;
mod text;
mod values;

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use base::{ClusterVersion, Millis, VersionRange, limits};
use wire::JoinToken;

use crate::limits::HEARTBEATS_PER_ELECTION_MIN;

pub use file::ConfigError;
pub use settings::{Group, SETTINGS, Setting, setting};
pub use values::{Peer, SettingError, parse_duration, parse_listen, parse_path};

/// Default port of the Kafka listener.
pub const KAFKA_PORT: u16 = 9092;
/// Default port of the API.
pub const API_PORT: u16 = 7400;
/// Default port for peers (UDP and TCP).
pub const PEER_PORT: u16 = 7401;

/// Everything that one node is told at its start.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// Holds all that the node keeps. Two nodes never share one.
    pub data_dir: PathBuf,
    /// A DNS label, and no number. If another member is called so, the cluster calls this one otherwise ([`crate::Node::name`]).
    pub name: String,
    /// How many engines a new data directory gets; one if not given.
    pub engines: Option<engine::Engines>,
    /// TCP, for Kafka clients.
    pub kafka_listen: SocketAddr,
    /// TCP, for the API.
    pub api_listen: SocketAddr,
    /// TCP, for clients of the schema registry. The API serves it in any case, to its own host.
    pub schema_registry_listen: Option<SocketAddr>,
    /// `None`: no port for PostgreSQL's clients.
    pub postgres_listen: Option<SocketAddr>,
    /// Whether that port follows PostgreSQL where released versions differ from it.
    pub postgres_is_strict: bool,
    /// For each query.
    pub query_memory_mib: u32,
    pub query_engine: crate::EmbeddedEngine,
    /// TCP, for the HTTP entrance of apps: see [`Config::entrance`].
    pub http_listen: Option<SocketAddr>,
    pub https_listen: Option<SocketAddr>,
    /// The peers of the HTTP entrance whose forwarding headers are believed.
    pub trusted_proxies: Vec<ipnet::IpNet>,
    pub acme_directory: String,
    /// The authority of the ACME server's own certificate, if the system does not trust it.
    pub acme_ca: Option<PathBuf>,
    /// The contact of the ACME account.
    pub acme_email: Option<String>,
    /// The id and the key that bind the ACME account to one that the user has with the authority.
    pub acme_eab_key_id: Option<String>,
    pub acme_eab_key_file: Option<PathBuf>,
    /// UDP and TCP, for peers.
    pub peer_listen: SocketAddr,
    /// Where other nodes are told to connect; by default `peer_listen`.
    pub peer_advertise: Option<Peer>,
    /// The interface whose address replaces that of `peer_listen` while the host lacks that: see [`crate::follow_interface`].
    pub follow_interface: Option<String>,
    /// For the connections to other people's servers, in place of the environment's.
    pub proxy: Option<url::Url>,
    pub no_proxy: Vec<String>,
    /// Whether bulk data goes to and from peers over TCP, where it can.
    pub peer_tcp: bool,
    /// Whether small writes to the log may use io_uring.
    pub io_uring: bool,
    /// `host:port` that Kafka clients are told to connect to; by default `kafka_listen`, which then is one address.
    pub kafka_advertise: Option<String>,
    /// Serve Kafka clients beyond loopback although the host limits address space ([`kafka::check_overcommit`]).
    pub kafka_allow_limited_address_space: bool,
    /// Create a topic when a Kafka client first asks this node for it.
    pub kafka_auto_create_topics: bool,
    /// Send consumers to a replica in their rack.
    pub kafka_follower_fetching: bool,
    /// Partitions of a topic that a Kafka client creates through this node without naming a number.
    pub kafka_default_partitions: u32,
    /// How long the SASL login of a Kafka connection lasts.
    pub kafka_reauthenticate_after: Option<Millis>,
    /// `host:port` under which the API is shown, and may be called on its own host (others are refused); by default
    /// `api_listen`, which then is one address.
    pub api_advertise: Option<String>,
    /// The name by which `api_listen` was given, if it was one: clients may call the API by it.
    pub api_host: Option<String>,
    /// A file at which the API listens too.
    pub api_socket: Option<PathBuf>,
    /// The names by which the listeners for Kafka and the schema registry were given.
    pub listen_names: Vec<String>,
    /// The operator's own certificate, followed by its issuers.
    pub tls_certificate: Option<PathBuf>,
    /// Its key, if that is in another file.
    pub tls_key: Option<PathBuf>,
    /// The operator's authorities for client certificates.
    pub tls_client_ca: Option<PathBuf>,
    /// Further names and addresses for the certificate that the cluster issues.
    pub tls_names: Vec<String>,
    /// Of that certificate.
    pub tls_certificate_lifetime: Millis,
    /// Failure domains and whatever else placement should know, such as `zone=a`.
    pub labels: BTreeMap<String, String>,
    /// With which to enter a cluster. Ignored by a node that is a member already.
    pub join: Option<JoinToken>,
    /// Where other members may be, besides where the cluster's table has them: for nodes that all moved at once, none of
    /// which finds another by the table.
    pub peers: Vec<Peer>,
    /// URL of an iroh relay, by which this node can be reached too, and which lets it reach others by theirs.
    pub relay: Option<String>,
    /// Kernel of the built-in image, instead of one that is fetched on demand.
    pub kernel: Option<PathBuf>,
    /// Needed besides the data directory to decrypt secrets.
    pub secrets_key_file: Option<PathBuf>,
    /// While this node leads the cluster: how long another one is silent until its replicas are made anew elsewhere;
    /// [`base::limits::NODE_LOST_AFTER`] if not given.
    pub node_lost_after: Option<Millis>,
    /// Between two samples in `muster.history`; `None` writes none.
    pub history_interval: Option<Millis>,
    /// The node acts as one that can no cluster version above this, so that a new one is not activated yet; the binary's
    /// own if not given.
    pub cluster_version_max: Option<ClusterVersion>,
    /// Between heartbeats of a leader; the same on all members.
    pub heartbeat_interval: Millis,
    /// Least election timeout; the same on all members.
    pub election_timeout: Millis,
    /// Whether it comes from a file: errors then name its keys, and otherwise flags.
    pub in_file: bool,
    /// The directory with the [host's record](crate::standing), which lies beside the configuration file. Only the packages make one.
    pub state_dir: Option<PathBuf>,
    /// What the API serves to browsers. The program sets it, not the user.
    pub console: frontends::rest::ConsoleFiles,
}

impl Config {
    /// The settings of the connections to other nodes.
    pub(crate) fn transport(&self, identity: &transport::Identity) -> transport::TransportConfig {
        transport::TransportConfig {
            identity: identity.clone(),
            listen: self.peer_listen,
            tcp: self.peer_tcp,
            relay: self.relay.clone(),
            hints: self
                .peers
                .iter()
                .flat_map(|peer| peer.addresses.clone())
                .filter(|at| *at != self.peer_listen)
                .collect(),
        }
    }

    /// A node that listens on loopback, on the default ports, under this host's name.
    #[must_use]
    pub fn embedded(data_dir: impl Into<PathBuf>) -> Config {
        let loopback = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        Config {
            data_dir: data_dir.into(),
            name: host_label(rustix::system::uname().nodename().to_str().unwrap_or("")),
            engines: None,
            kafka_listen: loopback(KAFKA_PORT),
            api_listen: loopback(API_PORT),
            schema_registry_listen: None,
            postgres_listen: None,
            postgres_is_strict: false,
            query_memory_mib: (query_protocol::limits::QUERY_MEMORY_BYTES_DEFAULT >> 20) as u32,
            query_engine: Default::default(),
            http_listen: None,
            https_listen: None,
            trusted_proxies: Vec::new(),
            acme_directory: instant_acme::LetsEncrypt::Production.url().to_owned(),
            acme_ca: None,
            acme_email: None,
            acme_eab_key_id: None,
            acme_eab_key_file: None,
            peer_listen: loopback(PEER_PORT),
            peer_advertise: None,
            follow_interface: None,
            proxy: None,
            no_proxy: Vec::new(),
            peer_tcp: true,
            io_uring: true,
            kafka_advertise: None,
            kafka_allow_limited_address_space: false,
            kafka_auto_create_topics: true,
            kafka_follower_fetching: false,
            kafka_default_partitions: 1,
            kafka_reauthenticate_after: None,
            api_advertise: None,
            api_host: None,
            api_socket: None,
            listen_names: Vec::new(),
            tls_certificate: None,
            tls_key: None,
            tls_client_ca: None,
            tls_names: Vec::new(),
            tls_certificate_lifetime: tls::limits::NODE_CERTIFICATE_LIFETIME,
            labels: BTreeMap::new(),
            join: None,
            peers: Vec::new(),
            relay: None,
            kernel: None,
            secrets_key_file: None,
            node_lost_after: None,
            history_interval: Some(Millis(60_000)),
            cluster_version_max: None,
            heartbeat_interval: limits::HEARTBEAT_INTERVAL,
            election_timeout: limits::ELECTION_TIMEOUT_MIN,
            in_file: false,
            state_dir: None,
            console: Default::default(),
        }
    }

    /// Whether settings that are right one by one fit together.
    ///
    /// # Errors
    /// With a sentence that says which to change, and how.
    pub fn check(&self) -> Result<(), SettingError> {
        self.check_reach().and_then(|()| self.check_pace())
    }

    /// What the user calls a setting: its flag or its key.
    pub(crate) fn named(&self, key: &str) -> String {
        settings::named(key, self.in_file)
    }

    /// The advice to give a setting a value, in the form that works for this node.
    pub(crate) fn advice(&self, key: &str, value: &str) -> String {
        match self.state_dir {
            Some(_) => {
                format!("run `sudo muster service configure {} {value}` on its host", settings::named(key, false))
            }
            None => format!("set {} to {value}, and restart it", self.named(key)),
        }
    }

    /// Whether enough heartbeats fit into an election timeout.
    fn check_pace(&self) -> Result<(), SettingError> {
        let interval_ms = self.heartbeat_interval.0;
        let timeout_ms = self.election_timeout.0;
        let least_ms = interval_ms * HEARTBEATS_PER_ELECTION_MIN;
        if timeout_ms >= least_ms {
            return Ok(());
        }
        let told = self.named("election_timeout_ms");
        Err(SettingError::ElectionTimeoutTooShort { told, timeout_ms, interval_ms, least_ms })
    }

    /// The cluster versions that the node supports, as far as it is told to.
    #[must_use]
    pub fn versions(&self) -> VersionRange {
        let binary = VersionRange::BINARY;
        self.cluster_version_max.and_then(|max| binary.up_to(max)).unwrap_or(binary)
    }

    /// Every setting that has a value, by its key, as a configuration file would have it. A join token is not shown.
    #[must_use]
    pub fn shown(&self) -> Vec<(&'static str, toml::Value)> {
        SETTINGS.iter().filter_map(|setting| Some((setting.key, (setting.get)(self)?))).collect()
    }

    /// Whether the data directory holds a member of a cluster already.
    #[must_use]
    pub fn is_member(data_dir: &Path) -> bool {
        data_dir.join("cluster").exists()
    }
}

/// The first label of a host name as a node name; `node` if nothing usable is left, and before a number.
fn host_label(host: &str) -> String {
    let first = host.split('.').next().unwrap_or_default().to_ascii_lowercase();
    let clean: String = first.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).collect();
    let clean = clean.trim_matches('-');
    let number = clean.bytes().all(|byte| byte.is_ascii_digit());
    let name: String = if number { ["node", clean].concat() } else { clean.to_owned() };
    name.chars().take(63).collect::<String>().trim_end_matches('-').to_owned()
}

#[cfg(test)]
mod tests;
