//! Everything that a node can be told, as one table. Flags, configuration files, `--help` and the reference page all come from
//! it: a new setting is one entry here and one field of [`Config`].

use std::path::{Path, PathBuf};

use toml::Value;

use super::Config;
use super::values::{self, Input, SettingError, parse_listen};

/// Something that a node can be told, with a flag or with a key of its configuration file.
pub struct Setting {
    /// Its key in a configuration file.
    pub key: &'static str,
    /// Its flag, without the dashes; `None` for what a command takes in another way.
    pub flag: Option<&'static str>,
    /// What the flag takes, as `--help` calls it.
    pub value_name: &'static str,
    /// What it is about: settings of one group stand together.
    pub group: Group,
    /// One sentence without a full stop.
    pub help: &'static str,
    /// Which values are possible.
    pub range: fn() -> String,
    /// A value as it stands in a configuration file.
    pub example: &'static str,
    /// The default in words, where it is no fixed value.
    default: &'static str,
    pub(super) kind: Kind,
    /// What a configuration has; `None` if nothing.
    pub(super) get: fn(&Config) -> Option<Value>,
}

/// Settings that belong together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Group {
    Node,
    Addresses,
    Tls,
    Cluster,
}

impl Group {
    /// The groups in order.
    pub const ALL: [Group; 4] = [Group::Node, Group::Addresses, Group::Tls, Group::Cluster];

    /// The heading on a page.
    #[must_use]
    pub fn heading(self) -> &'static str {
        match self {
            Group::Node => "Node",
            other => other.title(),
        }
    }

    /// The heading in `--help`.
    #[must_use]
    pub fn title(self) -> &'static str {
        match self {
            Group::Node => "Options",
            Group::Addresses => "Addresses",
            Group::Tls => "TLS",
            Group::Cluster => "Cluster",
        }
    }
}

/// Parses a value, and stores it in the configuration.
type Set = fn(&mut Config, Input<'_>) -> Result<(), SettingError>;

/// How a value is written.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    Path(fn(&mut Config, PathBuf)),
    Text(Set),
    /// May stand without quotes in a file; also `true` and `false`.
    Number(Set),
    /// A list in a file; a flag that may be repeated. Set once for each item.
    List(Set),
    /// A table in a file; a flag that takes `KEY=VALUE` and may be repeated.
    Labels(Set),
}

impl Setting {
    /// The default, for people.
    #[must_use]
    pub fn default(&self) -> String {
        if !self.default.is_empty() {
            return self.default.to_owned();
        }
        match (self.get)(&Config::embedded("muster-data")) {
            Some(Value::String(text)) => text,
            Some(value) => value.to_string(),
            None => "none".to_owned(),
        }
    }

    /// Whether it is a path.
    #[must_use]
    pub fn is_path(&self) -> bool {
        matches!(self.kind, Kind::Path(_))
    }

    /// Whether its flag may be repeated.
    #[must_use]
    pub fn is_list(&self) -> bool {
        matches!(self.kind, Kind::List(_) | Kind::Labels(_))
    }

    /// Takes a value of its flag.
    ///
    /// # Errors
    /// With a sentence that names the flag and says what is wrong.
    pub fn set(&self, config: &mut Config, text: &str) -> Result<(), SettingError> {
        let input = Input { told: &named(self.key, false), text };
        match self.kind {
            Kind::Path(set) => set(config, values::parse_path(Path::new(text), Path::new(""))?),
            Kind::Text(set) | Kind::Number(set) | Kind::List(set) | Kind::Labels(set) => set(config, input)?,
        }
        Ok(())
    }

    /// Takes a path that its flag named.
    pub fn set_path(&self, config: &mut Config, path: PathBuf) {
        if let Kind::Path(set) = self.kind {
            set(config, path);
        }
    }
}

/// The setting with this key.
#[must_use]
pub fn setting(key: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|setting| setting.key == key)
}

