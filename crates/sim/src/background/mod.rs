//! Background work: each process runs the real crate `workers`, under all faults of the run.
//!
//! | part | where |
//! |---|---|
//! | the workers' view of their process, and its tasks | `process.rs`, `tasks.rs` |
//! | streams between nodes, which stall and break with the simulated network | `streams.rs` |
//! | faulty stores, receivers, host files and Erlang clusters | `twins/` |
//! | reads of offloaded records, as by backups | `tier_reads.rs` |
//! | users who ask for backups, images, webhooks and the like | `clients/` |
//! | the restore of a whole cluster, after the run | `new_cluster.rs` |
//! | checkers | [`crate::check::background`] |
//!
//! Every [`STEP`], the world shows each running process its time and state, polls the tasks that were woken, and passes their
//! requests to its core.

mod clients;
mod new_cluster;
mod outside;
mod process;
mod streams;
mod tasks;
mod tier_reads;
mod twins;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use base::{GroupId, NodeId, hash64};
use engine::{Request, RequestError, Target};
use itertools::Itertools;
use metadata::Metadata;
use stream::Update;

use self::outside::Shared;
use self::process::WorkerProcess;
use self::streams::LinkState;
use self::tasks::Tasks;
pub use self::tier_reads::TierRead;
use crate::api::Answer;
use crate::config::SimConfig;
use crate::node::{Order, SimNode};
use crate::queue::{Ev, NodeIx};
use crate::requests::{Outcome, Owner, What};
use crate::time::{Nanos, ms};
use crate::world::World;

const STEP: Nanos = ms(3);
/// From when everything accepts writes until all clients are done. A backup may wait a minute for a lost node, the leader
/// another one before it gives that backup up, and a webhook a third one before its next attempt.
const FINISH: Nanos = ms(240_000);
/// Workers outlast their clients and the faults by this time at most, while guests or replicas move, or replicas differ.
const SETTLE: Nanos = ms(20_000);

/// See the module.
pub struct Background {
    outside: Shared,
    processes: BTreeMap<NodeIx, WorkerProcess>,
    /// Whether nodes run workers. While all nodes are down, there are no processes all the same.
    has_workers: bool,
    clients: Tasks,
    /// The workers' requests to cores, by ticket.
    waiting: BTreeMap<u64, Answer>,
    tickets: u64,
    /// Copies of writes to volumes and tiers, by the time at which they arrive once more.
    echoes: BTreeMap<Nanos, (GroupId, Request)>,
    finish_by: Option<Nanos>,
    settle_by: Option<Nanos>,
}

impl Background {
    #[must_use]
    pub fn new(cfg: &SimConfig) -> Background {
        let outside = Shared::new(hash64(&[cfg.seed, 95]), !cfg.faults.0.is_empty());
        let mut clients = Tasks::default();
        clients::start(cfg, &outside, &mut clients);
        Background {
            outside,
            processes: BTreeMap::new(),
            has_workers: false,
            clients,
            waiting: BTreeMap::new(),
            tickets: 0,
            echoes: BTreeMap::new(),
            finish_by: None,
            settle_by: None,
        }
    }
}

impl World {
    pub fn background_step(&mut self) {
        self.background.has_workers = !self.background.clients.is_empty() || self.needs_workers();
        if !self.background.has_workers {
            self.background.processes.clear();
            return;
        }
        self.queue.after(STEP, Ev::Background);
        self.follow_processes();
        self.show_outside();
        self.background.clients.run();
        for node in 0..self.nodes.len() {
            if self.nodes[node].runs() {
                self.run_workers(node);
            }
        }
        let mut outside = self.background.outside.lock();
        let violation = outside.violation.take();
        for what in take(&mut outside.counts) {
            *self.stats.background.entry(what).or_default() += 1;
        }
        let deleted_volumes = take(&mut outside.deleted_volumes);
        let tier_answers = take(&mut outside.tier_answers);
        drop(outside);
        tier_answers.into_iter().for_each(|answer| self.answer_from_tier(answer));
        deleted_volumes.iter().for_each(|(node, volume)| self.volume_deleted(*node, volume));
        if let Some((invariant, detail)) = violation {
            self.fail(invariant, detail);
        }
    }

    /// Workers replace the replicas of volumes and remove what moves leave, so the nodes cannot converge without them.
    fn needs_workers(&mut self) -> bool {
        if !self.background.has_workers {
            return false;
        }
        if !self.finale.quiet {
            return true;
        }
        let now = self.queue.now;
        let is_moving = self.checks.commands.last().is_some_and(|state| self.unsettled_move(state).is_some());
        now < *self.background.settle_by.get_or_insert(now + SETTLE)
            && (is_moving
                || self.may_have_orphan()
                || self.replicas_move()
                || self.misplaced().is_some()
                || self.unsettled_image().is_some())
    }

