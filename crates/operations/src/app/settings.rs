//! The settings of an app: those of a VM, and how its replicas are checked and replaced.

use compute::Restart;
use compute::app::{AppSpec, Route, SPREAD_REQUIRED, Tls};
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
    /// HTTP requests for these go to the app, at every node: each `HOST[/PATH]`.
    #[schemars(length(max = 32))]
    host: Option<Vec<String>>,
    /// The replicas' port for those requests; by default the first published one, or 80.
    #[schemars(range(min = 1, max = 65_535))]
    http_port: Option<u16>,
    /// Serve the hosts by HTTPS: `acme` (which accepts the authority's terms), or `secret:NAME` with your certificate and key.
    #[schemars(length(min = 1, max = 255))]
    tls: Option<String>,
    /// A replica gets traffic once this port of it accepts connections; by default the first that gets any.
    #[schemars(range(min = 1, max = 65_535))]
    ready_port: Option<u16>,
    /// A replica gets traffic only while an HTTP GET of this path on that port succeeds.
    #[schemars(length(min = 1, max = 255))]
    ready_path: Option<String>,
    /// Roll back if no further replica becomes ready for this long; by default `3m`.
    ready_timeout: Option<String>,
    /// How long a replica that is replaced may finish its connections; by default `30s`.
    drain_timeout: Option<String>,
    /// Stop each old replica before its replacement starts.
    stop_first: Option<bool>,
    /// Begin each roll-out only after those of these apps have succeeded.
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
        if let Some(hosts) = &self.host {
            spec.routes = hosts
                .iter()
                .map(|host| host.parse::<Route>())
                .collect::<Result<_, _>>()
                .map_err(|error| not_valid("host", error))?;
        }
        set(&mut spec.http_port, self.http_port.map(Some));
        set(&mut spec.tls, self.tls.as_deref().map(parse_tls).transpose()?.map(Some));
        set(&mut spec.ready_port, self.ready_port.map(Some));
        set(&mut spec.ready_path, self.ready_path.map(Some));
        set(&mut spec.ready_timeout_ms, duration("ready_timeout", self.ready_timeout.as_deref(), 1_000)?);
        set(&mut spec.drain_timeout_ms, duration("drain_timeout", self.drain_timeout.as_deref(), 0)?);
        set(&mut spec.stop_first, self.stop_first);
        set(&mut spec.after, self.after);
        set(&mut spec.project, self.project.map(Some));
        set(&mut spec.aliases, self.alias);
        check(&spec)?;
        Ok(spec)
    }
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
        "http-port" => spec.http_port = None,
        "tls" => spec.tls = None,
        "after" => spec.after.clear(),
        "project" => spec.project = None,
        "alias" => spec.aliases.clear(),
        "ready-port" => spec.ready_port = None,
        "ready-path" => spec.ready_path = None,
        "ready-timeout" => spec.ready_timeout_ms = default.ready_timeout_ms,
        "drain-timeout" => spec.drain_timeout_ms = default.drain_timeout_ms,
        "stop-first" => spec.stop_first = false,
        "restart" => spec.vm.options.get_or_insert_default().policy.restart = Restart::Always,
        _ => return crate::vm::update::unset(&mut spec.vm, setting),
    }
    Ok(())
}