/// How a user calls a setting: by its key in a configuration file, or by its flag.
pub(super) fn named(key: &str, in_file: bool) -> String {
    match setting(key).and_then(|setting| setting.flag).filter(|_| !in_file) {
        Some(flag) => format!("--{flag}"),
        None => key.to_owned(),
    }
}

/// An example of what a flag takes, or of what stands behind a key.
pub(super) fn example(told: &str) -> &'static str {
    let flag = told.strip_prefix("--");
    let is_it = |setting: &&Setting| setting.key == told || (flag.is_some() && setting.flag == flag);
    let example = SETTINGS.iter().find(is_it).map_or("", |setting| setting.example);
    if flag.is_some() { example.trim_matches(['"', '[', ']']) } else { example }
}

/// Stores a value in its field, which may be an `Option` of it.
fn keep<T>(field: &mut impl From<T>, value: Result<T, SettingError>) -> Result<(), SettingError> {
    *field = value?.into();
    Ok(())
}

fn text(value: impl ToString) -> Option<Value> {
    Some(Value::String(value.to_string()))
}

fn path(path: &Path) -> Option<Value> {
    text(path.display())
}

/// A whole number of its unit, as it may be written again.
fn duration(ms: u64) -> Option<Value> {
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1_000, "s"), (1, "ms")];
    let (one, unit) = units.into_iter().find(|(one, _)| ms.is_multiple_of(*one))?;
    text(format!("{}{unit}", ms / one))
}

