//! What the users of a simulated cluster do. A run has any subset of these, beside the [clients](crate::clients) that every
//! run has.
//!
//! A new variant is drawn by the [swarm](crate::swarm) without further work.

use std::collections::BTreeSet;
use std::fmt;

use clap::ValueEnum;
use itertools::Itertools;

use crate::stats::Stats;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
pub enum Workload {
    /// Clients write and scan a compacted topic.
    Compaction,
    /// Clients contend for locks.
    Locks,
    /// Transactional producers feed consumer groups.
    Transactions,
    /// An operator moves, adds and throttles partitions.
    Reassignments,
    /// VMs hold leases, and outages outlast them.
    Failover,
    /// A user moves VMs live, and something fails at each step of a move.
    Moves,
    /// An app is updated, scaled and drained while clients connect to it.
    Apps,
    /// Guests use a replicated volume while its owner grows, copies, restores and converts it.
    Volumes,
    /// The balancer spreads an uneven topic.
    Balance,
    /// A tiered topic is written and read while its store fails.
    Tiers,
    /// A link follows a model of Kafka, and is promoted.
    Links,
    /// An app sleeps, wakes and scales.
    Sleep,
    /// Nodes keep columns of all topics, which are compared with the log.
    Queries,
    /// Nodes write their history while its topic is deleted.
    History,
    /// Jobs run on request, on a schedule and for records.
    Jobs,
    /// A share group works off a queue.
    Queue,
    /// An administrator changes users, quotas, schemas and settings.
    Administrator,
    /// Hosts report full disks, which raises alerts.
    Alerts,
    /// An Erlang cluster is attached, and gets messages.
    Erlang,
    /// Backups are made, verified, deleted and restored.
    Backups,
    /// Keys that only one member has are shared with the others.
    ClusterKeys,
    /// Images are imported, booted and deleted.
    Images,
    /// Nodes write audit entries.
    Audit,
    /// Committed offsets are compared with `__consumer_offsets`.
    Offsets,
    /// A guest prints to its console.
    Console,
    /// Webhooks receive the cluster's events.
    Webhooks,
    /// A pipeline writes records and commits its offset.
    Pipeline,
    /// A guest writes to a local volume.
    LocalVolume,
    /// Others fill the disks of hosts, on which volumes are then placed, reduced, cleaned up and shut down.
    Crowding,
    /// At the end, an operator makes one survivor the whole cluster, with whatever the other workloads have left on it.
    Recovery,
}

impl Workload {
    /// The workloads of `--background` alone.
    pub const BACKGROUND: [Workload; 10] = [
        Workload::Administrator,
        Workload::Alerts,
        Workload::Erlang,
        Workload::Backups,
        Workload::ClusterKeys,
        Workload::Images,
        Workload::Audit,
        Workload::Offsets,
        Workload::Console,
        Workload::Webhooks,
    ];

    pub fn all() -> impl Iterator<Item = Workload> {
        Workload::value_variants().iter().copied()
    }

    /// Whether nodes must run the crate `workers` for it.
    #[must_use]
    pub fn needs_workers(self) -> bool {
        use Workload::{Compaction, Failover, Locks, Moves, Reassignments, Recovery, Transactions};
        !matches!(self, Compaction | Locks | Transactions | Reassignments | Failover | Moves | Recovery)
    }

    /// The workloads whose data it uses.
    fn prerequisites(self) -> &'static [Workload] {
        match self {
            Workload::Backups => &[Workload::Pipeline, Workload::LocalVolume],
            Workload::Offsets => &[Workload::Pipeline],
            _ => &[],
        }
    }

    /// Whether a run has given this workload's checkers something to judge.
    #[must_use]
    pub fn was_judged(self, stats: &Stats) -> bool {
        let counter = match self {
            Workload::Locks => return stats.locks_acquired > 0,
            Workload::Compaction => "compacted topics scanned",
            Workload::Transactions => "offsets in transactions",
            Workload::Reassignments => "moves completed",
            Workload::Failover => "console lines",
            Workload::Moves => "guests moved",
            Workload::Apps => "apps settled",
            Workload::Volumes => "reads of volumes compared",
            Workload::Balance => "balances awaited",
            Workload::Tiers => "offloaded records compared",
            Workload::Links => "linked partitions compared",
            Workload::Sleep => "apps grown and put to sleep",
            Workload::Queries => "columns compared",
            Workload::History => "histories awaited",
            Workload::Jobs => "results compared",
            Workload::Queue => "queues drained",
            Workload::Administrator => "commands of the administrator",
            Workload::Alerts => "alerts awaited",
            Workload::Erlang => "messages sent to Erlang nodes",
            Workload::Backups => "topics compared",
            Workload::ClusterKeys => "runs with shared keys",
            Workload::Images => "images imported and copied",
            Workload::Audit => "audit entries compared",
            Workload::Offsets => "published offsets compared",
            Workload::Console => "console lines awaited",
            Workload::Webhooks => "events delivered",
            Workload::Pipeline => "offsets of the pipeline",
            Workload::LocalVolume => "writes to a local volume",
            Workload::Crowding => "volumes on full hosts judged",
            Workload::Recovery => "survivors recovered",
        };
        stats.background.contains_key(counter) || stats.applications.contains_key(counter)
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.to_possible_value().expect("no variant is skipped").get_name())
    }
}

/// A set of workloads that has the prerequisites of each.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Workloads(BTreeSet<Workload>);

impl Workloads {
    #[must_use]
    pub fn contains(&self, workload: Workload) -> bool {
        self.0.contains(&workload)
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = Workload> {
        self.0.iter().copied()
    }

    /// The set without a workload, unless another one needs it.
    #[must_use]
    pub fn without(&self, workload: Workload) -> Workloads {
        self.iter().filter(|other| *other != workload).collect()
    }
}

impl FromIterator<Workload> for Workloads {
    fn from_iter<T: IntoIterator<Item = Workload>>(workloads: T) -> Self {
        let with_prerequisites = |workload: Workload| workload.prerequisites().iter().copied().chain([workload]);
        Workloads(workloads.into_iter().flat_map(with_prerequisites).collect())
    }
}

impl fmt::Display for Workloads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.iter().format(","))
    }
}
