//! Transactional producers, which behave as Java's do: one thing after the other, again after temporary errors, and the transaction
//! is aborted when something does not work.

use std::collections::{BTreeSet, VecDeque};

use base::GroupId;
use coordinator::{End, InPartitions, Init, Producer, TransactionsReply, TransactionsRequest};

use super::partition::Write;
use super::world::{Asker, Event, GROUPS, OffsetsCommit, PARTITIONS, Way, World, reply_of};

/// Counts the requests of a producer. It knows answers to the last one only.
pub type Step = u64;

/// Longer than any message that is in time, and what it causes, takes.
const PATIENCE_MS: u64 = 2_500;
/// Of one thing, but for the end of a transaction, which takes time.
const TRIES: u32 = 2;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reply {
    Done,
    /// Ask again.
    Again,
    /// The transaction has to be aborted.
    Abort,
    /// Another instance took over, or the transaction took too long.
    Fenced,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// Nobody asked to commit it.
    Open,
    /// Somebody did, and was never told what came of it.
    Unknown,
    Committed,
}

#[derive(Clone, Debug)]
pub struct Transaction {
    pub values: Vec<String>,
    pub offset: Option<i64>,
    pub outcome: Outcome,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Doing {
    Nothing,
    Init { named: Option<Producer> },
    Add(Vec<GroupId>),
    Write { partition: usize, value: String },
    Offset(i64),
    End { commit: bool },
}

pub struct Client {
    /// Producers with the same slot have the same transactional id, and commit offsets of the same partition.
    pub slot: i32,
    /// Whether it knows the second protocol.
    raises_epoch: bool,
    producer: Option<Producer>,
    sequences: [i32; PARTITIONS],
    doing: Doing,
    step: Step,
    tries: u32,
    /// When it acts again if it hears nothing.
    due: u64,
    todo: VecDeque<Doing>,
    pub transactions: Vec<Transaction>,
    gone: bool,
}

impl Client {
    pub fn new(slot: i32, raises_epoch: bool) -> Client {
        Client {
            slot,
            raises_epoch,
            producer: None,
            sequences: [0; PARTITIONS],
            doing: Doing::Nothing,
            step: 0,
            tries: 0,
            due: 0,
            todo: VecDeque::new(),
            transactions: Vec::new(),
            gone: false,
        }
    }

    fn id(&self) -> String {
        format!("slot-{}", self.slot)
    }

    /// It starts over, as if the process was started again.
    fn restart(&mut self) {
        self.producer = None;
        self.todo.clear();
        self.doing = Doing::Nothing;
        self.step += 1;
    }

    fn now_is(&mut self, producer: Producer) {
        if self.producer != Some(producer) {
            self.sequences = [0; PARTITIONS];
        }
        self.producer = Some(producer);
    }
}

impl World {
    pub fn tick_client(&mut self, at: usize) {
        if self.calm || self.clients[at].gone {
            return;
        }
        if self.random.chance(500) {
            self.clients[at].gone = true;
            return;
        }
        let now = self.ms();
        let client = &mut self.clients[at];
        if client.due > now {
            return;
        }
        client.tries += 1;
        if client.doing == Doing::Nothing {
            return self.next(at);
        }
        let ends = matches!(client.doing, Doing::End { .. } | Doing::Init { .. });
        if client.tries <= if ends { 20 } else { TRIES } {
            return self.act(at);
        }
        match client.doing {
            Doing::Add(_) | Doing::Write { .. } | Doing::Offset(_) => self.start(at, Doing::End { commit: false }),
            _ => client.restart(),
        }
    }

    fn start(&mut self, at: usize, doing: Doing) {
        let client = &mut self.clients[at];
        client.tries = 1;
        client.doing = doing;
        self.act(at);
    }

    /// The next thing of its transaction, or the next transaction.
    fn next(&mut self, at: usize) {
        if self.clients[at].producer.is_none() {
            return self.start(at, Doing::Init { named: None });
        }
        if self.clients[at].todo.is_empty() {
            self.plan(at);
        }
        let next = self.clients[at].todo.pop_front().unwrap();
        self.start(at, next);
    }

