//! The users of background work. Each is an `async` function that acts at random until faults have stopped. It then waits for
//! what must hold in the end, and removes what would keep the cluster busy.

mod administrator;
mod alerts;
mod apps;
mod attachments;
mod backups;
mod balance;
mod cluster_keys;
mod crowding;
mod history;
mod images;
mod jobs;
mod links;
mod own_topics;
mod queries;
mod queue;
mod sleep;
mod tiers;
mod topics;
mod volumes;
mod webhooks;
mod writers;

use base::{ClusterVersion, GroupId, NodeId};
use engine::{Reply, Request};
use futures::FutureExt;
use futures::channel::oneshot;
use futures::future::{BoxFuture, join};
use metadata::{AlertKey, Command, Metadata, NodeLifecycle};
use workers::ports::Node;

pub use self::backups::restore_cluster;
pub use self::own_topics::PRINTER;
pub use self::writers::VOLUME;
use super::outside::{Outside, Shared};
use super::process::ProcessHandle;
use super::tasks::Tasks;
use crate::check::background::alerts::NO_FALSE_COMFORT;
use crate::{SimConfig, Workload};

pub fn start(cfg: &SimConfig, outside: &Shared, tasks: &mut Tasks) {
    outside.with(|outside| {
        outside.balance = cfg.has(Workload::Balance).then(Default::default);
        outside.columns = cfg.has(Workload::Queries).then(Default::default);
        outside.keeps_history = cfg.has(Workload::History);
    });
    for workload in cfg.workloads.iter().filter(|workload| workload.needs_workers()) {
        outside.lock().unfinished.insert(workload);
        let client = Client(outside.clone());
        let (version, run) = client_of(workload, Client(outside.clone()), cfg.seed);
        tasks.spawn(Box::pin(async move {
            if client.await_version(version).await {
                run.await;
            } else {
                client.count("clients idle at an old cluster version");
            }
            client.lock().unfinished.remove(&workload);
        }));
    }
}

/// The user of a workload, and the cluster version that it needs.
fn client_of(workload: Workload, client: Client, seed: u64) -> (ClusterVersion, BoxFuture<'static, ()>) {
    let other = Client(client.0.clone());
    match workload {
        Workload::Apps => {
            (ClusterVersion::V4, join(apps::deploy(client, seed), apps::connect(other)).map(drop).boxed())
        }
        Workload::Volumes => (ClusterVersion::V5, volumes::run(client).boxed()),
        Workload::Balance => (ClusterVersion::V5, balance::run(client).boxed()),
        Workload::Tiers => (ClusterVersion::V5, tiers::run(client, crate::node::cluster_id(seed)).boxed()),
        Workload::Links => (ClusterVersion::V5, links::run(client).boxed()),
        Workload::Sleep => (ClusterVersion::V5, sleep::run(client).boxed()),
        Workload::Queries => (ClusterVersion::V4, queries::run(client).boxed()),
        Workload::History => (ClusterVersion::V4, history::run(client).boxed()),
        Workload::Jobs => (ClusterVersion::V4, join(jobs::run(client), jobs::process_records(other)).map(drop).boxed()),
        Workload::Queue => (ClusterVersion::V4, queue::run(client).boxed()),
        Workload::Administrator => (ClusterVersion::V3, administrator::run(client).boxed()),
        Workload::Alerts => (ClusterVersion::V3, alerts::run(client).boxed()),
        Workload::Erlang => (ClusterVersion::V3, attachments::run(client).boxed()),
        Workload::Backups => (ClusterVersion::V3, backups::run(client).boxed()),
        Workload::ClusterKeys => (ClusterVersion::V3, cluster_keys::run(client).boxed()),
        Workload::Images => (ClusterVersion::V3, images::run(client).boxed()),
        Workload::Audit => (ClusterVersion::V3, own_topics::audit(client).boxed()),
        Workload::Offsets => (ClusterVersion::V3, own_topics::monitor_offsets(client).boxed()),
        Workload::Console => (ClusterVersion::V3, own_topics::print(client).boxed()),
        Workload::Webhooks => (ClusterVersion::V3, webhooks::run(client).boxed()),
        Workload::Pipeline => (ClusterVersion::V3, writers::write_records(client).boxed()),
        Workload::LocalVolume => (ClusterVersion::V3, writers::write_volume(client).boxed()),
        Workload::Crowding => (ClusterVersion::V6, crowding::run(client).boxed()),
        Workload::Compaction
        | Workload::Locks
        | Workload::Transactions
        | Workload::Reassignments
        | Workload::Failover
        | Workload::Moves
        | Workload::Recovery => unreachable!("the world itself runs {workload}"),
    }
}

