//! Applications with transactions and consumer groups (the workload `transactions`), on a topic of their own.
//!
//! | clients | file |
//! |---|---|
//! | three transactional producers, two of which compete for one transactional id | `producer.rs` |
//! | two groups of three members: classic, KIP-848, or both mixed. One group commits in transactions. | `processor.rs` |
//! | one that watches records and offsets, and looks for hanging transactions in the end | `auditor.rs` |
//!
//! A client is an `async` function, so that it reads like the protocol that it follows. There is no runtime: the world polls it when
//! an answer or its time has come, and carries out what it asked for through its [`Port`].

mod auditor;
pub mod batches;
mod connections;
mod membership;
mod port;
mod processor;
mod producer;
mod reading;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::mem::take;
use std::rc::Rc;

use base::{GroupId, TopicId, hash64};
use coordinator::{GroupsCommand, Marker};
use engine::Request;
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use metadata::{Command, CoordinatorKind, Metadata};
use stream::topic::{RETENTION_BYTES, RETENTION_MS};
use stream::{PartitionCommand, Update};
use wire::{Entry, EntryKind};

use self::batches::Content;
use self::connections::Waiting;
use self::port::{PATIENCE, Port, Shared};
use crate::queue::Ev;
use crate::time::{Nanos, ms};
use crate::world::World;

pub const TOPIC: &str = "ledger";
const PARTITIONS: i32 = 3;
/// The group that commits its offsets in transactions.
const EXACTLY_ONCE: &str = "exactly-once";
const GROUPS: [&str; 2] = ["at-least-once", EXACTLY_ONCE];
const MEMBERS: usize = 3;
/// From when everything accepts writes until all clients are done. A session may have to end, and a group to begin anew.
const FINISH: Nanos = ms(20_000);

const ATOMIC: &str = "transactions are atomic and take effect once";
const ONE_OWNER: &str = "a partition has one owner in its group";

/// What happens to the applications.
#[derive(Debug)]
pub enum Step {
    /// The coordinators and the topic are created, and then the clients start.
    Prepare,
    /// A client goes on.
    Wake(usize),
    /// A request that was held up reaches the leader of this Raft group.
    Arrive(GroupId, Box<Request>),
}

/// See the module.
pub struct Applications {
    shared: Rc<RefCell<Shared>>,
    /// Those that have not finished, by number.
    clients: BTreeMap<usize, LocalBoxFuture<'static, ()>>,
    /// Of the topic.
    partitions: Vec<GroupId>,
    waiting: BTreeMap<u64, Waiting>,
    tickets: u64,
    /// Requests that are held up.
    late: usize,
    finish_by: Option<Nanos>,
}

impl Applications {
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Applications {
            shared: Rc::new(RefCell::new(Shared::new(hash64(&[seed, 90])))),
            clients: BTreeMap::new(),
            partitions: Vec::new(),
            waiting: BTreeMap::new(),
            tickets: 0,
            late: 0,
            finish_by: None,
        }
    }
}

/// What has to be created next, if anything.
fn missing(state: &Metadata, seed: u64) -> Option<Command> {
    let kinds = [CoordinatorKind::ConsumerGroups, CoordinatorKind::Transactions];
    if let Some(kind) = kinds.into_iter().find(|kind| !state.coordinators.contains_key(kind)) {
        return Some(Command::CreateCoordinators { kind, partitions: 1 + (hash64(&[seed, 91]) % 2) as u32 });
    }
    // In some runs records are deleted under open transactions and their readers.
    let bytes = if hash64(&[seed, 92]).is_multiple_of(3) { "3000" } else { "-1" };
    (!state.topics.contains_key(TOPIC)).then(|| Command::CreateTopic {
        name: TOPIC.into(),
        topic_id: TopicId([0x1e; 16]),
        partitions: PARTITIONS as u32,
        replication_factor: None,
        config: vec![(RETENTION_BYTES.into(), bytes.into()), (RETENTION_MS.into(), "-1".into())],
    })
}

impl World {
    pub fn applications_step(&mut self, step: Step) {
        match step {
            Step::Prepare if self.finale.quiet => {}
            Step::Prepare => self.prepare_applications(),
            Step::Wake(client) => self.poll_client(client),
            Step::Arrive(group, request) => {
                self.applications.late -= 1;
                let node = self.supposed_leader(group);
                self.ask_for(Waiting::Nobody, node, *request, PATIENCE);
            }
        }
    }

    fn prepare_applications(&mut self) {
        let state = self.checks.commands.last().cloned().unwrap_or_default();
        let Some(command) = missing(&state, self.cfg.seed) else { return self.start_applications(state) };
        if self.applications.waiting.is_empty() {
            let node = self.supposed_leader(GroupId::META);
            self.ask_for(Waiting::Nobody, node, Request::Command(command), PATIENCE);
        }
        self.queue.after(ms(50), Ev::Applications(Step::Prepare));
    }

