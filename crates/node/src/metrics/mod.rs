//! `GET /metrics`: what the parts of the node count in the registry, what the core answers when it is asked, and what the
//! operating system knows about the process.
//!
//! Names follow Prometheus' conventions: base units, `_total` for counters. Series by peer, task, operation or group are
//! bounded by what there is of these, groups by `METRICS_GROUPS_MAX`, because a scrape of ten thousand groups would be
//! megabytes of text that nobody reads; the totals count all.

mod alerts;
mod backups;
mod beam;
mod cluster;
mod consensus;
mod jobs;
mod lag;
mod links;
mod process;
mod storage;
mod summary;
mod templates;
mod turns;
mod usage;
mod volumes;

use std::path::Path;
use std::sync::Arc;

use base::Millis;
use base::limits::NODE_UNREACHABLE_AFTER;
use engine::{Reply, Request, Target};
use itertools::Itertools;
use metadata::Metadata;
use ports::{GetCertificate, Hosts};
use runtime::{Clock, Exposition, Kind, Registry, Supervisor, TaskSnapshot};
use tokio::sync::Mutex;
use transport::Transport;
use workers::{Attachments, Services};

use crate::handle::{NodeHandle, REQUEST_QUEUE};
use crate::limits::METRICS_GROUPS_MAX;

pub(crate) use turns::Turns;

/// How long the core may take to answer a scrape. Without its answer the rest is told all the same.
const CORE_WITHIN: Millis = Millis(1_000);

/// How much a node says. In full, that makes the text of a whole cluster grow with the square of its nodes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Detail {
    Full,
    /// Only the [main families](summary::FAMILIES). Of tasks and silences, only those that are problems.
    Summary,
}

/// Puts together what a scrape gets.
#[derive(Clone)]
pub(crate) struct Scraper {
    pub handle: NodeHandle,
    pub registry: Registry,
    pub supervisor: Supervisor,
    pub transport: Transport,
    pub services: Services,
    pub attachments: Arc<Attachments>,
    pub data_dir: Arc<Path>,
    /// One scrape at a time, however many ask.
    pub turn: Arc<Mutex<()>>,
}

