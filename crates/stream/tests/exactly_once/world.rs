//! Time, the network, and what goes wrong.

use std::collections::BTreeMap;

use base::{GroupId, Millis, Mono, Now, SplitMix64, Wall};
use coordinator::{InTransaction, Marker, Producer, TransactionError, TransactionsReply, TransactionsRequest};

use super::client::{Client, Reply, Step};
use super::coordinators::{GroupsNode, TransactionsNode};
use super::partition::{PartitionNode, Write};

pub const PARTITIONS: usize = 3;
/// The group of replicas that coordinates the consumer groups.
pub const GROUPS: GroupId = GroupId(100);
/// For how long things go wrong, and producers are active.
const TROUBLE_MS: u64 = 120_000;
/// Late messages are no later than this.
const LATE_MS: u64 = 60_000;
/// By then every timeout has passed, and every end has been told.
const CALM_MS: u64 = 150_000;

/// Who asks the coordinator of transactions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Asker {
    Client(usize, Step),
    /// For the writes of this producer.
    Partition(usize, Producer),
    /// For a commit of offsets.
    Groups(u64),
}

#[derive(Clone, Debug)]
pub enum Event {
    Ask(Asker, TransactionsRequest),
    Told(Asker, TransactionsReply),
    Write(usize, Write),
    Commit(OffsetsCommit),
    EndIn(GroupId, Marker),
    Ended(GroupId, InTransaction),
    Client(usize, Step, Reply),
    /// The next entry in the log of a partition, of the groups, or of the transactions is applied.
    Apply(GroupId),
}

/// A producer commits an offset in its transaction.
#[derive(Clone, Debug)]
pub struct OffsetsCommit {
    pub client: usize,
    pub step: Step,
    pub id: String,
    pub slot: i32,
    pub producer: Producer,
    pub offset: i64,
    pub raises_epoch: bool,
}

/// How bad the way of a message is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Way {
    /// It may come twice, and very late.
    Any,
    /// It comes before the sender gives up, or never. By the first protocol, the requests of clients have to: nothing tells the
    /// coordinator that the end of one transaction is not meant for the next. That is why there is a second protocol.
    InTime,
}

pub const TRANSACTIONS: GroupId = GroupId(200);

pub struct World {
    pub random: SplitMix64,
    pub now: Now,
    queue: BTreeMap<(u64, u64), Event>,
    sent: u64,
    pub calm: bool,
    pub clients: Vec<Client>,
    pub partitions: Vec<PartitionNode>,
    pub groups: GroupsNode,
    pub transactions: TransactionsNode,
}

impl World {
    pub fn new(seed: u64) -> World {
        let mut random = SplitMix64::new(seed);
        let now = Now { mono: Mono(1_000_000_000), wall: Wall(1_700_000_000_000) };
        let clients = (0..3).map(|slot| Client::new(slot, random.chance(500_000))).collect();
        World {
            random,
            now,
            queue: BTreeMap::new(),
            sent: 0,
            calm: false,
            clients,
            partitions: (0..PARTITIONS).map(|_| PartitionNode::new()).collect(),
            groups: GroupsNode::new(now),
            transactions: TransactionsNode::new(now),
        }
    }

    pub fn ms(&self) -> u64 {
        self.now.mono.0 / 1_000_000
    }

    pub fn run(&mut self) {
        let begin = self.ms();
        while self.ms() < begin + TROUBLE_MS + LATE_MS + CALM_MS {
            self.calm = self.ms() >= begin + TROUBLE_MS;
            self.tick();
            let next = self.ms() + 100;
            while let Some(((at, _), event)) = self.queue.pop_first() {
                if at > next {
                    self.queue.insert((at, 0), event);
                    break;
                }
                self.pass(at.saturating_sub(self.ms()));
                self.handle(event);
            }
            self.pass(next - self.ms());
        }
    }

    fn pass(&mut self, ms: u64) {
        self.now = Now { mono: self.now.mono.plus(Millis(ms)), wall: self.now.wall.plus(Millis(ms)) };
    }

    /// Puts a message on its way.
    pub fn send(&mut self, way: Way, event: Event) {
        if self.calm {
            let delay = self.random.between(1, 20);
            return self.deliver(delay, event);
        }
        if self.random.chance(40_000) {
            return;
        }
        if way == Way::Any && self.random.chance(120_000) {
            let late = self.random.between(1, LATE_MS);
            self.deliver(late, event.clone());
            if self.random.chance(500_000) {
                return;
            }
        }
        let most = if self.random.chance(50_000) { 900 } else { 30 };
        let delay = self.random.between(1, most);
        self.deliver(delay, event);
    }

    pub fn deliver(&mut self, delay: u64, event: Event) {
        self.sent += 1;
        self.queue.insert((self.ms() + delay, self.sent), event);
    }

    fn tick(&mut self) {
        if !self.calm {
            self.trouble();
        }
        self.tick_coordinators();
        for at in 0..PARTITIONS {
            self.tick_partition(at);
            if !self.calm && self.random.chance(50_000) {
                self.write_plain(at);
            }
        }
        for client in 0..self.clients.len() {
            self.tick_client(client);
        }
    }

    /// Leaders change, clocks jump, and producers have successors while they are still there.
    fn trouble(&mut self) {
        for at in 0..PARTITIONS {
            if self.random.chance(6_000) {
                self.fail_over_partition(at);
            }
        }
        if self.random.chance(6_000) {
            self.fail_over_transactions();
        }
        if self.random.chance(6_000) {
            self.fail_over_groups();
        }
        if self.random.chance(1_000) {
            let hours = self.random.below(400) as i64 - 200;
            self.now.wall.0 += hours * 3_600_000;
        }
        if self.random.chance(3_000) && self.clients.len() < 12 {
            let client = self.random.below(self.clients.len() as u64) as usize;
            let (slot, raises_epoch) = (self.clients[client].slot, self.random.chance(500_000));
            self.clients.push(Client::new(slot, raises_epoch));
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Ask(asker, request) => self.ask_transactions(asker, request),
            Event::Told(Asker::Client(client, step), reply) => self.client_told(client, step, reply),
            Event::Told(Asker::Partition(at, producer), reply) => self.partition_told(at, producer, &reply),
            Event::Told(Asker::Groups(question), reply) => self.groups_told(question, &reply),
            Event::Write(at, write) => self.write(at, write),
            Event::Commit(commit) => self.commit_offsets(commit),
            Event::EndIn(GROUPS, marker) => self.end_in_groups(marker),
            Event::EndIn(group, marker) => self.end_in_partition(group.0 as usize, marker),
            Event::Ended(group, transaction) => self.transaction_ended(group, transaction),
            Event::Client(client, step, reply) => self.client_answered(client, step, reply),
            Event::Apply(TRANSACTIONS) => self.apply_transactions(),
            Event::Apply(GROUPS) => self.apply_groups(),
            Event::Apply(group) => self.apply_partition(group.0 as usize),
        }
    }
}

/// What a client makes of it.
pub fn reply_of(error: TransactionError) -> Reply {
    match error {
        TransactionError::NotCoordinator | TransactionError::ConcurrentTransactions | TransactionError::Busy => {
            Reply::Again
        }
        TransactionError::ProducerFenced | TransactionError::InvalidProducerIdMapping => Reply::Fenced,
        TransactionError::InvalidTxnState | TransactionError::TransactionAbortable => Reply::Abort,
        error => panic!("{error}"),
    }
}
