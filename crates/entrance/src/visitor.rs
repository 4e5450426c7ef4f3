//! Finds out who has sent a request, also through trusted proxies. Pure.

use std::net::{IpAddr, SocketAddr};

use hyper::HeaderMap;
use ipnet::IpNet;

/// The sender of a request, and whether they have used TLS.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Visitor {
    pub address: IpAddr,
    pub is_encrypted: bool,
}

impl Visitor {
    /// The visitor for whom this peer speaks, which is the peer itself unless it is `trusted`.
    ///
    /// Each proxy appends its own peer to `X-Forwarded-For`. The visitor is the last entry that is no trusted proxy, because the
    /// visitor may have made up all entries before that.
    pub fn behind(mut self, headers: &HeaderMap, trusted: &[IpNet]) -> Visitor {
        let is_trusted = |address: IpAddr| trusted.iter().any(|network| network.contains(&address));
        if !is_trusted(self.address) {
            return self;
        }
        let last_first = |name| {
            let values = headers.get_all(name).iter().rev();
            values.flat_map(|value| value.to_str().unwrap_or_default().rsplit(',')).map(str::trim)
        };
        if let Some(scheme) = last_first("x-forwarded-proto").next() {
            self.is_encrypted = scheme.eq_ignore_ascii_case("https") || scheme.eq_ignore_ascii_case("wss");
        }
        for address in last_first("x-forwarded-for").map_while(parse_address) {
            self.address = address;
            if !is_trusted(address) {
                break;
            }
        }
        self
    }
}

/// Some balancers add the port.
fn parse_address(text: &str) -> Option<IpAddr> {
    let address = text.parse().ok().or_else(|| Some(text.parse::<SocketAddr>().ok()?.ip()))?;
    Some(IpAddr::to_canonical(&address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_trusted_proxies_can_name_the_visitor() {
        let trusted = ["10.0.0.0/8".parse().unwrap()];
        for (peer, forwarded_for, expected) in [
            ("192.0.2.1", &["203.0.113.9"][..], "192.0.2.1"),
            ("10.0.0.1", &["203.0.113.9"], "203.0.113.9"),
            ("10.0.0.1", &["10.0.0.7, 203.0.113.9", "10.0.0.2"], "203.0.113.9"),
            ("10.0.0.1", &["1.1.1.1, [2001:db8::1]:4711"], "2001:db8::1"),
            ("10.0.0.1", &["1.1.1.1, unknown"], "10.0.0.1"),
            ("10.0.0.1", &[], "10.0.0.1"),
        ] {
            let mut headers = HeaderMap::new();
            headers.append("x-forwarded-proto", "https".parse().unwrap());
            for value in forwarded_for {
                headers.append("x-forwarded-for", value.parse().unwrap());
            }
            let visitor = Visitor { address: peer.parse().unwrap(), is_encrypted: false }.behind(&headers, &trusted);
            assert_eq!(visitor, Visitor { address: expected.parse().unwrap(), is_encrypted: peer == "10.0.0.1" });
        }
    }
}
