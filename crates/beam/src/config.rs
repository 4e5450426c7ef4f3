//! How to reach an Erlang cluster.

use std::str::FromStr;

use crate::limits::ATOM_CHARS_MAX;
use crate::{EPMD_PORT, Error, Tls};

/// How to reach an Erlang cluster.
#[derive(Clone, Debug)]
pub struct Config {
    /// Muster's own node name, with or without `@host`. It becomes an atom on every node, so it should be stable. It must
    /// be unique: a [`crate::Cluster`] replaces a connection that has the same name.
    pub own_name: String,
    /// The nodes from which the others are discovered. They are never forgotten.
    pub seeds: Vec<Seed>,
    pub cookie: Cookie,
    /// The port of EPMD on every host.
    pub epmd_port: u16,
    /// The port on which every node listens. If set, EPMD is not asked.
    pub port: Option<u16>,
    pub tls: Option<Tls>,
}

impl Config {
    /// With EPMD on its usual port, and without TLS.
    #[must_use]
    pub fn new(own_name: &str, seeds: Vec<Seed>, cookie: Cookie) -> Self {
        Self { own_name: own_name.to_owned(), seeds, cookie, epmd_port: EPMD_PORT, port: None, tls: None }
    }

    pub(crate) fn port_of(&self, node: &NodeName) -> Option<u16> {
        self.seeds.iter().find(|seed| seed.node == *node).and_then(|seed| seed.port).or(self.port)
    }

    /// Muster's name is long or short, like that of `node`.
    pub(crate) fn own_name_for(&self, node: &NodeName) -> String {
        match (self.own_name.contains('@'), node.is_long()) {
            (true, _) => self.own_name.clone(),
            (false, true) => format!("{}@127.0.0.1", self.own_name),
            (false, false) => format!("{}@localhost", self.own_name),
        }
    }
}

/// `name@host`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, derive_more::Display)]
pub struct NodeName(String);

impl NodeName {
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The part before the `@`, under which EPMD knows the node.
    #[must_use]
    pub fn name(&self) -> &str {
        self.0.split_once('@').unwrap_or_default().0
    }

    #[must_use]
    pub fn host(&self) -> &str {
        self.0.split_once('@').unwrap_or_default().1
    }

    /// Whether this is a name for `-name` rather than `-sname`.
    #[must_use]
    pub fn is_long(&self) -> bool {
        self.host().contains(['.', ':'])
    }
}

impl FromStr for NodeName {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let plain = |part: &str| !part.is_empty() && part.chars().all(|c| c.is_alphanumeric() || "_-.".contains(c));
        let is_host = |host: &str| plain(host) || host.parse::<std::net::Ipv6Addr>().is_ok();
        match text.split_once('@') {
            Some((name, host)) if plain(name) && is_host(host) && text.len() <= ATOM_CHARS_MAX => Ok(Self(text.into())),
            _ => Err(Error::invalid(text, "a node name", "write name@host, as node() returns it")),
        }
    }
}

/// `name@host`, or `name@host:port` for a node that is reached without EPMD.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Seed {
    pub node: NodeName,
    pub port: Option<u16>,
}

impl FromStr for Seed {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        match text.split_once(':').filter(|(_, port)| !port.contains(':')) {
            None => Ok(Self { node: text.parse()?, port: None }),
            Some((node, port)) => match port.parse() {
                Ok(port @ 1..) => Ok(Self { node: node.parse()?, port: Some(port) }),
                _ => Err(Error::invalid(port, "a port", "use a number from 1 to 65535")),
            },
        }
    }
}

/// The shared secret of an Erlang cluster. `Debug` does not show it.
#[derive(Clone, derive_more::Debug)]
#[debug("Cookie(..)")]
pub struct Cookie(String);

impl Cookie {
    /// From the text of a cookie file. White space around it is ignored.
    ///
    /// # Errors
    /// If Erlang would not accept it in a cookie file.
    pub fn new(text: &str) -> Result<Self, Error> {
        let text = text.trim();
        if text.is_empty() || text.len() > ATOM_CHARS_MAX || !text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
            return Err(Error::Invalid(format!(
                "a cookie is one line of 1 to {ATOM_CHARS_MAX} printable ASCII characters: \
                 use the node's ~/.erlang.cookie or releases/COOKIE"
            )));
        }
        Ok(Self(text.to_owned()))
    }

    /// The answer to a challenge of the handshake.
    pub(crate) fn digest(&self, challenge: u32) -> [u8; 16] {
        md5::compute(format!("{}{challenge}", self.0)).0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_have_a_name_a_host_and_perhaps_a_port() {
        for (text, host, port) in
            [("a@h", "h", None), ("a-1@h.example:91", "h.example", Some(91)), ("a@::1", "::1", None)]
        {
            let seed: Seed = text.parse().unwrap();
            assert_eq!((seed.node.host(), seed.port), (host, port));
        }
        for text in ["", "a", "a@", "@h", "a@h@i", "a b@h", "a@h:0", "a@h:65536", "a@h:", "a@\x1b[m"] {
            assert!(!text.parse::<Seed>().unwrap_err().to_string().contains('\x1b'));
        }
    }

    #[test]
    fn cookies_are_trimmed_and_never_shown() {
        let cookie = Cookie::new("hush\r\n").unwrap();
        assert_eq!(cookie.digest(7), md5::compute("hush7").0);
        assert!(!format!("{cookie:?} {}", Cookie::new("hush\nhush").unwrap_err()).contains("hush"));
        assert!(Cookie::new(" \n").is_err());
    }
}
