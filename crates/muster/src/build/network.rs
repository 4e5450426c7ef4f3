//! Gives a build the proxy and the authorities of the node, so that `FROM` reaches what `image pull` reaches.

use base::ErrorCode;
use ports::Outgoing;
use rpc::OpError;

use crate::guest::api::Api;
use crate::requests::NodeOutgoing;

/// A step may call a server that it has started itself.
const LOOPBACK: &str = "localhost,127.0.0.1,::1";

pub(super) struct Network(Outgoing);

impl Network {
    /// A node of an older release does not tell, and the build then goes without.
    pub fn of_node(api: &Api) -> Result<Network, OpError> {
        let mut outgoing = match api.retrying(&NodeOutgoing {}) {
            Err(error) if error.code == ErrorCode::NotFound => Outgoing::default(),
            answer => answer?,
        };
        outgoing.no_proxy = format!("{LOOPBACK},{}", outgoing.no_proxy).trim_end_matches(',').to_owned();
        Ok(Network(outgoing))
    }

    /// A guest cannot reach a proxy on its host's loopback.
    fn variables(&self) -> Vec<(&'static str, &str)> {
        let is_reachable = |proxy: &&str| {
            let host = proxy.rsplit(['@', '/']).find(|part| !part.is_empty()).unwrap_or_default();
            !["localhost", "127.", "[::1]"].iter().any(|loopback| host.starts_with(loopback))
        };
        let proxies = [("HTTP_PROXY", &self.0.http_proxy), ("HTTPS_PROXY", &self.0.https_proxy)];
        let mut variables = Vec::from_iter(
            proxies.into_iter().filter_map(|(name, url)| Some((name, url.as_deref().filter(is_reachable)?))),
        );
        if !variables.is_empty() {
            variables.push(("NO_PROXY", &self.0.no_proxy));
        }
        variables
    }

    /// The files for the script, by their names.
    pub fn files(&self) -> [(&'static str, String); 2] {
        let lines = self.variables().into_iter().map(|(name, value)| format!("{name}={}\n", value.replace('\n', "")));
        [("proxy", lines.collect()), ("authorities/node.pem", self.0.authorities.clone())]
    }

    /// The output must not show these.
    pub fn logins(&self) -> Vec<Vec<u8>> {
        let login = |(_, url): (&str, &str)| Some(url.split_once("://")?.1.rsplit_once('@')?.0.as_bytes().to_vec());
        self.variables().into_iter().filter_map(login).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_proxy_that_guests_reach_is_passed_on() {
        let with = |proxy: &str| Network(Outgoing { https_proxy: Some(proxy.into()), ..Outgoing::default() });
        assert_eq!(
            with("http://ann:secret@proxy:3128/").files()[0].1,
            "HTTPS_PROXY=http://ann:secret@proxy:3128/\nNO_PROXY=\n"
        );
        assert_eq!(with("http://ann:secret@proxy:3128/").logins(), [b"ann:secret"]);
        assert_eq!(with("http://ann:secret@127.0.0.1:3128/").files()[0].1, "");
    }
}