/// Every setting, in the order in which they are shown.
pub static SETTINGS: &[Setting] = &[
    Setting {
        key: "data_dir",
        flag: Some("data-dir"),
        value_name: "DIR",
        group: Group::Node,
        help: "Where the node keeps all its data",
        range: || "a directory; it is created if it does not exist".to_owned(),
        example: "\"/var/lib/muster\"",
        default: "./muster-data",
        kind: Kind::Path(|config, path| config.data_dir = path),
        get: |config| path(&config.data_dir),
    },
    Setting {
        key: "name",
        flag: Some("name"),
        value_name: "NAME",
        group: Group::Node,
        help: "The node's name",
        range: || "1 to 63 lower-case letters, digits and `-`, not only digits".to_owned(),
        example: "\"node1\"",
        default: "this host's name",
        kind: Kind::Text(|config, input| keep(&mut config.name, input.node_name())),
        get: |config| text(&config.name),
    },
    Setting {
        key: "labels",
        flag: Some("label"),
        value_name: "KEY=VALUE",
        group: Group::Node,
        help: "A label, such as zone=a: replicas are spread over zones. May be repeated",
        range: || "any names and texts; in a file no name of a setting".to_owned(),
        example: "{ zone = \"a\" }",
        default: "",
        kind: Kind::Labels(|config, input| input.label().map(|label| config.labels.extend([label]))),
        get: |config| (!config.labels.is_empty()).then(|| config.labels.clone().into()),
    },
    Setting {
        key: "secrets_key_file",
        flag: Some("secrets-key-file"),
        value_name: "FILE",
        group: Group::Node,
        help: "Key without which the data directory reveals no secrets; the same on all nodes",
        range: || "a file".to_owned(),
        example: "\"/etc/muster/secrets.key\"",
        default: "",
        kind: Kind::Path(|config, path| config.secrets_key_file = Some(path)),
        get: |config| config.secrets_key_file.as_deref().and_then(path),
    },
    Setting {
        key: "engines",
        flag: Some("engines"),
        value_name: "N",
        group: Group::Node,
        help: "Threads that share the partitions, each with its own log; fixed at a node's first start",
        range: || format!("1 to {}; about one for every 4 cores", engine::Engines::MAX),
        example: "2",
        default: "",
        kind: Kind::Number(|config, input| keep(&mut config.engines, input.engines())),
        get: |config| i64::try_from(config.engines.map_or(1, engine::Engines::count)).ok().map(Value::Integer),
    },
    Setting {
        key: "io_uring",
        flag: Some("io-uring"),
        value_name: "BOOL",
        group: Group::Node,
        help: "Use io_uring for small writes to the log where the system allows it, which takes less CPU time",
        range: || "`true` or `false`".to_owned(),
        example: "false",
        default: "",
        kind: Kind::Number(|config, input| keep(&mut config.io_uring, input.boolean())),
        get: |config| Some(Value::Boolean(config.io_uring)),
    },
    Setting {
        key: "kernel",
        flag: Some("kernel"),
        value_name: "FILE",
        group: Group::Node,
        help: "Linux kernel for the built-in VM image, instead of downloading one",
        range: || "a file".to_owned(),
        example: "\"/boot/vmlinuz\"",
        default: "",
        kind: Kind::Path(|config, path| config.kernel = Some(path)),
        get: |config| config.kernel.as_deref().and_then(path),
    },
    Setting {
        key: "kafka_auto_create_topics",
        flag: Some("kafka-auto-create-topics"),
        value_name: "BOOL",
        group: Group::Node,
        help: "Create a topic when a Kafka client first asks for it",
        range: || "`true` or `false`".to_owned(),
        example: "false",
        default: "",
        kind: Kind::Number(|config, input| keep(&mut config.kafka_auto_create_topics, input.boolean())),
        get: |config| Some(Value::Boolean(config.kafka_auto_create_topics)),
    },
    Setting {
        key: "kafka_follower_fetching",
        flag: Some("kafka-follower-fetching"),
        value_name: "BOOL",
        group: Group::Node,
        help: "Send Kafka consumers to a replica in their rack",
        range: || "`true` or `false`".to_owned(),
        example: "true",
        default: "",
        kind: Kind::Number(|config, input| keep(&mut config.kafka_follower_fetching, input.boolean())),
        get: |config| Some(Value::Boolean(config.kafka_follower_fetching)),
    },
    Setting {
        key: "kafka_default_partitions",
        flag: Some("kafka-default-partitions"),
        value_name: "N",
        group: Group::Node,
        help: "Partitions of a new topic if its Kafka client names no number",
        range: || format!("1 to {}", base::limits::TOPIC_PARTITIONS_MAX),
        example: "6",
        default: "",
        kind: Kind::Number(|config, input| keep(&mut config.kafka_default_partitions, input.partitions())),
        get: |config| Some(Value::Integer(config.kafka_default_partitions.into())),
    },
    Setting {
        key: "query_memory_mib",
        flag: Some("query-memory-mib"),
        value_name: "MIB",
        group: Group::Node,
        help: "The memory that one SQL query may use",
        range: || "at least 256".to_owned(),
        example: "4096",
        default: "",
        kind: Kind::Number(|config, input| keep(&mut config.query_memory_mib, input.query_memory())),
        get: |config| Some(Value::Integer(config.query_memory_mib.into())),
    },
    Setting {
        key: "kafka_reauthenticate_after",
        flag: Some("kafka-reauthenticate-after"),
        value_name: "TIME",
        group: Group::Node,
        help: "How long a SASL login lasts before its Kafka client has to authenticate again",
        range: || "a duration such as `10m` or `2h`".to_owned(),
        example: "\"1h\"",
        default: "only tokens expire",
        kind: Kind::Number(|config, input| keep(&mut config.kafka_reauthenticate_after, input.duration())),
        get: |config| duration(config.kafka_reauthenticate_after?.0),
    },
    Setting {
        key: "kafka_listen",
        flag: Some("kafka-listen"),
        value_name: "HOST:PORT",
        group: Group::Addresses,
        help: "Where Kafka clients connect (TCP)",
        range: || "an address or name of this host, and a port; port 0 is any free one".to_owned(),
        example: "\"10.0.0.1:9092\"",
        default: "",
        kind: Kind::Text(|config, input| {
            config.listen_names.extend(input.host_name());
            keep(&mut config.kafka_listen, parse_listen(input.told, input.text))
        }),
        get: |config| text(config.kafka_listen),
    },
    Setting {
        key: "kafka_advertise",
        flag: Some("kafka-advertise"),
        value_name: "HOST:PORT",
        group: Group::Addresses,
        help: "The address that Kafka clients are told to connect to",
        range: || "a name or address that clients can reach, and a port".to_owned(),
        example: "\"kafka.example.org:9092\"",
        default: "the address it listens on, or the host that other nodes are told",
        kind: Kind::Text(|config, input| keep(&mut config.kafka_advertise, input.advertised())),
        get: |config| config.kafka_advertise.as_ref().and_then(text),
    },
    Setting {
        key: "kafka_allow_limited_address_space",
        flag: Some("kafka-allow-limited-address-space"),
        value_name: "BOOL",
        group: Group::Addresses,
        help: "Serve Kafka clients on other hosts even if this host limits address space",
        range: || "`true` or `false`".to_owned(),
        example: "true",
        default: "",
        kind: Kind::Number(|config, input| keep(&mut config.kafka_allow_limited_address_space, input.boolean())),
        get: |config| Some(Value::Boolean(config.kafka_allow_limited_address_space)),
    },
    Setting {
        key: "schema_registry_listen",
        flag: Some("schema-registry-listen"),
        value_name: "HOST:PORT",
        group: Group::Addresses,
        help: "Where the schema registry listens for clients on other hosts (TCP)",
        range: || "an address or name of this host, and a port".to_owned(),
        example: "\"10.0.0.1:8081\"",
        default: "",
        kind: Kind::Text(|config, input| {
            config.listen_names.extend(input.host_name());
            keep(&mut config.schema_registry_listen, parse_listen(input.told, input.text))
        }),
        get: |config| config.schema_registry_listen.and_then(text),
    },
    Setting {
        key: "postgres_listen",
        flag: Some("postgres-listen"),
        value_name: "HOST:PORT",
        group: Group::Addresses,
        help: "Where PostgreSQL's clients can send SQL queries (TCP)",
        range: || "an address or name of this host, and a port".to_owned(),
        example: "\"10.0.0.1:5432\"",
        default: "",
        kind: Kind::Text(|config, input| {
            config.listen_names.extend(input.host_name());
            keep(&mut config.postgres_listen, parse_listen(input.told, input.text))
        }),
        get: |config| config.postgres_listen.and_then(text),
    },
    Setting {
        key: "postgres_dialect",
        flag: Some("postgres-dialect"),
        value_name: "DIALECT",
        group: Group::Addresses,
        help: "With `strict`, PostgreSQL's port names columns and types parameters as PostgreSQL does",
        range: || "`muster` or `strict`".to_owned(),
        example: "\"strict\"",
        default: "",
        kind: Kind::Text(|config, input| keep(&mut config.postgres_is_strict, input.is_strict())),
        get: |config| text(if config.postgres_is_strict { "strict" } else { "muster" }),
    },
    Setting {
        key: "http_listen",
        flag: Some("http-listen"),
        value_name: "HOST:PORT",
        group: Group::Addresses,
        help: "Where apps are reached by HTTP, once one needs it (TCP)",
        range: || "an address or name of this host, and a port".to_owned(),
        example: "\"0.0.0.0:80\"",
        default: "[::]:80, which includes IPv4, or 127.0.0.1:7480 while peers connect on loopback",
        kind: Kind::Text(|config, input| keep(&mut config.http_listen, parse_listen(input.told, input.text))),
        get: |config| config.http_listen.and_then(text),
    },
    Setting {
        key: "https_listen",
        flag: Some("https-listen"),
        value_name: "HOST:PORT",
        group: Group::Addresses,
        help: "Where apps are reached by HTTPS, once one needs it (TCP)",
        range: || "an address or name of this host, and a port".to_owned(),
        example: "\"0.0.0.0:443\"",
        default: "[::]:443, which includes IPv4, or 127.0.0.1:7443 while peers connect on loopback",
        kind: Kind::Text(|config, input| keep(&mut config.https_listen, parse_listen(input.told, input.text))),
        get: |config| config.https_listen.and_then(text),
    },
    Setting {
        key: "trusted_proxies",
        flag: Some("trusted-proxies"),
        value_name: "CIDR",
        group: Group::Addresses,
        help: "Load balancers in front of the HTTP entrance, whose X-Forwarded-For and X-Forwarded-Proto are believed. May be repeated",
        range: || "addresses or networks".to_owned(),
        example: "[\"10.0.0.0/8\"]",
        default: "",
        kind: Kind::List(|config, input| input.networks().map(|networks| config.trusted_proxies.extend(networks))),
        get: |config| {
            (!config.trusted_proxies.is_empty())
                .then(|| config.trusted_proxies.iter().map(ToString::to_string).collect::<Vec<_>>().into())
        },
    },
    Setting {
        key: "api_listen",
        flag: Some("api-listen"),
        value_name: "HOST:PORT",
        group: Group::Addresses,
        help: "Where the HTTP API listens (TCP)",
        range: || "an address or name of this host, and a port; port 0 is any free one".to_owned(),
        example: "\"127.0.0.1:7400\"",
        default: "",
        kind: Kind::Text(|config, input| {
            config.api_host = input.host_name();
            keep(&mut config.api_listen, parse_listen(input.told, input.text))
        }),
        get: |config| text(config.api_listen),
    },
    Setting {
        key: "api_advertise",
        flag: Some("api-advertise"),
        value_name: "HOST:PORT",
        group: Group::Addresses,
        help: "The address shown for the API; its name is accepted in requests",
        range: || "a name or address, and a port".to_owned(),
        example: "\"node1.example.org:7400\"",
        default: "the address it listens on, or the host that other nodes are told",
        kind: Kind::Text(|config, input| keep(&mut config.api_advertise, input.advertised())),
        get: |config| config.api_advertise.as_ref().and_then(text),
    },
    Setting {
        key: "peer_listen",
        flag: Some("peer-listen"),
        value_name: "HOST:PORT",
        group: Group::Addresses,
        help: "Where other nodes connect (UDP and TCP)",
        range: || "the address or name at which other nodes reach this host, and a port".to_owned(),
        example: "\"10.0.0.1:7401\"",
        default: "",
        kind: Kind::Text(|config, input| keep(&mut config.peer_listen, parse_listen(input.told, input.text))),
        get: |config| text(config.peer_listen),
    },
    Setting {
        key: "peer_advertise",
        flag: Some("peer-advertise"),
        value_name: "HOST:PORT",
        group: Group::Addresses,
        help: "The address that other nodes are told to connect to, such as a cloud host's public one",
        range: || "an address or name that the other nodes can reach, and a port".to_owned(),
        example: "\"203.0.113.5:7401\"",
        default: "the address it listens on",
        kind: Kind::Text(|config, input| keep(&mut config.peer_advertise, input.advertised_peer())),
        get: |config| text(&config.peer_advertise.as_ref()?.told),
    },
    Setting {
        key: "follow_interface",
        flag: Some("follow-interface"),
        value_name: "NAME",
        group: Group::Addresses,
        help: "While the host lacks the address for other nodes, all listeners on that address use this interface's",
        range: || "the name of a network interface".to_owned(),
        example: "\"eth0\"",
        default: "",
        kind: Kind::Text(|config, input| keep(&mut config.follow_interface, input.interface())),
        get: |config| config.follow_interface.as_ref().and_then(text),
    },
    Setting {
        key: "proxy",
        flag: Some("proxy"),
        value_name: "URL",
        group: Group::Addresses,
        help: "The HTTP proxy through which the node calls registries, S3, the sources of links and other servers",
        range: || "`http://HOST:PORT`, with `USER:PASSWORD@` before the host if it needs a login".to_owned(),
        example: "\"http://proxy.example.org:3128\"",
        default: "that in HTTPS_PROXY or HTTP_PROXY",
        kind: Kind::Text(|config, input| keep(&mut config.proxy, input.proxy())),
        // Its login is a secret.
        get: |config| text(config.proxy.as_ref()?.origin().ascii_serialization()),
    },
    Setting {
        key: "no_proxy",
        flag: Some("no-proxy"),
        value_name: "HOST",
        group: Group::Addresses,
        help: "Call this host, domain or network without the proxy, like loopback and those in NO_PROXY. May be repeated",
        range: || "names, addresses or networks".to_owned(),
        example: "[\"10.0.0.0/8\"]",
        default: "",
        kind: Kind::List(|config, input| {
            config.no_proxy.extend(input.text.split([',', ' ']).filter(|host| !host.is_empty()).map(str::to_owned));
            Ok(())
        }),
        get: |config| (!config.no_proxy.is_empty()).then(|| config.no_proxy.clone().into()),
    },
    Setting {
        key: "peer_tcp",
        flag: Some("peer-tcp"),
        value_name: "BOOL",
        group: Group::Addresses,
        help: "Replicate over TCP where possible, which takes less CPU time than UDP",
        range: || "`true` or `false`".to_owned(),
        example: "false",
        default: "",
        kind: Kind::Number(|config, input| keep(&mut config.peer_tcp, input.boolean())),
        get: |config| Some(Value::Boolean(config.peer_tcp)),
    },
    Setting {
        key: "relay_url",
        flag: Some("relay-url"),
        value_name: "URL",
        group: Group::Addresses,
        help: "An iroh relay, for nodes that cannot connect to each other directly",
        range: || "`http` or `https`, a host, and perhaps a port".to_owned(),
        example: "\"https://relay.example.org\"",
        default: "",
        kind: Kind::Text(|config, input| keep(&mut config.relay, input.relay())),
        get: |config| config.relay.as_ref().and_then(text),
    },
    Setting {
        key: "api_socket",
        flag: Some("api-socket"),
        value_name: "FILE",
        group: Group::Addresses,
        help: "A socket file at which the API listens too, for containers",
        range: || "a path of at most 107 bytes".to_owned(),
        example: "\"/run/muster/api.sock\"",
        default: "",
        kind: Kind::Path(|config, path| config.api_socket = Some(path)),
        get: |config| config.api_socket.as_deref().and_then(path),
    },
    Setting {
        key: "tls_certificate",
        flag: Some("tls-certificate"),
        value_name: "FILE",
        group: Group::Tls,
        help: "Your own certificate and its issuers; reloaded when it changes",
        range: || "a PEM file".to_owned(),
        example: "\"/etc/muster/fullchain.pem\"",
        default: "one from the cluster's authority",
        kind: Kind::Path(|config, path| config.tls_certificate = Some(path)),
        get: |config| config.tls_certificate.as_deref().and_then(path),
    },
    Setting {
        key: "tls_key",
        flag: Some("tls-key"),
        value_name: "FILE",
        group: Group::Tls,
        help: "The key of that certificate",
        range: || "a PEM file without a passphrase".to_owned(),
        example: "\"/etc/muster/privkey.pem\"",
        default: "in the certificate's file",
        kind: Kind::Path(|config, path| config.tls_key = Some(path)),
        get: |config| config.tls_key.as_deref().and_then(path),
    },
    Setting {
        key: "tls_client_ca",
        flag: Some("tls-client-ca"),
        value_name: "FILE",
        group: Group::Tls,
        help: "Also accept client certificates of these authorities. Each logs in the user that its common name names",
        range: || "a PEM file with certificates, and optionally revocation lists".to_owned(),
        example: "\"/etc/muster/clients-ca.pem\"",
        default: "only the cluster's authority",
        kind: Kind::Path(|config, path| config.tls_client_ca = Some(path)),
        get: |config| config.tls_client_ca.as_deref().and_then(path),
    },
    Setting {
        key: "acme_directory",
        flag: Some("acme-directory"),
        value_name: "URL",
        group: Group::Tls,
        help: "The authority that issues certificates for apps with `--tls acme`",
        range: || "the URL of an ACME directory, the same on all nodes".to_owned(),
        example: "\"https://acme-staging-v02.api.letsencrypt.org/directory\"",
        default: "Let's Encrypt",
        kind: Kind::Text(|config, input| keep(&mut config.acme_directory, Ok(input.text.to_owned()))),
        get: |config| text(&config.acme_directory),
    },
    Setting {
        key: "acme_ca",
        flag: Some("acme-ca"),
        value_name: "FILE",
        group: Group::Tls,
        help: "Trust these authorities for the connection to the ACME directory",
        range: || "a PEM file with certificates".to_owned(),
        example: "\"/etc/muster/acme-ca.pem\"",
        default: "the system's authorities",
        kind: Kind::Path(|config, path| config.acme_ca = Some(path)),
        get: |config| config.acme_ca.as_deref().and_then(path),
    },
    Setting {
        key: "acme_email",
        flag: Some("acme-email"),
        value_name: "ADDRESS",
        group: Group::Tls,
        help: "The contact of a new ACME account, which some authorities require",
        range: || "an email address".to_owned(),
        example: "\"ops@example.org\"",
        default: "",
        kind: Kind::Text(|config, input| keep(&mut config.acme_email, Ok(input.text.to_owned()))),
        get: |config| config.acme_email.as_ref().and_then(text),
    },
    Setting {
        key: "acme_eab_key_id",
        flag: Some("acme-eab-key-id"),
        value_name: "ID",
        group: Group::Tls,
        help: "The key id for an ACME authority that requires external account binding",
        range: || "as the authority gives it".to_owned(),
        example: "\"kid-1\"",
        default: "",
        kind: Kind::Text(|config, input| keep(&mut config.acme_eab_key_id, Ok(input.text.to_owned()))),
        get: |config| config.acme_eab_key_id.as_ref().and_then(text),
    },
    Setting {
        key: "acme_eab_key_file",
        flag: Some("acme-eab-key-file"),
        value_name: "FILE",
        group: Group::Tls,
        help: "The HMAC key that belongs to `acme_eab_key_id`",
        range: || "a file with the key in base64url".to_owned(),
        example: "\"/etc/muster/acme-eab.key\"",
        default: "",
        kind: Kind::Path(|config, path| config.acme_eab_key_file = Some(path)),
        get: |config| config.acme_eab_key_file.as_deref().and_then(path),
    },
    Setting {
        key: "tls_names",
        flag: Some("tls-name"),
        value_name: "HOST",
        group: Group::Tls,
        help: "Another name for the certificate that the cluster issues. May be repeated",
        range: || "host names or addresses".to_owned(),
        example: "[\"kafka.example.org\"]",
        default: "",
        kind: Kind::List(|config, input| input.host().map(|host| config.tls_names.push(host))),
        get: |config| (!config.tls_names.is_empty()).then(|| config.tls_names.clone().into()),
    },
    Setting {
        key: "tls_certificate_lifetime",
        flag: Some("tls-certificate-lifetime"),
        value_name: "TIME",
        group: Group::Tls,
        help: "How long that certificate is valid; it is renewed after half of this",
        range: || values::lifetimes(),
        example: "\"7d\"",
        default: "",
        kind: Kind::Number(|config, input| keep(&mut config.tls_certificate_lifetime, input.lifetime())),
        get: |config| duration(config.tls_certificate_lifetime.0),
    },
    Setting {
        key: "join",
        flag: None,
        value_name: "TOKEN",
        group: Group::Cluster,
        help: "The token with which the node joins a cluster; a member ignores it",
        range: || "what `muster token create` prints".to_owned(),
        example: "\"muster1_...\"",
        default: "",
        kind: Kind::Text(|config, input| keep(&mut config.join, input.join_token())),
        // It is a secret.
        get: |config| config.join.as_ref().and_then(|_| text("muster1_...")),
    },
    Setting {
        key: "peers",
        flag: Some("peer"),
        value_name: "HOST:PORT",
        group: Group::Cluster,
        help: "Where another node is now, if all of them have moved. May be repeated",
        range: || "addresses or names, each with a port".to_owned(),
        example: "[\"10.0.0.2:7401\"]",
        default: "",
        kind: Kind::List(|config, input| input.peer().map(|peer| config.peers.push(peer))),
        get: |config| {
            let peers = config.peers.iter().map(|peer| Value::String(peer.told.clone()));
            (!config.peers.is_empty()).then(|| Value::Array(peers.collect()))
        },
    },
    Setting {
        key: "node_lost_after",
        flag: Some("node-lost-after"),
        value_name: "TIME",
        group: Group::Cluster,
        help: "How long a node may be silent before its replicas are rebuilt on other nodes",
        range: || "a duration such as `30s`, `10m` or `2h`".to_owned(),
        example: "\"30m\"",
        default: "",
        kind: Kind::Number(|config, input| keep(&mut config.node_lost_after, input.duration())),
        get: |config| duration(config.node_lost_after.unwrap_or(base::limits::NODE_LOST_AFTER).0),
    },
    Setting {
        key: "history_interval",
        flag: Some("history-interval"),
        value_name: "TIME",
        group: Group::Cluster,
        help: "How often this node writes its figures to the topic muster.history",
        range: || "`1s` to `1m`, or `off`".to_owned(),
        example: "\"off\"",
        default: "",
        kind: Kind::Text(|config, input| input.sampling_interval().map(|interval| config.history_interval = interval)),
        get: |config| config.history_interval.map_or_else(|| text("off"), |interval| duration(interval.0)),
    },
    Setting {
        key: "heartbeat_interval_ms",
        flag: Some("heartbeat-interval-ms"),
        value_name: "MS",
        group: Group::Cluster,
        help: "Milliseconds between a leader's heartbeats; the same on all nodes",
        range: || values::HEARTBEATS.range(),
        example: "150",
        default: "",
        kind: Kind::Number(|config, input| keep(&mut config.heartbeat_interval, input.ticks(values::HEARTBEATS))),
        get: |config| i64::try_from(config.heartbeat_interval.0).ok().map(Value::Integer),
    },
    Setting {
        key: "election_timeout_ms",
        flag: Some("election-timeout-ms"),
        value_name: "MS",
        group: Group::Cluster,
        help: "Milliseconds without a leader before an election; the same on all nodes",
        range: || {
            format!("{}, at least {} heartbeats", values::ELECTIONS.range(), crate::limits::HEARTBEATS_PER_ELECTION_MIN)
        },
        example: "1000",
        default: "",
        kind: Kind::Number(|config, input| keep(&mut config.election_timeout, input.ticks(values::ELECTIONS))),
        get: |config| i64::try_from(config.election_timeout.0).ok().map(Value::Integer),
    },
    Setting {
        key: "cluster_version_max",
        flag: Some("cluster-version-max"),
        value_name: "VERSION",
        group: Group::Cluster,
        help: "Hold the cluster at this cluster version, so that going back to an older release stays possible",
        range: || format!("{}", base::VersionRange::BINARY),
        example: "1",
        default: "",
        kind: Kind::Number(|config, input| keep(&mut config.cluster_version_max, input.cluster_version())),
        get: |config| config.cluster_version_max.map(|version| Value::Integer(i64::from(version.0))),
    },
];