    fn plan(&mut self, at: usize) {
        let number = self.clients[at].transactions.len();
        let mut todo = VecDeque::new();
        let mut partitions = BTreeSet::new();
        let mut values = Vec::new();
        for write in 0..self.random.between(1, 4) {
            let partition = self.random.below(PARTITIONS as u64) as usize;
            let value = format!("{at}.{number}.{write}");
            values.push(value.clone());
            partitions.insert(GroupId(partition as u64));
            todo.push_back(Doing::Write { partition, value });
        }
        let offset = self.random.chance(400_000).then(|| self.ms() as i64);
        if let Some(offset) = offset {
            partitions.insert(GROUPS);
            todo.push_back(Doing::Offset(offset));
        }
        if !self.clients[at].raises_epoch {
            todo.push_front(Doing::Add(partitions.into_iter().collect()));
        }
        todo.push_back(Doing::End { commit: self.random.chance(800_000) });
        let client = &mut self.clients[at];
        client.todo = todo;
        client.transactions.push(Transaction { values, offset, outcome: Outcome::Open });
    }

    /// Does what it is about to do, perhaps again.
    fn act(&mut self, at: usize) {
        let now = self.ms();
        let client = &mut self.clients[at];
        client.due = now + PATIENCE_MS;
        client.step += 1;
        let (step, id, raises_epoch) = (client.step, client.id(), client.raises_epoch);
        let way = if raises_epoch { Way::Any } else { Way::InTime };
        let producer = client.producer.unwrap_or(Producer { id: -1, epoch: -1 });
        let request = match client.doing.clone() {
            Doing::Nothing => return,
            Doing::Init { named } => TransactionsRequest::Init(Init { id, timeout_ms: 20_000, producer: named }),
            Doing::Add(partitions) => TransactionsRequest::Add(InPartitions { id, producer, partitions }),
            Doing::End { commit } => {
                if commit && let Some(transaction) = client.transactions.last_mut() {
                    transaction.outcome = Outcome::Unknown;
                }
                TransactionsRequest::End(End { id, producer, commit, raises_epoch })
            }
            Doing::Write { partition, value } => {
                let sequence = client.sequences[partition];
                let write = Write { client: at, step, id, producer, sequence, value, raises_epoch };
                return self.send(Way::Any, Event::Write(partition, write));
            }
            Doing::Offset(offset) => {
                let slot = client.slot;
                let commit = OffsetsCommit { client: at, step, id, slot, producer, offset, raises_epoch };
                return self.send(way, Event::Commit(commit));
            }
        };
        self.send(way, Event::Ask(Asker::Client(at, step), request));
    }

    pub fn client_told(&mut self, at: usize, step: Step, reply: TransactionsReply) {
        let client = &mut self.clients[at];
        match reply {
            TransactionsReply::Producer(producer) if client.step == step => {
                if client.doing == (Doing::End { commit: true }) {
                    client.transactions.last_mut().unwrap().outcome = Outcome::Committed;
                }
                // By the first protocol, what was sent in vain may still arrive. Another epoch makes it harmless.
                let aborted = client.doing == Doing::End { commit: false };
                client.now_is(producer);
                client.todo.clear();
                let named = Some(producer);
                match aborted && !client.raises_epoch {
                    true => self.start(at, Doing::Init { named }),
                    false => self.next(at),
                }
            }
            TransactionsReply::Producer(_) => {}
            TransactionsReply::Belongs { .. } => self.client_answered(at, step, Reply::Done),
            TransactionsReply::Refused(error) => self.client_answered(at, step, reply_of(error)),
            reply => panic!("{reply:?}"),
        }
    }

    pub fn client_answered(&mut self, at: usize, step: Step, reply: Reply) {
        let now = self.ms();
        let client = &mut self.clients[at];
        if client.step != step || client.gone || self.calm {
            return;
        }
        match (reply, &client.doing) {
            (Reply::Again, _) => client.due = client.due.min(now + 200),
            (Reply::Done, doing) => {
                if let Doing::Write { partition, .. } = doing {
                    client.sequences[*partition] += 1;
                }
                self.next(at);
            }
            (Reply::Abort, Doing::Add(_) | Doing::Write { .. } | Doing::Offset(_)) => {
                self.start(at, Doing::End { commit: false });
            }
            // There was no transaction yet.
            (Reply::Abort, Doing::End { commit: false }) if !client.raises_epoch => {
                let named = client.producer;
                client.todo.clear();
                self.start(at, Doing::Init { named });
            }
            (Reply::Abort | Reply::Fenced, _) => client.restart(),
        }
    }
}