    /// The faults and operators' actions that the background work has met.
    pub fn background_incidents(&self) -> BTreeSet<&'static str> {
        self.background.outside.lock().incidents.clone()
    }

    /// The space that the images of volumes find on a node.
    pub fn free_bytes(&self, node: NodeIx) -> u64 {
        self.background.outside.lock().host(self.nodes[node].id()).room.free_bytes()
    }

    pub fn is_unmounted(&self, node: NodeIx, group: GroupId) -> bool {
        self.background.outside.lock().host(self.nodes[node].id()).unmounted == Some(group)
    }

    /// A hypervisor copies the file of a local volume to another host. Without an `origin`, it has only begun.
    pub fn copy_volume_file(&mut self, id: u64, origin: Option<NodeId>, to: NodeId) {
        let mut outside = self.background.outside.lock();
        let file = origin.and_then(|node| outside.host(node).volumes.get(&(id, None)).cloned());
        let files = &mut outside.host(to).volumes;
        if origin.is_none() || files.contains_key(&(id, None)) {
            files.insert((id, None), file.unwrap_or_default());
        }
    }

    /// Workers start and die with their process.
    fn follow_processes(&mut self) {
        let Background { processes, outside, .. } = &mut self.background;
        processes.retain(|node, process| self.nodes[*node].boot == process.boot);
        for node in self.nodes.iter().filter(|node| node.core.is_some()) {
            processes
                .entry(node.ix)
                .or_insert_with(|| WorkerProcess::start(node, self.cfg.seed, self.queue.now, outside));
        }
    }

    fn show_outside(&mut self) {
        let Background { processes, outside, .. } = &self.background;
        let mut links = BTreeMap::new();
        for &from in processes.keys() {
            for &to in processes.keys().filter(|to| **to != from) {
                let passes = self.net.open(from, to) && self.net.open(to, from);
                let link = self.net.link(from, to);
                if link.alive {
                    links.insert(
                        (self.nodes[from].id(), self.nodes[to].id()),
                        LinkState { session: link.session, passes },
                    );
                }
            }
        }
        let mut outside = outside.lock();
        outside.calm = self.finale.began.is_some();
        outside.closing = self.finale.quiet;
        outside.processes = processes.values().map(|process| (process.handle.id(), process.handle.clone())).collect();
        let departs = |node: &&SimNode| matches!(node.order, Some(Order::Leave { .. } | Order::Remove { .. }));
        outside.departing = self.nodes.iter().filter(departs).map(SimNode::id).collect();
        outside.links.update(links);
        outside.advance_to(self.queue.now);
    }

    fn run_workers(&mut self, node: NodeIx) {
        let Some(process) = self.background.processes.get_mut(&node) else { return };
        let now = self.nodes[node].now(self.queue.now).mono;
        for call in process.run(&self.nodes[node], self.queue.now) {
            self.background.tickets += 1;
            let ticket = self.background.tickets;
            self.background.waiting.insert(ticket, call.answer);
            let timeout = call.deadline.0.saturating_sub(now.0);
            if let Request::Volume { group, request: volume::Request::Commit(_) }
            | Request::Tier { group, request: stream::tier::TierRequest::Add(_) } = &call.request
                && self.background.outside.fault("late duplicates", 30)
            {
                self.background
                    .echoes
                    .insert(self.queue.now + ms(self.random.between(20, 500)), (*group, call.request.clone()));
            }
            if let Request::Mirror { group, request: stream::mirror::MirrorRequest::StartAt(offset) }
            | Request::DeleteRecords { group, offset } = call.request
            {
                self.checks.partitions.deletion_asked(group, offset);
            }
            self.ask(Owner::Worker(ticket), node, call.target, call.request, What::Other, timeout);
        }
        if let Some(due) = self.background.echoes.first_entry().filter(|it| *it.key() <= self.queue.now) {
            let (group, request) = due.remove();
            // Nobody waits under this ticket.
            self.ask(Owner::Worker(0), node, Target::Leader(group), request, What::Other, ms(1_000));
        }
    }

    /// A core has answered a worker, or has died with it.
    pub fn worker_answered(&mut self, ticket: u64, outcome: Outcome) {
        let Some(answer) = self.background.waiting.remove(&ticket) else { return };
        let outcome: Result<_, RequestError> = match outcome {
            Outcome::Ok(reply) => Ok(reply),
            Outcome::Failed(error) => Err(error),
            Outcome::Lost => return,
        };
        // The worker may have given up.
        drop(answer.send(outcome));
    }

    /// Tells the checkers of the command at `index`, which was committed just now.
    pub fn background_sees_command(&mut self, index: u64, before: Option<&Metadata>) {
        let (Some(before), Some(after)) = (before, self.checks.commands.last()) else { return };
        if !self.cfg.runs_workers() {
            return;
        }
        for topic in after.restoring().into_iter().flat_map(|staged| &staged.topics) {
            for group in &topic.partitions {
                self.checks.partitions.expect_gaps(*group);
            }
        }
        // The checker of tiers knows which records may leave the disks.
        for group in after.topics_in_store().flat_map(|topic| &topic.partitions) {
            self.checks.partitions.deletion_asked(*group, i64::MAX);
        }
        for group in after.links.values().flat_map(|link| after.mirrors(link)) {
            self.checks.partitions.expect_gaps(group);
        }
        self.background.outside.lock().committed(self.checks.commands.command(index), before, after);
    }

    /// Tells the checkers of records that a node shows to its readers.
    pub fn background_sees_records(&mut self, group: GroupId, update: &Update) {
        if self.cfg.runs_workers() {
            self.background.outside.lock().published(group, update);
        }
    }

    /// Whether all clients have finished. They must, in time, once everything accepts writes again.
    pub fn background_done(&mut self) -> bool {
        let background = &mut self.background;
        if background.clients.is_empty() {
            return !background.has_workers;
        }
        if self.queue.now > *background.finish_by.get_or_insert(self.queue.now + FINISH) {
            // A new schedule waits for clocks that agree, and an alert asks the operator to set them.
            if self.set_disputed_clocks(&[]) {
                self.background.finish_by = None;
                return false;
            }
            let (awaited, unfinished) =
                self.background.outside.with(|it| (it.awaited.pop_first(), take(&mut it.unfinished)));
            let (invariant, detail) = awaited.unwrap_or(("background work finishes", "a client hangs".to_owned()));
            self.fail(invariant, format!("{detail}; unfinished: {}", unfinished.iter().format(", ")));
        }
        false
    }
}

impl Drop for Background {
    /// The processes and the outside refer to each other.
    fn drop(&mut self) {
        let processes = take(&mut self.outside.lock().processes);
        drop(processes);
    }
}
