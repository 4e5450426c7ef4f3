//! The settings of an app: those of a VM, and how its replicas are checked and replaced.

use base::ClusterVersion;
use compute::Restart;
use compute::app::{AppSpec, Route, SPREAD_REQUIRED, Tls, TrafficLimits};
use metadata::Metadata;
use rpc::OpError;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::common::not_valid;
use crate::vm::program::duration;
use crate::vm::settings::{Settings, default_options, must_be, set};

#[derive(Deserialize, JsonSchema)]
pub(super) struct AppSettings {
    /// How many replicas to run; by default 1 for a new app.
    #[schemars(range(max = 100))]
    pub replicas: Option<u32>,
    #[serde(flatten)]
    pub vm: Settings,
    /// Route HTTP requests for `HOST[/PATH]` to this app, at every node. `*.example.com` stands for any one label.
    #[schemars(length(max = 32))]
    host: Option<Vec<String>>,
    /// Redirect requests for one host to another, each `FROM[=TO]`; by default to the first `host`.
    #[schemars(length(max = 32))]
    redirect: Option<Vec<String>>,
    #[serde(flatten)]
    scaling: super::scaling::ScalingSettings,
    /// The port in the replicas that `host` routes to; by default the first published one, or 80.
    #[schemars(range(min = 1, max = 65_535))]
    http_port: Option<u16>,
    /// Serve the hosts by HTTPS: `acme` (which accepts the authority's terms), or `secret:NAME` with your certificate and key.
    #[schemars(length(min = 1, max = 255))]
    tls: Option<String>,
    /// A replica gets traffic once this port of it accepts connections; by default the first that gets any.
    #[schemars(range(min = 1, max = 65_535))]
    ready_port: Option<u16>,
    /// HTTP path of the readiness check, on `ready_port`. A replica gets traffic only while a GET of it succeeds.
    #[schemars(length(min = 1, max = 255))]
    ready_path: Option<String>,
    /// Without any other checked port: an update keeps the old replicas until this port opens, if it has opened in them.
    #[schemars(range(min = 1, max = 65_535))]
    expected_port: Option<u16>,
    /// The largest body of an HTTP request, such as `10M`; by default `100G`.
    max_body: Option<String>,
    /// Answer 504 if a replica is silent for this long during an HTTP request; by default `15m`. Event streams are exempt.
    response_timeout: Option<String>,
    /// The time for the body of an HTTP request, beside a second for every 1,000 bytes; by default `1m`.
    upload_timeout: Option<String>,
    /// How long a request or connection waits while no replica is ready; by default `5s`, and `60s` if the app can sleep.
    replica_wait: Option<String>,
    /// Roll back if no further replica becomes ready for this long; by default `3m`.
    ready_timeout: Option<String>,
    /// How long a replica that is replaced may finish its connections; by default `30s`.
    drain_timeout: Option<String>,
    /// Stop each old replica before its replacement starts.
    stop_first: Option<bool>,
    /// Wait for these apps to finish rolling out first.
    #[schemars(length(max = 32), inner(length(min = 1, max = 50)))]
    after: Option<Vec<String>>,
    /// The project to which it belongs. Its name must begin with that and a `-`.
    #[schemars(length(min = 1, max = 48))]
    project: Option<String>,
    /// Further names by which the other apps of its project reach it.
    #[schemars(length(max = 16), inner(length(min = 1, max = 63)))]
    alias: Option<Vec<String>>,
}

impl AppSettings {
    /// `current` with these settings, or the settings of a new app.
    pub fn apply(self, metadata: &Metadata, current: Option<AppSpec>) -> Result<AppSpec, OpError> {
        let mut spec = match current {
            Some(current) => AppSpec { vm: self.vm.apply(metadata, current.vm)?, ..current },
            None => {
                let mut options = default_options();
                options.policy.restart = Restart::Always;
                AppSpec::new(self.vm.create(metadata, options)?)
            }
        };
        spec.routes =
            routes(&self.host.unwrap_or_else(|| spec.hosts()), &self.redirect.unwrap_or_else(|| spec.redirects()))?;
        self.scaling.apply(&mut spec)?;
        set(&mut spec.http_port, self.http_port.map(Some));
        set(&mut spec.tls, self.tls.as_deref().map(parse_tls).transpose()?.map(Some));
        set(&mut spec.ready_port, self.ready_port.map(Some));
        set(&mut spec.ready_path, self.ready_path.map(Some));
        set(&mut spec.ready_timeout_ms, duration("ready_timeout", self.ready_timeout.as_deref(), 1_000)?);
        set(&mut spec.drain_timeout_ms, duration("drain_timeout", self.drain_timeout.as_deref(), 0)?);
        // Compose files name it, and must also work until every node is upgraded.
        set(
            &mut spec.expected_port,
            self.expected_port.filter(|_| metadata.cluster_version >= ClusterVersion::V5).map(Some),
        );
        let body_bytes = self.max_body.as_deref().map(|text| {
            rpc::parse_size(text).ok_or_else(|| must_be("max_body", "a size with its unit, such as 10M", text))
        });
        let current = spec.limits();
        let limits = TrafficLimits {
            body_bytes_max: body_bytes.transpose()?.or(current.body_bytes_max),
            response_timeout_ms: duration("response_timeout", self.response_timeout.as_deref(), 1_000)?
                .or(current.response_timeout_ms),
            upload_timeout_ms: duration("upload_timeout", self.upload_timeout.as_deref(), 1_000)?
                .or(current.upload_timeout_ms),
            replica_wait_ms: duration("replica_wait", self.replica_wait.as_deref(), 0)?.or(current.replica_wait_ms),
        };
        set_limits(&mut spec, limits);
        set(&mut spec.stop_first, self.stop_first);
        set(&mut spec.after, self.after);
        set(&mut spec.project, self.project.map(Some));
        set(&mut spec.aliases, self.alias);
        check(&spec)?;
        Ok(spec)
    }
}

