//! Chooses the proxy for a server. The node's setting comes before the environment, and loopback never uses one.

use std::sync::OnceLock;

use hyper_util::client::proxy::matcher::Matcher;
use url::Url;

const LOOPBACK: &str = "127.0.0.0/8,::1";

static CONFIGURED: OnceLock<Proxies> = OnceLock::new();

/// The URLs may contain a login.
#[derive(Clone, Default)]
pub struct Proxies {
    pub http: Option<Url>,
    pub https: Option<Url>,
    /// For connections that are no HTTP. The environment's variables do not name one.
    tunnel: Option<Url>,
    /// The hosts, domains and networks that are called directly, with commas between them.
    pub exceptions: String,
}

/// Reads `http://[USER:PASSWORD@]HOST:PORT`. The scheme may be left out.
#[must_use]
pub fn parse(text: &str) -> Option<Url> {
    let url = if text.contains("://") { Url::parse(text) } else { Url::parse(&format!("http://{text}")) };
    url.ok().filter(|url| url.has_host() && matches!(url.path(), "" | "/") && url.query().or(url.fragment()).is_none())
}

/// Takes the node's settings. Only the first call of a process counts, and it must come before the first connection.
pub fn configure(proxy: Option<&Url>, exceptions: &[String]) {
    CONFIGURED.get_or_init(|| Proxies::new(proxy, exceptions, |name| std::env::var(name).ok()));
}

#[must_use]
pub fn current() -> &'static Proxies {
    configure(None, &[]);
    CONFIGURED.wait()
}

impl Proxies {
    fn new(proxy: Option<&Url>, exceptions: &[String], environment: impl Fn(&str) -> Option<String>) -> Proxies {
        let variable = |name: &str| {
            [name, &name.to_lowercase()].into_iter().filter_map(&environment).find(|value| !value.is_empty())
        };
        let choose = |name| proxy.cloned().or_else(|| parse(&variable(name).or_else(|| variable("ALL_PROXY"))?));
        let exceptions = Vec::from_iter(exceptions.iter().cloned().chain(variable("NO_PROXY"))).join(",");
        Proxies { http: choose("HTTP_PROXY"), https: choose("HTTPS_PROXY"), tunnel: proxy.cloned(), exceptions }
    }

    pub(super) fn for_url(&self, url: &Url) -> Option<&Url> {
        let proxy = if url.scheme() == "https" { &self.https } else { &self.http };
        proxy.as_ref().filter(|_| !self.is_direct(url.host_str().unwrap_or_default()))
    }

    pub(super) fn for_tunnel(&self, host: &str) -> Option<&Url> {
        self.tunnel.as_ref().filter(|_| !self.is_direct(host))
    }

    /// An IPv6 address has its brackets.
    #[must_use]
    pub fn is_direct(&self, host: &str) -> bool {
        // Other programs take `*.example.org` for `.example.org`, and allow a port.
        let bare = |entry: &str| match entry.trim().split_once(':') {
            Some((host, port)) if port.parse::<u16>().is_ok() => host.replace("*.", "."),
            _ => entry.replace("*.", "."),
        };
        let exceptions = format!("{LOOPBACK},{}", Vec::from_iter(self.exceptions.split(',').map(bare)).join(","));
        let matcher = Matcher::builder().all("http://proxy").no(exceptions).build_lossy();
        // In the list, that name would cover its subdomains, which not every host resolves.
        host.eq_ignore_ascii_case("localhost")
            || self.exceptions.split(',').any(|entry| entry.trim() == "*")
            || format!("http://{host}/").parse().is_ok_and(|target| matcher.intercept(&target).is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_wins_and_exceptions_add_up() {
        let environment = |name: &str| match name {
            "https_proxy" => Some("variable:1".to_owned()),
            "NO_PROXY" => Some("*.inside.test".to_owned()),
            _ => None,
        };
        assert_eq!(parse("http://ann:123#4@setting:2"), None);
        let setting = parse("http://ann:secret@setting:2");
        for (proxy, url, expected) in [
            (None, "https://a.test", Some("variable")),
            (None, "http://a.test", None),
            (setting.as_ref(), "http://a.test", Some("setting")),
            (setting.as_ref(), "https://[fd00::1]", Some("setting")),
            (setting.as_ref(), "https://a.inside.test", None),
            (setting.as_ref(), "https://10.1.2.3:9000", None),
            (setting.as_ref(), "https://direct.test:5000", None),
            (setting.as_ref(), "http://s3.localhost", Some("setting")),
            (setting.as_ref(), "https://localhost:5000", None),
            (setting.as_ref(), "https://127.0.0.2", None),
            (setting.as_ref(), "https://[::1]", None),
        ] {
            let proxies = Proxies::new(proxy, &["10.0.0.0/8", "direct.test:5000"].map(str::to_owned), environment);
            assert_eq!(proxies.for_url(&url.parse().unwrap()).and_then(Url::host_str), expected, "{url}");
            assert_eq!(proxies.for_tunnel("kafka.test"), proxy);
        }
    }
}