impl Scraper {
    async fn usage(&self) -> Option<usage::Usage> {
        let deadline = Clock.now().mono.plus(CORE_WITHIN);
        let hosts: &(dyn Hosts + 'static) = &self.services;
        let answers = tokio::try_join!(
            self.handle.request(Target::Here, deadline, Request::Status),
            hosts.call(self.handle.me(), deadline, ports::GetFiles { with_journal: false }),
            hosts.call(self.handle.me(), deadline, ports::GetLoad),
        );
        let Ok((Reply::Status(status), files, load)) = answers else { return None };
        Some(usage::Usage::new(&self.handle.metadata(), &status, &files, load))
    }

    /// Everything, in Prometheus' text format 0.0.4.
    pub async fn scrape(self) -> String {
        self.scrape_in(Detail::Full, METRICS_GROUPS_MAX).await
    }

    async fn scrape_in(self, detail: Detail, groups_max: u32) -> String {
        let _turn = self.turn.lock().await;
        let request = Request::ConsensusStats { listed_max: groups_max };
        let stats = match self.handle.request_within(CORE_WITHIN, Target::Here, request).await {
            Ok(Reply::ConsensusStats(stats)) => Some(stats),
            _ => None,
        };
        let deadline = Clock.now().mono.plus(CORE_WITHIN);
        let served = <dyn Hosts>::call(&self.services, self.handle.me(), deadline, GetCertificate).await;
        let link_lags = <dyn Hosts>::call(&self.services, self.handle.me(), deadline, ports::GetLinkLags).await;
        let lags = if stats.is_some() { lag::measure(&self.handle, &self.services).await } else { Vec::new() };
        let usage = if stats.is_some() && detail == Detail::Full { self.usage().await } else { None };
        let metadata = self.handle.metadata();
        let certificates = alerts::certificates(&metadata, served.ok().and_then(|report| report.certificate));
        let mut task_list = self.supervisor.list();
        if detail == Detail::Summary {
            task_list.retain(|task| task.run > 1 || !is_running(task));
        }
        let (mut out, threads) = match detail {
            Detail::Full => (Exposition::new(), process::threads()),
            Detail::Summary => (Exposition::only(summary::FAMILIES), process::Threads::new()),
        };
        build_info(&mut out);
        process::write(&mut out, &self.data_dir, &threads);
        let waiting = self.handle.queues.iter().map(|queue| REQUEST_QUEUE.saturating_sub(queue.capacity())).sum();
        core(&mut out, stats.as_deref(), waiting, &metadata, detail);
        tables(&mut out, &metadata);
        lag::write(&mut out, lags);
        links::write(&mut out, &link_lags.unwrap_or_default());
        storage::write(&mut out, &metadata, &self.handle.tiers().map(|it| it.report()).unwrap_or_default());
        alerts::write(&mut out, metadata.alerts.values().map(|record| &record.alert), &certificates);
        backups::write(&mut out, &metadata.backups);
        jobs::write(&mut out, &metadata.jobs.values().collect::<Vec<_>>());
        templates::write(&mut out, &metadata);
        if let Some(usage) = usage {
            usage.write(&mut out, groups_max as usize);
        }
        beam::write(&mut out, &self.attachments.latest_samples());
        tasks(&mut out, &task_list);
        self.transport.count_waiting();
        self.registry.render_into(&mut out);
        out.finish()
    }
}

/// Every series that a scrape can have, without values that mean anything: for the reference page. What writes a scrape
/// writes this.
#[doc(hidden)]
#[must_use]
pub fn every_metric(metadata: &Metadata, task: &TaskSnapshot) -> String {
    let registry = Registry::new();
    transport::register_metrics(&registry);
    kafka::register_metrics(&registry);
    crate::disk::register_metrics(&registry);
    crate::observe::register_metrics(&registry);
    entrance::register_metrics(&registry);
    Turns::new(&registry);
    let group = engine::GroupConsensus {
        group: base::GroupId::META,
        term: 0,
        leader: None,
        elections: engine::Elections::default(),
        commit: 0,
        applied: 0,
    };
    let peers = [(base::NodeId(2), 0)].into();
    let stats = engine::ConsensusStats { listed: vec![group], peers, ..engine::ConsensusStats::default() };
    let mut out = Exposition::new();
    build_info(&mut out);
    process::write(&mut out, Path::new("/"), &[("core".to_owned(), (0.0, 0.0))].into());
    core(&mut out, Some(&stats), 0, metadata, Detail::Full);
    tables(&mut out, metadata);
    lag::write(&mut out, vec![lag::Lag { records: Some(0), ..Default::default() }]);
    alerts::write(&mut out, [&metadata::Alert::default()].into_iter(), &[("file", base::Wall(0), base::Wall(0))]);
    backups::write(&mut out, &metadata.backups);
    links::write(&mut out, &[(String::new(), ports::LinkLag::default())].into());
    storage::write(&mut out, metadata, &ports::TierReport::default());
    jobs::write_example(&mut out);
    templates::write(&mut out, metadata);
    usage::Usage::example().write(&mut out, 1);
    beam::write_example(&mut out);
    tasks(&mut out, std::slice::from_ref(task));
    registry.render_into(&mut out);
    let only_of_clusters =
        cluster::merge(&[cluster::NodeMetrics { name: "node".into(), up: true, text: String::new() }]);
    out.finish() + &only_of_clusters
}

fn core(
    out: &mut Exposition,
    stats: Option<&engine::ConsensusStats>,
    waiting: usize,
    metadata: &Metadata,
    detail: Detail,
) {
    let help = "1 if the node's core answered this scrape within a second. If not, the core's series are missing.";
    out.gauge("muster_core_answered", help, f64::from(stats.is_some()));
    out.gauge("muster_core_requests_queued", "Requests that wait to be taken by the core.", waiting as f64);
    if let Some(stats) = stats {
        let mut told = stats.clone();
        told.peers.retain(|_, silence| detail == Detail::Full || *silence >= NODE_UNREACHABLE_AFTER.0);
        consensus::write(out, &told, metadata);
        let is_silent = |node: &base::NodeId| stats.peers.get(node).is_none_or(|ms| *ms >= NODE_UNREACHABLE_AFTER.0);
        let hosts = metadata.vms.values().filter_map(compute::VmRecord::reporting_node);
        let unknown = hosts.filter(|node| *node != stats.node && is_silent(node)).count();
        let help = "Virtual machines whose nodes this node cannot reach. Their last phases may no longer hold.";
        out.gauge("muster_cluster_vms_unknown", help, unknown as f64);
    }
}

fn build_info(out: &mut Exposition) {
    let labels = [("version", env!("CARGO_PKG_VERSION")), ("arch", std::env::consts::ARCH)];
    out.family("muster_build_info", Kind::Gauge, "Always 1; the labels name version and architecture of the binary.")
        .sample(&labels, 1.0);
}

/// The cluster, as this node's copy of the tables has it: the same on every node, sooner or later.
fn tables(out: &mut Exposition, metadata: &Metadata) {
    let help = "Position in the log of __meta up to which this node has applied it.";
    out.gauge("muster_meta_applied_index", help, metadata.applied as f64);
    out.gauge("muster_cluster_topics", "Topics in the cluster.", metadata.topics.len() as f64);
    out.gauge(
        "muster_cluster_partitions",
        "Partitions of all topics.",
        metadata.partitions.keys().filter(|group| !group.is_volume()).count() as f64,
    );
    let help = "Members of the cluster, by state: active, draining, lost, leaving or removing.";
    let lifecycles = metadata.nodes.values().map(|node| node.lifecycle.as_str());
    out.family("muster_cluster_nodes", Kind::Gauge, help).samples_by("lifecycle", counts(lifecycles));
    let help = "Virtual machines in the cluster, by the phase that their nodes reported last.";
    let phases = metadata.vms.values().map(|vm| format!("{:?}", vm.phase).to_lowercase());
    out.family("muster_cluster_vms", Kind::Gauge, help).samples_by("phase", counts(phases));
    let dropped = metadata.outbox_dropped as f64;
    let help = "Events that were dropped because too many were waiting to be published.";
    out.counter("muster_cluster_events_dropped_total", help, dropped);
}

/// How many there are of each value, in the order of the values.
fn counts<T: Ord>(values: impl Iterator<Item = T>) -> impl Iterator<Item = (T, f64)> {
    values.sorted().dedup_with_count().map(|(count, value)| (value, count as f64))
}

fn tasks(out: &mut Exposition, tasks: &[TaskSnapshot]) {
    let help = "Restarts of a task inside the node.";
    out.family("muster_task_restarts_total", Kind::Counter, help)
        .samples_by("task", tasks.iter().map(|task| (&task.name, task.run.saturating_sub(1) as f64)));
    out.family("muster_task_running", Kind::Gauge, "1 while a task inside the node runs.")
        .samples_by("task", tasks.iter().map(|task| (&task.name, f64::from(is_running(task)))));
}

fn is_running(task: &TaskSnapshot) -> bool {
    task.state == runtime::TaskState::Running
}