    fn start_applications(&mut self, state: Metadata) {
        self.applications.partitions.clone_from(&state.topics[TOPIC].partitions);
        let first = Port { client: 0, shared: Rc::clone(&self.applications.shared), metadata: Rc::new(state) };
        let port = |client| Port { client, ..first.clone() };
        let mut clients = vec![auditor::audit(port(0)).boxed_local()];
        for id in ["contended", "contended", "single"] {
            clients.push(producer::write(port(clients.len()), id).boxed_local());
        }
        for group in GROUPS {
            let classic_percent = [0, 60, 100][first.below(3)];
            for _ in 0..MEMBERS {
                clients.push(processor::process(port(clients.len()), group, classic_percent).boxed_local());
            }
        }
        for (number, client) in clients.into_iter().enumerate() {
            self.applications.clients.insert(number, client);
            self.poll_client(number);
        }
    }

    fn poll_client(&mut self, number: usize) {
        let Applications { shared, clients, waiting, late, .. } = &mut self.applications;
        let mut world = shared.borrow_mut();
        (world.now, world.wall) = (self.queue.now, self.nodes[0].now(self.queue.now).wall.0);
        world.calm = self.finale.began.is_some();
        world.had_setback = self.checks.commands.last().is_some_and(|state| state.setbacks > 0);
        world.closing = self.finale.quiet && world.stalled.is_empty();
        world.closed = world.closing && clients.len() == 1 && waiting.is_empty() && *late == 0;
        drop(world);
        if clients.get_mut(&number).and_then(FutureExt::now_or_never).is_some() {
            clients.remove(&number);
        }
        let mut world = shared.borrow_mut();
        let (calls, violation) = (take(&mut world.calls), world.violation.take());
        world.counts.drain(..).for_each(|what| *self.stats.applications.entry(what).or_default() += 1);
        drop(world);
        if let Some((invariant, detail)) = violation {
            return self.fail(invariant, detail);
        }
        calls.into_iter().for_each(|call| self.carry_call(number, call));
    }

    /// A node has news for the readers of a partition: the checker is told what nobody has published before.
    pub fn applications_see(&mut self, group: GroupId, update: &Update) {
        if !self.applications.partitions.contains(&group) {
            return;
        }
        let shared = Rc::clone(&self.applications.shared);
        let checker = &mut shared.borrow_mut().transactions;
        let known = checker.end(group);
        for batch in update.committed.iter().filter(|batch| batch.base_offset >= known) {
            match batches::decode(&batch.data).map(|batch| batch.content) {
                Ok(Content::Values(values)) => {
                    let verdict = values.into_iter().try_for_each(|value| checker.written(group, value));
                    self.check("records of transactions are written once, in order", verdict);
                }
                Ok(Content::Marker(marker)) => {
                    self.check(ATOMIC, checker.marked(group, marker.producer_id, marker.commit));
                    // As from a coordinator that did not hear the confirmation, over a slow connection.
                    if self.finale.began.is_none() && self.random.chance(30_000) {
                        self.ask_late(group, Box::new(Request::EndTransaction { group, marker }));
                    }
                }
                Err(why) => self.fail("partitions", format!("group {group}, offset {}: {why}", batch.base_offset)),
            }
        }
    }

    /// An entry of a partition was applied for the first time: the checker follows the offsets in transactions.
    pub fn applications_see_entry(&mut self, group: GroupId, entry: &Entry) {
        let command = (entry.kind == EntryKind::Command).then(|| wire::decode(&entry.data));
        let Some(Ok(PartitionCommand::Groups(command))) = command else { return };
        let (producer_id, number, ends) = match command {
            GroupsCommand::CommitInTransaction { transaction, .. } => {
                (transaction.producer_id, transaction.number, false)
            }
            GroupsCommand::EndTransaction(Marker { producer_id, number: Some(number), .. }) => {
                (producer_id, number, true)
            }
            _ => return,
        };
        let verdict = self.applications.shared.borrow_mut().transactions.in_groups(group, producer_id, number, ends);
        self.check(ATOMIC, verdict);
    }

    /// Whether all clients have finished, which they must soon after everything accepts writes again.
    pub fn applications_done(&mut self) -> bool {
        let it = &mut self.applications;
        if it.clients.is_empty() && it.waiting.is_empty() {
            if !take(&mut it.partitions).is_empty() {
                self.count_cut_logs();
            }
            return true;
        }
        if self.queue.now > *it.finish_by.get_or_insert(self.queue.now + FINISH) {
            let unsettled = it.shared.borrow_mut().unsettled.take();
            let stalled =
                format!("no commit of {:?}; clients {:?} are not done", it.shared.borrow().stalled, it.clients.keys());
            match unsettled {
                Some(what) => self.fail("no transaction is left hanging", what),
                None => self.fail("groups and producers go on after the last fault", stalled),
            }
        }
        false
    }

    /// Counts the replicas of coordinators whose first entries have given way to a checkpoint.
    fn count_cut_logs(&mut self) {
        for core in self.nodes.iter().filter_map(|node| node.core.as_ref()) {
            let logs = core.metadata().coordinators.values().flatten().filter_map(|group| core.raft_status(*group));
            let cut = logs.filter(|log| log.first_index > 2).count() as u64;
            *self.stats.applications.entry("logs of coordinators cut").or_default() += cut;
        }
    }
}