fn routes(hosts: &[String], redirects: &[String]) -> Result<Vec<Route>, OpError> {
    let mut routes: Vec<Route> =
        hosts.iter().map(|host| host.parse()).collect::<Result<_, _>>().map_err(|error| not_valid("host", error))?;
    for text in redirects {
        let first = routes.first().ok_or_else(|| OpError::field("host", "is required with `--redirect`"))?;
        let (from, to) = text.split_once('=').unwrap_or((text, &first.host));
        let host = |text: &str| text.parse::<Route>().ok().filter(|route| route.path.is_empty());
        let Some((from, to)) = host(from).zip(host(to).filter(|to| !to.is_wildcard())) else {
            return Err(must_be(
                "redirect",
                "two host names such as www.example.com=example.com, the second without a wildcard",
                text,
            ));
        };
        if routes.iter().any(|route| route.conflicts_with(&from)) {
            return Err(OpError::field("redirect", format!("is refused: {from} has a route or redirect already")));
        }
        routes.push(Route { redirect: Some(to.host), ..from });
    }
    let route_of = |host: &str| routes.iter().find(|route| route.host == host && route.path.is_empty());
    for to in routes.iter().filter_map(|route| route.redirect.as_deref()) {
        let next = route_of(to).or_else(|| route_of(&format!("*.{}", to.split_once('.')?.1)));
        if next.is_some_and(|route| route.redirect.is_some()) {
            return Err(OpError::field(
                "redirect",
                format!("is refused: it leads to {to}, which is redirected itself"),
            ));
        }
    }
    Ok(routes)
}

/// An app without limits of its own needs no cluster version 5.
fn set_limits(spec: &mut AppSpec, limits: TrafficLimits) {
    spec.limits = (limits != TrafficLimits::default()).then_some(limits);
}

fn parse_tls(text: &str) -> Result<Tls, OpError> {
    match text.strip_prefix("secret:") {
        Some(name) => Ok(Tls::Secret(name.to_owned())),
        None if text == "acme" => Ok(Tls::Acme),
        None => Err(must_be("tls", "`acme` or `secret:NAME`", text)),
    }
}

fn check(spec: &AppSpec) -> Result<(), OpError> {
    if spec.routes.is_empty() && (spec.tls.is_some() || spec.http_port.is_some()) {
        return Err(OpError::field("host", "is required with `--tls` and `--http-port`"));
    }
    if spec.tls == Some(Tls::Acme) && spec.routes.iter().any(Route::is_wildcard) {
        return Err(OpError::field("tls", "cannot be `acme` for a wildcard host, which needs a proof in DNS")
            .hint("get the certificate elsewhere, and use `--tls secret:NAME`"));
    }
    if spec.project.is_none() && !spec.aliases.is_empty() {
        return Err(OpError::field("project", "is required with `--alias`"));
    }
    let is_plain = |alias: &str| alias.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_'));
    if let Some(alias) = spec.aliases.iter().find(|alias| !is_plain(alias)) {
        return Err(must_be("alias", "lower-case letters, digits, `-` and `_`", alias));
    }
    if spec.vm.keeps_root() {
        return Err(OpError::field("keep_root", "is not possible for an app, whose replicas are replaced")
            .hint("keep its data in a volume"));
    }
    let spread = spec.vm.options.as_ref().and_then(|options| options.policy.spread.as_deref());
    if let Some(other) = spread.filter(|spread| ![SPREAD_REQUIRED, "preferred"].contains(spread)) {
        return Err(must_be("spread", "`preferred` or `required` for an app", other));
    }
    let Some(path) = &spec.ready_path else { return Ok(()) };
    if !path.starts_with('/') || !path.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(must_be("ready_path", "a path such as /healthz", path));
    }
    if spec.checked_port().is_none() {
        return Err(OpError::field("ready_port", "is required for a path, because the app publishes no TCP port"));
    }
    Ok(())
}

pub(super) fn unset(spec: &mut AppSpec, setting: &str) -> Result<(), OpError> {
    let default = AppSpec::new(spec.vm.clone());
    match setting.replace('_', "-").as_str() {
        "host" => {
            spec.routes.clear();
            spec.http_port = None;
            spec.tls = None;
        }
        "redirect" => spec.routes.retain(|route| route.redirect.is_none()),
        "http-port" => spec.http_port = None,
        "tls" => spec.tls = None,
        "after" => spec.after.clear(),
        "project" => spec.project = None,
        "alias" => spec.aliases.clear(),
        "ready-port" => spec.ready_port = None,
        "ready-path" => spec.ready_path = None,
        "ready-timeout" => spec.ready_timeout_ms = default.ready_timeout_ms,
        "drain-timeout" => spec.drain_timeout_ms = default.drain_timeout_ms,
        "expected-port" => spec.expected_port = None,
        "max-body" => set_limits(spec, TrafficLimits { body_bytes_max: None, ..spec.limits() }),
        "response-timeout" => set_limits(spec, TrafficLimits { response_timeout_ms: None, ..spec.limits() }),
        "upload-timeout" => set_limits(spec, TrafficLimits { upload_timeout_ms: None, ..spec.limits() }),
        "replica-wait" => set_limits(spec, TrafficLimits { replica_wait_ms: None, ..spec.limits() }),
        "stop-first" => spec.stop_first = false,
        "restart" => spec.vm.options.get_or_insert_default().policy.restart = Restart::Always,
        other if super::scaling::unset(spec, other) => {}
        _ => return crate::vm::update::unset(&mut spec.vm, setting),
    }
    Ok(())
}
