//! How a node is reached, and as whom.

use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;

use rpc::OpError;
use tls::Trust;

use crate::login::store::{self, Login};

/// A token, which takes precedence over stored logins and the Unix socket's own rights.
pub(crate) const TOKEN_ENV: &str = "MUSTER_TOKEN";
/// Fingerprints of the cluster's authority, separated by commas.
const FINGERPRINT_ENV: &str = "MUSTER_FINGERPRINT";
/// A PEM file with authorities.
const AUTHORITY_ENV: &str = "MUSTER_CA";

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Channel {
    /// The node's Unix socket if it is on this host, otherwise TCP.
    Plain,
    SocketFile(PathBuf),
    Tls(Trust),
}

#[derive(Clone)]
pub(crate) struct Route {
    /// `host:port`, or `unix:PATH`.
    pub address: String,
    pub channel: Channel,
    /// The `Authorization` header.
    pub authorization: Option<String>,
    /// Whether it relies on a stored login.
    pub stored: bool,
}

impl Route {
    /// Without a login. `api` is `HOST:PORT`, a URL or `unix:PATH`.
    pub fn anonymous(api: &str) -> Route {
        let api = api.trim_start_matches("http://").trim_end_matches('/');
        let (address, channel) = match (api.strip_prefix("https://"), api.strip_prefix("unix:")) {
            (Some(address), _) => (with_port(address, 443), Channel::Tls(Trust::System)),
            (_, Some(path)) => (api.to_owned(), Channel::SocketFile(path.into())),
            _ => (api.to_owned(), Channel::Plain),
        };
        Route { address, channel, authorization: None, stored: false }
    }

    pub fn of_login(login: &Login) -> Route {
        let (channel, authorization) = (Channel::Tls(login.trust()), Some(bearer(&login.token)));
        Route { address: login.address.clone(), channel, authorization, stored: true }
    }

    /// With what the environment and the stored logins provide.
    pub fn find(api: &str) -> Result<Route, OpError> {
        check_address(api)?;
        let token = setting(TOKEN_ENV);
        if token.as_deref() == Some("") {
            return Err(set_but_empty(TOKEN_ENV, "act with your own rights"));
        }
        if token.as_ref().is_some_and(|token| !token.bytes().all(|byte| byte.is_ascii_graphic())) {
            return Err(OpError::invalid_argument(format!(
                "{TOKEN_ENV} must contain only the token, without spaces or line breaks"
            )));
        }
        Ok(Route::anonymous(api).choose(token.as_deref(), trust_from_environment()?, &store::load()?, is_local))
    }

    /// A stored token is only ever paired with the trust that it was stored with.
    fn choose(self, token: Option<&str>, trust: Option<Trust>, logins: &[Login], is_local: fn(&str) -> bool) -> Route {
        let authorization = token.map(bearer);
        if matches!(self.channel, Channel::SocketFile(_)) {
            return Route { authorization, ..self };
        }
        let exact = logins.iter().find(|login| login.address == self.address);
        // A pin is good for all nodes of a cluster, and for no others.
        let sibling = || logins.first().filter(|login| login.is_pinned() && !is_local(&self.address));
        match (exact.or_else(sibling), trust) {
            (Some(login), _) if token.is_none() => Route { address: self.address, ..Route::of_login(login) },
            (_, Some(trust)) => Route { channel: Channel::Tls(trust), authorization, ..self },
            (Some(login), None) => Route { channel: Channel::Tls(login.trust()), authorization, ..self },
            _ if token.is_some() && !is_local(&self.address) => {
                Route { channel: Channel::Tls(Trust::System), authorization, ..self }
            }
            _ => Route { authorization, ..self },
        }
    }
}

fn bearer(token: &str) -> String {
    format!("Bearer {token}")
}

pub(crate) fn with_port(address: &str, port: u16) -> String {
    if address.contains(':') && !address.ends_with(']') { address.to_owned() } else { format!("{address}:{port}") }
}

pub(crate) fn resolve(address: &str) -> Vec<SocketAddr> {
    address.to_socket_addrs().into_iter().flatten().collect()
}

fn is_local(address: &str) -> bool {
    resolve(address).into_iter().any(|target| target.ip().is_loopback() || frontends::socket::connect(target).is_some())
}

/// An environment variable without the white space around it. It is empty after `NAME=$(cat missing-file)`.
pub(crate) fn setting(name: &str) -> Option<String> {
    Some(std::env::var_os(name)?.to_string_lossy().trim_start_matches('\u{feff}').trim().to_owned())
}

/// The same for a variable that restricts nothing, so that an empty one can count as not set.
pub(crate) fn variable(name: &str) -> Option<String> {
    setting(name).filter(|value| !value.is_empty())
}

/// A command that was meant for one cluster must not fall back to another.
pub(crate) fn check_address(api: &str) -> Result<(), OpError> {
    if api.is_empty() { Err(set_but_empty("--api or MUSTER_API", "ask your last login or this host")) } else { Ok(()) }
}

fn set_but_empty(name: &str, otherwise: &str) -> OpError {
    OpError::invalid_argument(format!("{name} is set, but empty"))
        .hint(format!("check where its value comes from, or unset it to {otherwise}"))
}

pub(crate) fn trust_from_environment() -> Result<Option<Trust>, OpError> {
    if let Some(list) = variable(FINGERPRINT_ENV) {
        let pins = list.split(',').map(str::parse).collect::<Result<_, _>>();
        let pins = pins.map_err(|error| OpError::invalid_argument(format!("{FINGERPRINT_ENV}: {error}")))?;
        return Ok(Some(Trust::Pinned(pins)));
    }
    if variable(AUTHORITY_ENV).is_none()
        && let Some(name) = [FINGERPRINT_ENV, AUTHORITY_ENV].into_iter().find(|name| setting(name).is_some())
    {
        return Err(set_but_empty(name, "trust your stored login or this host's authorities"));
    }
    let pem = variable(AUTHORITY_ENV).map(|path| node::read_pem(path.as_ref())).transpose();
    Ok(pem.map_err(|error| OpError::invalid_argument(format!("{AUTHORITY_ENV}: {error}")))?.map(Trust::Authorities))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_token_stays_with_its_trust() {
        let pin = |byte| Trust::Pinned(vec![tls::Fingerprint([byte; 32])]);
        let logins = [Login::new("a:1", &pin(1), "ann", "A"), Login::new("b:1", &Trust::System, "ann", "B")];
        for (api, token, trust, logins, channel, sent) in [
            ("http://a:1", None, None, &logins[..], Channel::Tls(pin(1)), Some("A")),
            ("a:1", None, Some(pin(2)), &logins, Channel::Tls(pin(1)), Some("A")),
            ("https://c:1", None, None, &logins, Channel::Tls(pin(1)), Some("A")),
            ("b:1", None, None, &logins, Channel::Tls(Trust::System), Some("B")),
            ("https://c:1", None, None, &logins[1..], Channel::Tls(Trust::System), None),
            ("here:1", None, None, &logins, Channel::Plain, None),
            ("unix:/s", None, None, &logins, Channel::SocketFile("/s".into()), None),
            ("a:1", Some("T"), Some(pin(2)), &logins, Channel::Tls(pin(2)), Some("T")),
            ("http://c:1", Some("T"), None, &[], Channel::Tls(Trust::System), Some("T")),
            ("here:1", Some("T"), None, &[], Channel::Plain, Some("T")),
        ] {
            let route = Route::anonymous(api).choose(token, trust, logins, |address| address == "here:1");
            assert_eq!((route.channel, route.authorization), (channel, sent.map(bearer)), "{api} {token:?}");
        }
    }
}
