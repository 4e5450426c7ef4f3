//! The HTTP requests that belong to an app.

use std::str::FromStr;

use minicbor::{Decode, Encode};

const ROUTE_BYTES_MAX: usize = 253;

/// `HOST[/PATH]`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode, derive_more::Display)]
#[display("{host}{path}")]
pub struct Route {
    /// In lower case. A first label `*` stands for any one label.
    #[n(0)]
    pub host: String,
    /// Empty, or with a slash at its start and none at its end.
    #[n(1)]
    pub path: String,
    /// Clients are sent to this host, and no replica gets them. Since cluster version 5.
    #[n(2)]
    pub redirect: Option<String>,
}

/// Where the certificate for an app's hosts comes from.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode, derive_more::Display)]
pub enum Tls {
    #[display("acme")]
    #[n(0)]
    Acme,
    /// A secret with the chain and the key in PEM.
    #[display("secret:{_0}")]
    #[n(1)]
    Secret(#[n(0)] String),
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("write HOST[/PATH] in ASCII, such as shop.example.com/api or *.example.com, without a scheme or port")]
pub struct RouteError;

impl Route {
    #[must_use]
    pub fn is_wildcard(&self) -> bool {
        self.host.starts_with('*')
    }

    /// Whether both would get the same requests.
    #[must_use]
    pub fn conflicts_with(&self, other: &Route) -> bool {
        self.host == other.host && self.path == other.path
    }

    /// Whether the route's path is `path` or one of its folders.
    #[must_use]
    pub fn covers(&self, path: &str) -> bool {
        path.strip_prefix(&self.path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

impl FromStr for Route {
    type Err = RouteError;

    fn from_str(text: &str) -> Result<Route, RouteError> {
        let (host, path) = text.split_at(text.find('/').unwrap_or(text.len()));
        let host = host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase();
        let path = path.strip_suffix('/').unwrap_or(path);
        let consists_of =
            |part: &str, others: &[u8]| part.bytes().all(|byte| byte.is_ascii_alphanumeric() || others.contains(&byte));
        let is_label = |label: &str| (1..=63).contains(&label.len()) && consists_of(label, b"-");
        let is_segment = |segment: &str| !matches!(segment, "" | "." | "..") && consists_of(segment, b"-._~@");
        let is_valid = text.len() <= ROUTE_BYTES_MAX
            && host.strip_prefix("*.").unwrap_or(&host).split('.').all(is_label)
            && path.split('/').skip(1).all(is_segment);
        is_valid.then(|| Route { host, path: path.to_owned(), redirect: None }).ok_or(RouteError)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_covers_whole_segments() {
        let route: Route = "Shop.Example.com./api/".parse().unwrap();
        assert_eq!(route.to_string(), "shop.example.com/api");
        assert_eq!(
            ["/api", "/api/", "/api/a", "/apis", "/"].map(|path| route.covers(path)),
            [true, true, true, false, false]
        );
        for text in
            ["", "/a", "http://a", "a:80", "*", "a.*.b", "*a.b", "*.*.a", "a..b", "a/../b", "a//b", "a/b?c", "ä.de"]
        {
            assert_eq!(text.parse::<Route>(), Err(RouteError), "{text}");
        }
    }
}
