//! Clients of a compacted topic (the workload `compaction`): writers of keys and tombstones, with and without transactions, and on each
//! node a consumer that scans the replica there again and again, whether it leads or not.

mod scans;
mod writers;

use std::collections::BTreeMap;

use base::{GroupId, SplitMix64, TopicId, hash64};
use engine::{Request, Target};
use metadata::{Command, CoordinatorKind};

use self::scans::Replica;
use self::writers::Writer;
use crate::queue::{Ev, NodeIx};
use crate::requests::{Outcome, Owner, What};
use crate::time::{Nanos, ms};
use crate::world::World;

const TOPIC: &str = "table";
const WRITERS: usize = 3;
const PATIENCE: Nanos = ms(1_000);
/// From the last write until all replicas are compacted. After a full disk, archiver and compaction pause for a while.
const FINISH: Nanos = ms(40_000);
/// A replica that is made at the end of a long run compacts the whole log, with as few as 16 keys in a round.
/// A round that rewrites 5,000 records takes half a second.
const FINISH_PER_RECORD: Nanos = ms(40);

/// One of the clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyedClient {
    /// Creates the topic, and starts the others.
    Founder,
    Writer(usize),
    Scanner(NodeIx),
}

/// See the module.
pub struct KeyedClients {
    writers: Vec<Writer>,
    replicas: BTreeMap<NodeIx, Replica>,
    /// Writers that have not stopped.
    writing: usize,
    finish_by: Option<Nanos>,
    /// How many records the replicas that were behind had at the last look.
    records_left: usize,
    random: SplitMix64,
}

impl KeyedClients {
    #[must_use]
    pub fn new(seed: u64) -> Self {
        let random = SplitMix64::new(hash64(&[seed, 110]));
        KeyedClients {
            writers: Vec::new(),
            replicas: BTreeMap::new(),
            writing: 0,
            finish_by: None,
            records_left: 0,
            random,
        }
    }
}

/// Whether tombstones expire within a run. The clocks are too far apart to say when.
fn tombstones_expire(seed: u64) -> bool {
    !hash64(&[seed, 111]).is_multiple_of(4)
}

fn topic(seed: u64) -> Command {
    let deletes = hash64(&[seed, 112]).is_multiple_of(3);
    let config = [
        ("cleanup.policy", if deletes { "compact,delete" } else { "compact" }),
        ("retention.bytes", "4000"),
        ("segment.bytes", "1000"),
        ("max.compaction.lag.ms", "100"),
        ("delete.retention.ms", if tombstones_expire(seed) { "200" } else { "3600000" }),
    ];
    let config = config.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec();
    Command::CreateTopic {
        name: TOPIC.into(),
        topic_id: TopicId([0x7a; 16]),
        partitions: 1,
        replication_factor: None,
        config,
    }
}

impl World {
    /// The partition of the compacted topic.
    #[must_use]
    pub fn compacted_group(&self) -> Option<GroupId> {
        self.checks.commands.last()?.topics.get(TOPIC)?.partitions.first().copied()
    }

    pub fn keyed_step(&mut self, client: KeyedClient) {
        match (client, self.compacted_group()) {
            (KeyedClient::Writer(number), Some(group)) => self.write_keys(number, group),
            (KeyedClient::Scanner(node), Some(group)) => self.scan(node, group),
            _ => self.found_table(),
        }
    }

    pub fn keyed_answered(&mut self, client: KeyedClient, outcome: Outcome) {
        let pause = if matches!(outcome, Outcome::Ok(_)) { self.keyed.random.between(1, 30) } else { 50 };
        match client {
            KeyedClient::Founder => {}
            KeyedClient::Writer(number) => self.keys_written(number, outcome),
            KeyedClient::Scanner(node) => self.scanned(node, outcome),
        }
        self.queue.after(ms(pause), Ev::Keyed(client));
    }

    fn found_table(&mut self) {
        if self.finale.quiet {
            return;
        }
        let kind = CoordinatorKind::Transactions;
        let command = if !self.checks.commands.last().is_some_and(|state| state.coordinators.contains_key(&kind)) {
            Command::CreateCoordinators { kind, partitions: 1 }
        } else if self.compacted_group().is_none() {
            topic(self.cfg.seed)
        } else {
            (self.keyed.writers, self.keyed.writing) = ((0..WRITERS).map(Writer::new).collect(), WRITERS);
            let clients = (0..WRITERS).map(KeyedClient::Writer).chain((0..self.nodes.len()).map(KeyedClient::Scanner));
            return clients.for_each(|client| self.queue.after(ms(1), Ev::Keyed(client)));
        };
        self.ask_leader_for(KeyedClient::Founder, GroupId::META, Request::Command(command));
    }

    fn ask_leader_for(&mut self, client: KeyedClient, group: GroupId, request: Request) {
        let node = self.some_running().unwrap_or(0);
        self.ask(Owner::Keyed(client), node, Target::Leader(group), request, What::Other, PATIENCE);
    }

    /// Whether the writers have stopped, and every replica was seen with nothing but the last record of each key.
    pub fn compaction_done(&mut self) -> bool {
        let Some(group) = self.compacted_group().filter(|_| !self.keyed.writers.is_empty()) else { return true };
        let end = self.checks.compaction.end();
        let there = self.keyed.replicas.iter().filter(|(node, _)| self.checks.partitions.view(**node, group).is_some());
        let behind: Vec<NodeIx> = there.filter(|(_, it)| it.compacted_to < end).map(|(node, _)| *node).collect();
        if behind.is_empty() && self.keyed.writing == 0 {
            self.check("acknowledged records stay", self.checks.compaction.finish());
            return true;
        }
        let limit = FINISH + FINISH_PER_RECORD * end.unsigned_abs();
        let finish_by = self.keyed.finish_by.get_or_insert(self.queue.now + limit);
        let left: usize = behind.iter().map(|node| self.keyed.replicas[node].records).sum();
        if left < std::mem::replace(&mut self.keyed.records_left, left) {
            // Each round rewrites the whole log, so a long one can take longer than the limit while it shrinks.
            *finish_by = (self.queue.now + FINISH).max(*finish_by);
        }
        if self.queue.now > *finish_by {
            if self.keyed.writing == 0 && self.set_disputed_clocks(&behind) {
                self.keyed.finish_by = None;
                return false;
            }
            let what = format!("group {group} ends at {end}, and {left} records are left on {behind:?}");
            self.fail("every replica is compacted in the end", what);
        }
        false
    }
}
