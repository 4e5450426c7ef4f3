//! Where a node listens, and which addresses it tells others.

use std::net::{Ipv6Addr, SocketAddr};

use super::{Config, SettingError, values};

impl Config {
    /// Where the entrance listens for HTTP and for HTTPS. A node that only its own host reaches keeps its apps there too.
    #[must_use]
    pub fn entrance(&self) -> [SocketAddr; 2] {
        let [http, https] = if self.peer_listen.ip().is_loopback() {
            [7480, 7443].map(|port| SocketAddr::from(([127, 0, 0, 1], port)))
        } else {
            [80, 443].map(|port| SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)))
        };
        [self.http_listen.unwrap_or(http), self.https_listen.unwrap_or(https)]
    }

    /// The listeners whose address is a setting, each with its key. Those of the entrance are bound only when an app needs them.
    pub fn listeners_mut(&mut self) -> impl Iterator<Item = (&'static str, &mut SocketAddr)> {
        let all = [
            ("peer_listen", Some(&mut self.peer_listen)),
            ("kafka_listen", Some(&mut self.kafka_listen)),
            ("api_listen", Some(&mut self.api_listen)),
            ("schema_registry_listen", self.schema_registry_listen.as_mut()),
            ("postgres_listen", self.postgres_listen.as_mut()),
            ("http_listen", self.http_listen.as_mut()),
            ("https_listen", self.https_listen.as_mut()),
        ];
        all.into_iter().filter_map(|(key, address)| Some((key, address?)))
    }

    /// The addresses that other nodes are told, if the port for them is `bound`.
    pub(crate) fn peer_addresses(&self, bound: SocketAddr) -> Vec<String> {
        let advertised = self.peer_advertise.as_ref().map_or(vec![bound], |peer| peer.addresses.clone());
        advertised.iter().map(ToString::to_string).collect()
    }

    /// The `HOST:PORT` that Kafka clients are told, if their port is `bound`.
    #[must_use]
    pub fn kafka_address(&self, bound: SocketAddr) -> String {
        self.kafka_advertise.clone().unwrap_or_else(|| self.public_address(bound))
    }

    /// The same for the API.
    #[must_use]
    pub fn api_address(&self, bound: SocketAddr) -> String {
        self.api_advertise.clone().unwrap_or_else(|| self.public_address(bound))
    }

    /// A listener on the address for other nodes, or on every address, is reached at the host by which those know this node.
    fn public_address(&self, bound: SocketAddr) -> String {
        let (ip, peer) = (bound.ip(), self.peer_listen.ip());
        let covers_peer = ip == peer || ip.is_unspecified() && (ip.is_ipv6() || peer.is_ipv4());
        match self.peer_advertise.as_ref().and_then(|peer| peer.told.rsplit_once(':')) {
            _ if !covers_peer || peer.is_loopback() => bound.to_string(),
            Some((host, _)) => format!("{host}:{}", bound.port()),
            None => SocketAddr::new(peer, bound.port()).to_string(),
        }
    }

    /// Whether others can be told where to reach what listens here: an address such as 0.0.0.0 is every address of this
    /// host, and none to connect to.
    pub(super) fn check_reach(&self) -> Result<(), SettingError> {
        let peer = self.peer_listen;
        if peer.ip().is_unspecified() && self.peer_advertise.is_none() {
            let (example, advertise) =
                (format!("{}:{}", values::EXAMPLE_HOST, peer.port()), self.named("peer_advertise"));
            let reason = format!(
                "name the one address at which other nodes reach this host, such as {example}, here or in {advertise}"
            );
            return Err(values::unusable(format!("{} {peer}", self.named("peer_listen")), reason));
        }
        for (listens, clients, listen, advertises, told) in [
            (
                "kafka_listen",
                "Kafka clients",
                self.kafka_listen,
                "kafka_advertise",
                self.kafka_address(self.kafka_listen),
            ),
            ("api_listen", "users of the API", self.api_listen, "api_advertise", self.api_address(self.api_listen)),
        ] {
            if told.parse::<SocketAddr>().is_ok_and(|told| told.ip().is_unspecified()) {
                let advertise = self.named(advertises);
                return Err(SettingError::NotAdvertised { told: self.named(listens), listen, clients, advertise });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_are_told_the_host_that_other_nodes_are_told() {
        let nat = "peer_advertise = '203.0.113.5:17401'";
        for (peer, kafka, more, expected) in [
            ("10.0.0.1", "10.0.0.1", "", Some("10.0.0.1:9092")),
            ("10.0.0.1", "[::]", "", Some("10.0.0.1:9092")),
            ("[fd00::1]", "[::]", "", Some("[fd00::1]:9092")),
            ("[fd00::1]", "0.0.0.0", "", None),
            ("127.0.0.1", "0.0.0.0", "", None),
            ("10.0.0.1", "10.0.0.1", nat, Some("203.0.113.5:9092")),
            ("0.0.0.0", "0.0.0.0", nat, Some("203.0.113.5:9092")),
            ("10.0.0.1", "10.9.9.9", nat, Some("10.9.9.9:9092")),
            ("10.0.0.1", "127.0.0.1", nat, Some("127.0.0.1:9092")),
            ("0.0.0.0", "10.0.0.1", "", None),
        ] {
            let text = format!("peer_listen = '{peer}:7401'\nkafka_listen = '{kafka}:9092'\n{more}");
            let told =
                Config::parse(&text, "node.toml".as_ref()).map(|config| config.kafka_address(config.kafka_listen));
            assert_eq!(told.ok().as_deref(), expected, "{text}");
        }
    }
}
