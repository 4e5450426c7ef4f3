//! The table from hosts and paths to replicas. It is replaced as a whole.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use compute::app::{Route, TrafficLimits};
use metadata::Endpoint;
use runtime::Registry;
use tokio::sync::Semaphore;

use crate::backend::Backend;
use crate::limits::ENTRANCE_REQUESTS_MAX;
use crate::metrics::Metrics;
use crate::uploads::Uploads;

/// Where a route leads.
pub struct RouteConfig {
    pub route: Route,
    pub app: String,
    pub endpoints: Vec<Endpoint>,
    /// Plain requests are redirected, even while this node cannot read the certificate.
    pub https_only: bool,
    pub certificate: Option<tls::Identity>,
    pub limits: TrafficLimits,
    /// The app sleeps or scales, so its requests are counted.
    pub is_elastic: bool,
    /// The page that is shown in place of the app.
    pub maintenance: Option<bytes::Bytes>,
}

pub(crate) struct App {
    pub metrics: Metrics,
    pub requests: Arc<Semaphore>,
    pub uploads: Arc<Uploads>,
}

pub(crate) struct Target {
    pub config: RouteConfig,
    pub app: Arc<App>,
    pub backends: Vec<Arc<Backend>>,
}

#[derive(Default)]
pub(crate) struct Routes {
    /// The targets of each host, the longest path first.
    hosts: BTreeMap<String, Vec<Target>>,
    apps: BTreeMap<String, Arc<App>>,
    backends: BTreeMap<Endpoint, Arc<Backend>>,
}

impl Routes {
    /// A table that takes over the connections and counters which are still needed.
    pub fn successor(&self, mut configs: Vec<RouteConfig>, registry: &Registry) -> Routes {
        let mut next = Routes::default();
        configs.sort_by_key(|config| std::cmp::Reverse(config.route.path.len()));
        for config in configs {
            let new_app = || {
                Arc::new(App {
                    metrics: Metrics::new(registry, &config.app),
                    requests: Arc::new(Semaphore::new(ENTRANCE_REQUESTS_MAX)),
                    uploads: Arc::default(),
                })
            };
            let app = next
                .apps
                .entry(config.app.clone())
                .or_insert_with_key(|name| self.apps.get(name).cloned().unwrap_or_else(new_app))
                .clone();
            let backend = |endpoint: &Endpoint| {
                self.backends.get(endpoint).cloned().unwrap_or_else(|| Arc::new(Backend::new(*endpoint)))
            };
            let backends = config
                .endpoints
                .iter()
                .map(|it| next.backends.entry(*it).or_insert_with_key(backend).clone())
                .collect();
            next.hosts.entry(config.route.host.clone()).or_default().push(Target { config, app, backends });
        }
        for gone in self.apps.keys().filter(|name| !next.apps.contains_key(*name)) {
            registry.forget("app", gone);
        }
        next
    }

    pub fn find(&self, host: &str, path: &str) -> Option<&Target> {
        let path = as_servers_read(path);
        self.search(host, |targets| targets.iter().find(|target| target.config.route.covers(&path)))
    }

    /// If several apps share the host, that with the shortest path decides.
    pub fn certificate(&self, host: &str) -> Option<&tls::Identity> {
        self.search(host, |targets| targets.iter().rev().find_map(|target| target.config.certificate.as_ref()))
    }

    /// Looks at the targets of the host itself, and then at those of its wildcard.
    fn search<'a, T>(&'a self, host: &str, look: impl Fn(&'a [Target]) -> Option<T>) -> Option<T> {
        let look_at = |host: &str| look(self.hosts.get(host)?);
        look_at(host)
            .or_else(|| look_at(&format!("*.{}", host.split_once('.').filter(|(first, _)| !first.is_empty())?.1)))
    }
}

/// A path without the differences that many servers ignore: percent-encoding, repeated slashes, and parameters after `;`.
/// Otherwise, `/%61dmin` would reach the app for the rest of the host, which would serve its own `/admin`.
fn as_servers_read(path: &str) -> Cow<'_, str> {
    if !path.contains(['%', ';', '\\']) && !path.contains("//") {
        return path.into();
    }
    let decoded = percent_encoding::percent_decode_str(path).decode_utf8_lossy();
    let segments = decoded.split(['/', '\\']).filter_map(|segment| segment.split(';').next());
    segments.filter(|segment| !segment.is_empty()).flat_map(|segment| ["/", segment]).collect::<String>().into()
}
