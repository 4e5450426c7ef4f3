//! Everything around the workers that outlives a process: stores, files, links, and the checkers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::{GroupId, NodeId, SplitMix64};
use compute::VolumeRecord;
use futures::channel::oneshot;
use metadata::{AUDIT_TOPIC, Command, ImageChange, Metadata, OFFSETS_TOPIC, console_topic};
use parking_lot::{Mutex, MutexGuard};
use stream::Update;

use super::process::ProcessHandle;
use super::streams::Links;
use super::twins::{ErlangNodes, Host, StoreFiles};
use crate::Workload;
use crate::check::background::{
    Alerts, Backups, Holders, Images, OwnTopics, Webhooks, alerts, apps, balance, images, jobs, links, own_topics,
    queue, sleep, tiers, volumes,
};
use crate::time::{Nanos, ms};

pub struct Outside {
    pub now: Nanos,
    random: SplitMix64,
    has_faults: bool,
    /// Faults have stopped.
    pub calm: bool,
    /// The nodes can read their figures, and write them to `muster.history`.
    pub keeps_history: bool,
    /// The columns on the disks of all nodes; `None` if nodes run no queries.
    pub columns: Option<super::twins::queries::Columns>,
    /// The clients are to make their last checks, and finish.
    pub closing: bool,
    /// The cluster's state after the last committed command.
    pub state: Arc<Metadata>,
    pub processes: BTreeMap<NodeId, ProcessHandle>,
    /// The nodes that an operator is about to remove.
    pub departing: Vec<NodeId>,
    pub links: Links,
    pub hosts: BTreeMap<NodeId, Host>,
    pub source: super::twins::source::Kafka,
    pub store: StoreFiles,
    /// It is `None` unless the nodes balance.
    pub balance: Option<balance::Balance>,
    /// The nodes report their replicas as of this state.
    pub surveyed: Arc<Metadata>,
    pub tiered: BTreeMap<GroupId, tiers::TieredLog>,
    pub erlang: ErlangNodes,
    pub last_backup: Option<LastBackup>,

    pub alerts: Alerts,
    pub apps: apps::Apps,
    pub visits: sleep::Visits,
    pub volume: volumes::Volume,
    pub queue: queue::Queue,
    /// The input of each guest that has got records.
    pub inputs: BTreeMap<base::VmId, Vec<u8>>,
    pub backups: Backups,
    pub holders: Holders,
    pub mirrors: links::Mirrors,
    pub images: Images,
    pub own_topics: OwnTopics,
    pub webhooks: Webhooks,
    pub violation: Option<(&'static str, String)>,
    /// The invariants that clients wait for in the end, each with what is still missing.
    pub awaited: BTreeMap<&'static str, String>,
    pub unfinished: BTreeSet<Workload>,
    /// The worker of a node has deleted the files of these local volumes, and the world has not been told yet.
    pub deleted_volumes: Vec<(NodeId, VolumeRecord)>,
    pub tier_answers: Vec<super::tier_reads::TierAnswer>,
    pub counts: Vec<&'static str>,
    /// The faults and operators' actions among those counts.
    pub incidents: BTreeSet<&'static str>,
    timers: BTreeMap<Nanos, Vec<oneshot::Sender<()>>>,
}

/// The backup that was made after the faults had stopped.
pub struct LastBackup {
    pub name: String,
    pub created_ms: i64,
    /// The cluster's state before and after it was made.
    pub before: Arc<Metadata>,
    pub after: Arc<Metadata>,
}

/// Clones share one [`Outside`].
#[derive(Clone)]
pub struct Shared(Arc<Mutex<Outside>>);

impl Shared {
    pub fn new(seed: u64, has_faults: bool) -> Shared {
        Shared(Arc::new(Mutex::new(Outside {
            now: 0,
            random: SplitMix64::new(seed),
            has_faults,
            calm: false,
            keeps_history: false,
            columns: None,
            closing: false,
            state: Arc::default(),
            processes: BTreeMap::new(),
            departing: Vec::new(),
            links: Links::default(),
            hosts: BTreeMap::new(),
            source: Default::default(),
            store: StoreFiles::default(),
            balance: None,
            surveyed: Arc::default(),
            tiered: BTreeMap::new(),
            erlang: ErlangNodes::default(),
            last_backup: None,
            alerts: Alerts::default(),
            apps: apps::Apps::default(),
            visits: sleep::Visits::default(),
            volume: volumes::Volume::default(),
            queue: queue::Queue::default(),
            inputs: BTreeMap::new(),
            backups: Backups::default(),
            holders: Holders::default(),
            mirrors: links::Mirrors::default(),
            images: Images::default(),
            own_topics: OwnTopics::default(),
            webhooks: Webhooks::default(),
            violation: None,
            awaited: BTreeMap::new(),
            unfinished: BTreeSet::new(),
            deleted_volumes: Vec::new(),
            tier_answers: Vec::new(),
            counts: Vec::new(),
            incidents: BTreeSet::new(),
            timers: BTreeMap::new(),
        })))
    }

    pub fn lock(&self) -> MutexGuard<'_, Outside> {
        self.0.lock()
    }

    /// Calls `act` under the lock. Async code uses this, so that it cannot hold the lock while it waits.
    pub fn with<T>(&self, act: impl FnOnce(&mut Outside) -> T) -> T {
        act(&mut self.lock())
    }

    /// Lets some virtual time pass.
    pub async fn pause(&self, min_ms: u64, max_ms: u64) {
        let (timer, fired) = oneshot::channel();
        self.with(|outside| {
            let at = outside.now + outside.random.between(ms(min_ms), ms(max_ms));
            outside.timers.entry(at).or_default().push(timer);
        });
        let _ = fired.await;
    }