/// Whether restores are compared with this topic, or it is one.
pub fn is_compared(topic: &str) -> bool {
    backups::TOPICS.contains(&topic) || topic.starts_with(backups::RESTORED)
}

struct Client(Shared);

impl std::ops::Deref for Client {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.0
    }
}

impl Client {
    /// Returns false if an upgrade keeps the cluster at an old version for the whole run.
    async fn await_version(&self, version: ClusterVersion) -> bool {
        while self.state().cluster_version < version {
            if self.is_closing() {
                return false;
            }
            self.pause(50, 100).await;
        }
        true
    }

    /// An active member whose process runs.
    fn some_member(&self) -> Option<NodeId> {
        let members = self.with(|outside| running_members(outside));
        members.get(self.below(members.len().max(1) as u64) as usize).copied()
    }

    /// Runs `work` in the process of some member, as a call of its API does. `None` if the process dies first.
    async fn on_some_node<T, F>(&self, work: impl FnOnce(ProcessHandle) -> F) -> Option<T>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let (outcome_tx, outcome_rx) = oneshot::channel();
        let process = self.some_member().and_then(|node| self.lock().processes.get(&node).cloned());
        let Some(process) = process else {
            self.pause(20, 50).await;
            return None;
        };
        process.port.clone().spawn(work(process).map(|outcome| drop(outcome_tx.send(outcome))).boxed());
        outcome_rx.await.ok()
    }

    /// Asks the leader of a Raft group. `None` if that fails, which may have been carried out all the same.
    async fn ask(&self, group: GroupId, request: Request) -> Option<Reply> {
        self.on_some_node(move |node| async move { node.port.ask(group, request).await }).await?.ok()
    }

    async fn command(&self, command: Command) -> Option<Reply> {
        self.ask(GroupId::META, Request::Command(command)).await
    }

    /// Sends the commands that `next` finds for the committed state, until it finds none.
    async fn reach(&self, next: impl Fn(&Metadata) -> Option<Command>) {
        while let Some(command) = next(&self.state()) {
            self.with(|outside| outside.awaited.insert(COMMANDS, format!("{command:?} has no effect")));
            if self.command(command).await.is_none() {
                self.pause(50, 200).await;
            }
            self.with(|outside| outside.awaited.remove(COMMANDS));
        }
    }

    fn has_alert(&self, kind: &str, subject: &str) -> bool {
        self.state().alerts.keys().any(|key| key.kind == kind && key.subject == subject)
    }

    /// Waits for an alert whose remedy has `advice`, unless its cause ends first. The caller then follows that advice.
    async fn await_advice(&self, kind: &str, subject: &str, advice: &str, holds: impl Fn(&Metadata) -> bool) {
        let key = AlertKey { kind: kind.into(), subject: subject.into() };
        let missing = |state: &Metadata| {
            let remedy = state.alerts.get(&key).map(|record| &record.alert.remedy);
            let is_advised = remedy.is_some_and(|remedy| remedy.contains(advice));
            (holds(state) && !is_advised).then(|| format!("{key:?} should advise {advice:?}, and has {remedy:?}"))
        };
        self.eventually(NO_FALSE_COMFORT, |outside| missing(&outside.state)).await;
        if self.has_alert(kind, subject) {
            self.count("remedies of alerts read");
        }
    }

    async fn await_cleared(&self, kind: &str, subject: &str) {
        let key = AlertKey { kind: kind.into(), subject: subject.into() };
        let left = |state: &Metadata| state.alerts.get(&key).map(|record| format!("{record:?} outlasts its remedy"));
        self.eventually(NO_FALSE_COMFORT, |outside| left(&outside.state)).await;
    }

    /// Waits until the faults are over, and all workloads but these have finished.
    async fn await_all_but(&self, workloads: &[Workload]) {
        while !self.with(|outside| outside.closing && outside.unfinished.iter().all(|it| workloads.contains(it))) {
            self.pause(100, 100).await;
        }
    }

    /// Waits until `missing` finds nothing. If the run ends first, its last finding is a violation of `invariant`.
    async fn eventually(&self, invariant: &'static str, missing: impl Fn(&mut Outside) -> Option<String>) {
        while let Some(detail) = self.with(&missing) {
            self.with(|outside| outside.awaited.insert(invariant, detail));
            self.pause(50, 100).await;
        }
        self.with(|outside| outside.awaited.remove(invariant));
    }
}

const COMMANDS: &str = "commands of users take effect";

fn running_members(outside: &Outside) -> Vec<NodeId> {
    let is_active =
        |node: &NodeId| outside.state.nodes.get(node).is_some_and(|it| it.lifecycle == NodeLifecycle::Active);
    outside.processes.keys().copied().filter(is_active).collect()
}
