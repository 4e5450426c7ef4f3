//! An app: a number of equal VMs, its *replicas*, behind one address.
//!
//! ```text
//!  added ──▶ starting ◀──▶ ready ── retired ──▶ draining ── no connections ──▶ stopping ──▶ removed
//! ```
//!
//! A replica never changes its settings. New settings are a new *revision*, and [`rollout`] replaces the replicas.

pub mod rollout;
mod route;
pub mod scaling;

use std::collections::BTreeMap;

use base::{ClusterVersion, StartId, VmId, Wall};
use minicbor::{Decode, Encode};

pub use self::route::{Route, RouteError, Tls};
use self::scaling::{Scaled, Scaling};
use crate::{Protocol, PublishedPort, Restart, VmDesired, VmPhase, VmRecord, VmSpec, VolumeMount};

/// The value of `--spread` with which replicas never share a node.
pub const SPREAD_REQUIRED: &str = "required";

/// The settings of one revision.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct AppSpec {
    /// The replicas' settings as the user gave them: see [`AppRecord::replica_spec`].
    #[n(0)]
    pub vm: VmSpec,
    /// The guest's port that must accept connections, if not the first one that gets traffic.
    #[n(1)]
    pub ready_port: Option<u16>,
    /// The HTTP path on that port that must answer with success.
    #[n(2)]
    pub ready_path: Option<String>,
    /// How long a roll-out waits for the next replica to become ready.
    #[n(3)]
    pub ready_timeout_ms: u64,
    /// How long the connections of a retired replica may last.
    #[n(4)]
    pub drain_timeout_ms: u64,
    /// An old replica ends before its replacement starts.
    #[n(5)]
    pub stop_first: bool,
    #[n(6)]
    pub routes: Vec<Route>,
    /// The guest's port for the routes, if the user has named one.
    #[n(7)]
    pub http_port: Option<u16>,
    #[n(8)]
    pub tls: Option<Tls>,
    /// The apps whose roll-outs must be complete before this one begins.
    #[n(9)]
    pub after: Vec<String>,
    /// The apps of one project also know each other by their `aliases`.
    #[n(10)]
    pub project: Option<String>,
    #[n(11)]
    pub aliases: Vec<String>,
    /// `None` if all are the default ones. Since cluster version 5.
    #[n(12)]
    pub limits: Option<TrafficLimits>,
    /// A port on which the program is expected to listen, if no other one is checked. Since cluster version 5.
    #[n(13)]
    pub expected_port: Option<u16>,
    /// Set if it sleeps or scales by itself. Since cluster version 5.
    #[n(14)]
    pub scaling: Option<Box<Scaling>>,
}