    /// A number below `bound`.
    pub fn below(&self, bound: u64) -> u64 {
        self.lock().random.below(bound)
    }

    pub fn chance(&self, percent: u64) -> bool {
        self.below(100) < percent
    }

    /// Whether a fault with this chance strikes now. It is counted under `name`.
    pub fn fault(&self, name: &'static str, per_mille: u64) -> bool {
        let mut outside = self.lock();
        let strikes = outside.has_faults && !outside.calm && outside.random.below(1_000) < per_mille;
        if strikes {
            outside.note_incident(name);
        }
        strikes
    }

    pub fn count(&self, what: &'static str) {
        self.lock().counts.push(what);
    }

    /// Counts an operator's action.
    pub fn acted(&self, what: &'static str) {
        self.lock().note_incident(what);
    }

    pub fn is_closing(&self) -> bool {
        self.lock().closing
    }

    pub fn state(&self) -> Arc<Metadata> {
        self.lock().state.clone()
    }
}

impl Outside {
    pub fn advance_to(&mut self, now: Nanos) {
        self.now = now;
        while let Some(due) = self.timers.first_entry().filter(|timers| *timers.key() <= now) {
            // Dropping a timer fires it.
            due.remove();
        }
    }

    pub fn note_incident(&mut self, what: &'static str) {
        self.counts.push(what);
        self.incidents.insert(what);
    }

    pub fn host(&mut self, node: NodeId) -> &mut Host {
        self.hosts.entry(node).or_default()
    }

    /// Ends the run if a checker objects.
    pub fn check(&mut self, invariant: &'static str, verdict: Result<(), String>) {
        if let Err(detail) = verdict {
            self.violation.get_or_insert((invariant, detail));
        }
    }

    /// An entry of `__meta` has changed the state from `before` to `after`.
    pub fn committed(&mut self, command: Option<&Command>, before: &Metadata, after: &Metadata) {
        self.state = Arc::new(after.clone());
        for (sequence, event) in after.outbox.range(before.outbox_next..) {
            let event = serde_json::from_str(&event.json).expect("events are JSON");
            self.webhooks.happened(*sequence, &event);
            let verdict = self.alerts.announced(&event, after);
            self.check(alerts::ONCE, verdict);
        }
        self.check(apps::AVAILABLE, apps::check_available(command, before, after));
        let verdict = self.apps.check_drained(self.now, before, after);
        self.check(apps::DRAINED, verdict);
        let verdict = self.visits.check(before, after);
        self.check(sleep::ONLY_IDLE, verdict);
        self.check(sleep::BOUNDED, sleep::check_bounds(before, after));
        self.check(jobs::TICKS, jobs::check_ticks(before, after));
        self.check(jobs::CURRENT, jobs::check_attempts(command, before, after));
        if let Some(verdict) = self.balance.as_mut().map(|it| it.committed(self.now, command, before, after)) {
            self.counts.extend((verdict == Ok(true)).then_some("moves of the balancer"));
            self.check(balance::RULES, verdict.map(drop));
        }
        let verdict = self.mirrors.committed(command);
        // A refused command reports nothing.
        if before.links != after.links {
            self.check(links::NAMED, verdict);
        }
        self.volume.succeeded.extend(after.volumes.values().filter_map(|volume| volume.succeeded));
        self.webhooks.committed(after);
        self.holders.committed(after);
        self.images.committed(after);
        if before.volumes.contains_key(super::clients::VOLUME) && !after.volumes.contains_key(super::clients::VOLUME) {
            self.backups.volume_deleted(after.backups.job.as_ref().map(|job| job.began));
        }
        if let Some(job) = &after.backups.job
            && before.backups.job.is_none()
        {
            self.backups.began(job.began, self.volume.moment());
        }
        if let Some(Command::ChangeImages { change: ImageChange::Put { name, record, node } }) = command
            && !before.images.contains_key(name)
            && !self.host(*node).images.contains_key(&record.image.digest)
        {
            self.check(images::KEPT, Err(format!("node {node} removed the file of {name} before it got that name")));
        }
    }

    pub fn published(&mut self, group: GroupId, update: &Update) {
        let Some(topic) = self.state.partitions.get(&group).map(|partition| &partition.topic) else { return };
        let is_staged = !self.state.topics.get(topic).is_some_and(|record| record.partitions.contains(&group));
        if is_staged || super::clients::is_compared(topic) {
            self.backups.published(group, update);
            if is_staged && self.state.tiering_topic(group).is_some() {
                self.tiered.entry(group).or_default().asked = i64::MAX;
            }
            if let Some(Err((invariant, detail))) = self.tiered.get_mut(&group).map(|log| log.published(update)) {
                self.check(invariant, Err(detail));
            }
        } else if topic == super::twins::source::TOPIC {
            self.mirrors.published(group, update);
        } else if topic == AUDIT_TOPIC {
            for record in self.own_topics.new_records(group, update) {
                let verdict = self.own_topics.audited(record);
                self.check(own_topics::AUDITED, verdict);
                self.counts.push("audit entries compared");
            }
        } else if topic == metadata::HISTORY_TOPIC {
            for record in self.own_topics.new_records(group, update) {
                let verdict = self.own_topics.sample_written(record);
                self.check(own_topics::HISTORY, verdict);
            }
        } else if topic == OFFSETS_TOPIC {
            for record in self.own_topics.new_records(group, update) {
                self.own_topics.offset_published(record);
            }
        } else if *topic == console_topic(super::clients::PRINTER) {
            for record in self.own_topics.new_records(group, update) {
                let verdict = self.own_topics.printed(record);
                self.check(own_topics::CONSOLE, verdict);
            }
        }
    }
}