/// An app's own limits for its requests. `None` stands for the default.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct TrafficLimits {
    #[n(0)]
    pub body_bytes_max: Option<u64>,
    /// How long a replica may be silent during a request.
    #[n(1)]
    pub response_timeout_ms: Option<u64>,
    /// How long a client has for a body, beside the time that its size earns.
    #[n(2)]
    pub upload_timeout_ms: Option<u64>,
    /// How long a client waits while no replica is available.
    #[n(3)]
    pub replica_wait_ms: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Revision {
    #[n(0)]
    pub spec: AppSpec,
    #[n(1)]
    pub created: Wall,
    /// Its roll-out was completed.
    #[n(2)]
    pub succeeded: bool,
    #[n(3)]
    pub failure: Option<RolloutFailure>,
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct RolloutFailure {
    #[n(0)]
    pub reason: String,
    /// The VM whose console may tell more.
    #[n(1)]
    pub replica: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Replica {
    #[n(0)]
    pub revision: u64,
    /// The start that passes the readiness check.
    #[n(1)]
    pub ready: Option<StartId>,
    /// Why the last check failed.
    #[n(2)]
    pub problem: Option<String>,
    /// It gets no new connections, unless no other replica could take them. This is final.
    #[n(3)]
    pub retired: bool,
    /// It has been ready at some time, which counts as progress of its roll-out.
    #[n(4)]
    pub was_ready: bool,
}

/// An app in the replicated state.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct AppRecord {
    /// From the sequence of the VMs' ids.
    #[n(0)]
    pub id: u64,
    #[n(1)]
    pub name: String,
    #[n(2)]
    pub created: Wall,
    /// The number of replicas that the user has set. See [`AppRecord::wanted`].
    #[n(3)]
    pub count: u32,
    /// The latest revisions, and all that are in use.
    #[n(4)]
    pub revisions: BTreeMap<u64, Revision>,
    /// The revision that all replicas should have.
    #[n(5)]
    pub target: u64,
    /// The last revision that was rolled out completely.
    #[n(6)]
    pub stable: Option<u64>,
    /// The revision that the user asked for last, if it has failed.
    #[n(7)]
    pub failed: Option<u64>,
    #[n(8)]
    pub replicas: BTreeMap<VmId, Replica>,
    /// The names of removed replicas whose consoles are kept, the oldest first.
    #[n(9)]
    pub former: Vec<String>,
    #[n(10)]
    pub deleting: bool,
    /// Counts the changes of the app and its VMs, so that a plan for an earlier state is refused.
    #[n(11)]
    pub version: u64,
    /// The last decision of the autoscaler. Since cluster version 5.
    #[n(12)]
    pub scaled: Option<Scaled>,
    /// The HTML with which the entrance answers in its place. Since cluster version 5.
    #[n(13)]
    pub maintenance: Option<String>,
}

impl VmSpec {
    /// The app of which the VM is a replica.
    #[must_use]
    pub fn app(&self) -> Option<&str> {
        self.options.as_ref()?.policy.app.as_deref()
    }

    #[must_use]
    pub fn published_ports(&self) -> &[PublishedPort] {
        self.options.as_ref().map_or(&[], |options| &options.network.publish)
    }

    #[must_use]
    pub fn writable_volume(&self) -> Option<&VolumeMount> {
        self.options.as_ref()?.disks.volumes.iter().find(|mount| !mount.read_only)
    }
}

impl VmRecord {
    /// The name by which roles cover it: that of its app or job, or else its own.
    #[must_use]
    pub fn owner_name(&self) -> &str {
        self.spec.app().or_else(|| Some(&self.spec.attempt()?.job)).unwrap_or(&self.name)
    }

    /// Whether its program has succeeded and is not meant to run again.
    #[must_use]
    pub fn has_completed(&self) -> bool {
        let succeeded = self.exit().is_some_and(|exit| crate::service::is_success(exit.code, &exit.reason));
        self.phase == VmPhase::Stopped && succeeded && self.spec.restart() != Restart::Always
    }
}

impl AppSpec {
    /// With the defaults of an app.
    #[must_use]
    pub fn new(vm: VmSpec) -> AppSpec {
        AppSpec {
            vm,
            ready_port: None,
            ready_path: None,
            ready_timeout_ms: 180_000,
            drain_timeout_ms: 30_000,
            stop_first: false,
            routes: Vec::new(),
            http_port: None,
            tls: None,
            after: Vec::new(),
            project: None,
            aliases: Vec::new(),
            limits: None,
            expected_port: None,
            scaling: None,
        }
    }

    /// The first cluster version at which every node can store it.
    #[must_use]
    pub fn since(&self) -> ClusterVersion {
        let needs_version_5 = self.limits.is_some()
            || self.expected_port.is_some()
            || self.scaling.is_some()
            || self.routes.iter().any(|route| route.is_wildcard() || route.redirect.is_some());
        self.vm.since().max(if needs_version_5 { ClusterVersion::V5 } else { ClusterVersion::V4 })
    }

    #[must_use]
    pub fn limits(&self) -> TrafficLimits {
        self.limits.unwrap_or_default()
    }

    /// The routes that lead to its replicas, each as `HOST[/PATH]`.
    #[must_use]
    pub fn hosts(&self) -> Vec<String> {
        self.routes.iter().filter(|route| route.redirect.is_none()).map(ToString::to_string).collect()
    }

    /// The other routes, each as `FROM=TO`.
    #[must_use]
    pub fn redirects(&self) -> Vec<String> {
        self.routes.iter().filter_map(|route| Some(format!("{route}={}", route.redirect.as_ref()?))).collect()
    }

    /// The guest's port that the readiness check connects to.
    #[must_use]
    pub fn checked_port(&self) -> Option<u16> {
        let routed = (!self.routes.is_empty()).then(|| self.routed_port());
        self.ready_port.or(routed).or(self.first_tcp_port())
    }

    /// The guest's port to which the routes lead.
    #[must_use]
    pub fn routed_port(&self) -> u16 {
        self.http_port.or(self.first_tcp_port()).unwrap_or(80)
    }

    fn first_tcp_port(&self) -> Option<u16> {
        self.vm.published_ports().iter().find(|port| port.protocol == Protocol::Tcp).map(|port| port.guest)
    }

    /// The secret with the user's own certificate.
    #[must_use]
    pub fn tls_secret(&self) -> Option<&str> {
        match &self.tls {
            Some(Tls::Secret(name)) => Some(name),
            Some(Tls::Acme) | None => None,
        }
    }
}

impl Replica {
    /// Whether it is on its way out, also because a user has deleted its VM.
    #[must_use]
    pub fn is_leaving(&self, vm: &VmRecord) -> bool {
        self.retired || vm.desired == VmDesired::Deleted
    }

    /// Whether it gets new connections.
    #[must_use]
    pub fn is_ready(&self, vm: &VmRecord) -> bool {
        !self.retired && self.ready == Some(vm.start_id()) && vm.is_well()
    }

    /// Why it is not ready.
    #[must_use]
    pub fn trouble(&self, vm: &VmRecord) -> String {
        match &self.problem {
            _ if !vm.reason.is_empty() => vm.reason.clone(),
            _ if vm.health() == Some("starting") => "its health check has not succeeded".to_owned(),
            Some(problem) if vm.phase == VmPhase::Running => problem.clone(),
            _ => format!("it is {}", vm.phase.as_str().to_lowercase()),
        }
    }
}

impl AppRecord {
    /// The settings that all replicas should have.
    #[must_use]
    pub fn spec(&self) -> &AppSpec {
        &self.revisions[&self.target].spec
    }

    #[must_use]
    pub fn spec_of(&self, replica: &Replica) -> &AppSpec {
        &self.revisions[&replica.revision].spec
    }

    /// The settings that are known to work, if there are any, or else the latest.
    #[must_use]
    pub fn stable_spec(&self) -> &AppSpec {
        &self.revisions[&self.stable.unwrap_or(self.target)].spec
    }

    #[must_use]
    pub fn last_revision(&self) -> u64 {
        self.revisions.keys().next_back().copied().unwrap_or(0)
    }

    /// Whether a replica has the revision, or may get it without a user's request.
    #[must_use]
    pub fn uses(&self, revision: u64) -> bool {
        revision == self.target
            || Some(revision) == self.stable
            || self.replicas.values().any(|it| it.revision == revision)
    }

    pub fn specs_in_use(&self) -> impl Iterator<Item = &AppSpec> {
        self.revisions.iter().filter(|(number, _)| self.uses(**number)).map(|(_, revision)| &revision.spec)
    }

    #[must_use]
    pub fn failure(&self) -> Option<&RolloutFailure> {
        self.revisions.get(&self.failed?)?.failure.as_ref()
    }

    /// The settings of a new replica. The nodes open the app's ports, not its VMs. Each revision is spread by itself, so that a
    /// replica can start beside the one that it replaces.
    #[must_use]
    pub fn replica_spec(&self) -> VmSpec {
        let mut spec = self.spec().vm.clone();
        let options = spec.options.get_or_insert_default();
        options.network.publish.clear();
        options.program.aliases = Some(self.spec().aliases.clone());
        let policy = &mut options.policy;
        policy.spread_required = Some(policy.spread.as_deref() == Some(SPREAD_REQUIRED));
        policy.spread = Some(format!("{}/{}", self.name, self.target));
        policy.app = Some(self.name.clone());
        spec
    }
}
