//! A transactional producer, of either protocol of KIP-890. It repeats what failed for a passing reason, and aborts when it has had
//! enough. It also stalls beyond its timeout, and dies in the middle of a transaction.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use base::{ErrorCode, GroupId};
use coordinator::{
    Commit, End, GroupsReply, GroupsRequest, InPartitions, InTransaction, Init, TransactionError, TransactionsReply,
    TransactionsRequest,
};
use engine::{Acks, Produce, Reply, Request, Transactional};
use futures::future::join_all;
use metadata::CoordinatorKind;

use super::port::Port;
use super::{ATOMIC, PARTITIONS, batches};
use crate::check::Input;
use crate::records;
use crate::requests::Outcome;

const REFUSED: &str = "producers are not refused for nothing";

/// One instance of a producer.
pub struct Producer {
    port: Port,
    id: String,
    /// The second protocol: partitions join by themselves, and each transaction has an epoch of its own.
    raises_epoch: bool,
    timeout_ms: i32,
    me: coordinator::Producer,
    sequences: RefCell<BTreeMap<GroupId, i32>>,
    /// A request of this epoch had no certain outcome, and may still arrive.
    in_doubt: Cell<bool>,
}

/// The instance is over, and its last transaction may have any outcome.
pub struct Fenced;

/// A client that writes transactions under an id, which it may share with a rival.
pub async fn write(port: Port, id: &str) {
    let name = format!("producer {}", port.client);
    port.world().stalled.insert(name.clone());
    while !port.is_closing() {
        // What is left open under an id that nobody uses again can only time out.
        let id = if port.chance(30) { format!("{id}-{}", port.now()) } else { id.to_owned() };
        let mut producer = Producer::start(&port, id).await;
        loop {
            let transaction = producer.begin(None);
            let written = producer.write(transaction).await;
            if port.fault(4) || port.is_closing() {
                port.count("transactions abandoned");
                break;
            }
            if port.fault(2) {
                port.pause(300, 1_500).await;
            }
            let commit = written && port.chance(70);
            if producer.end(transaction, commit).await.is_err() {
                break;
            }
            if commit {
                port.progress(&name);
            }
            port.pause(1, 60).await;
        }
        port.pause(10, 800).await;
    }
}

impl Producer {
    /// A new instance, which fences all earlier ones.
    pub async fn start(port: &Port, id: String) -> Producer {
        let mut producer = Producer {
            port: port.clone(),
            id,
            raises_epoch: port.chance(50),
            timeout_ms: 300 + port.below(1_200) as i32,
            me: coordinator::Producer { id: -1, epoch: -1 },
            sequences: RefCell::default(),
            in_doubt: Cell::new(false),
        };
        if producer.init(None).await.is_err() {
            port.fail(REFUSED, &format!("a new instance of {} is refused", producer.id));
        }
        producer
    }

    async fn init(&mut self, producer: Option<coordinator::Producer>) -> Result<(), Fenced> {
        let init = Init { id: self.id.clone(), timeout_ms: self.timeout_ms, producer };
        let TransactionsReply::Producer(me) = self.ask(TransactionsRequest::Init(init)).await else {
            return Err(Fenced);
        };
        self.go_on_as(me);
        Ok(())
    }

    fn go_on_as(&mut self, me: coordinator::Producer) {
        if me != self.me {
            self.me = me;
            self.sequences.get_mut().clear();
            self.in_doubt.set(false);
            self.port.world().transactions.initialized(me.id, me.epoch);
        }
    }

    /// The checker's number of a new transaction.
    pub fn begin(&self, input: Option<Input>) -> usize {
        self.port.world().transactions.begin((self.me.id, self.me.epoch), input)
    }

    /// Writes to some partitions, side by side. Whether all of it was acknowledged.
    pub async fn write(&self, transaction: usize) -> bool {
        let chosen = 1 + self.port.below((1 << PARTITIONS) - 1);
        let partitions = (0..PARTITIONS).filter(|number| chosen >> number & 1 == 1);
        let writes = partitions.map(|number| self.write_to(transaction, self.port.partition(number)));
        !join_all(writes).await.contains(&false)
    }

    async fn write_to(&self, transaction: usize, group: GroupId) -> bool {
        (self.raises_epoch || self.belongs(TransactionsRequest::Add, group).await.is_some())
            && self.write_batch(transaction, group).await
            && (self.port.chance(60) || self.write_batch(transaction, group).await)
    }

    async fn write_batch(&self, transaction: usize, group: GroupId) -> bool {
        let port = &self.port;
        let values: Vec<u64> = (0..=port.below(3)).map(|_| port.world().transactions.record(transaction)).collect();
        let sequence = self.sequences.borrow().get(&group).copied().unwrap_or(0);
        let stamp = records::Producer { id: self.me.id, epoch: self.me.epoch, sequence };
        let batches = vec![batches::encode(&values, port.world().wall, stamp)];
        let request = Request::ProduceInTransaction {
            produce: Produce { group, acks: Acks::All, batches },
            transaction: Transactional { id: self.id.clone(), joins: self.raises_epoch },
        };
        loop {
            let patience = match self.send(group, request.clone()).await {
                Outcome::Ok(Reply::Produced { base_offset, .. }) => {
                    port.check("acknowledged records stay", |world| {
                        world.transactions.acked(group, base_offset, &values)
                    });
                    self.sequences.borrow_mut().insert(group, sequence + values.len() as i32);
                    return true;
                }
                Outcome::Failed(error) if error.code == ErrorCode::StaleEpoch => return false,
                Outcome::Failed(error) if !is_final(error.code) => 95,
                Outcome::Lost => 50,
                outcome => {
                    port.fail(REFUSED, &format!("{stamp:?} in group {group}: {outcome:?}"));
                    return false;
                }
            };
            if !port.chance(patience) {
                return false;
            }
            port.pause(5, 50).await;
        }
    }

    /// Commits offsets in the transaction, with the steps that the Kafka listener takes for TxnOffsetCommit. Whether they were taken.
    pub async fn send_offsets(&self, commit: Commit) -> bool {
        let group = self.port.coordinator(CoordinatorKind::ConsumerGroups, &commit.member.group);
        let mut number = self.belongs(TransactionsRequest::Add, group).await;
        if number.is_some() && !self.raises_epoch {
            number = self.belongs(TransactionsRequest::Verify, group).await;
        }
        let Some(number) = number else { return false };
        let request = GroupsRequest::CommitInTransaction(commit, InTransaction { producer_id: self.me.id, number });
        self.send(group, Request::Groups { group, request }).await == Outcome::Ok(Reply::Groups(GroupsReply::Done))
    }

    /// The coordinator's number of the transaction, if the partition belongs to it.
    async fn belongs(&self, how: fn(InPartitions) -> TransactionsRequest, group: GroupId) -> Option<u64> {
        match self.ask(how(InPartitions { id: self.id.clone(), producer: self.me, partitions: vec![group] })).await {
            TransactionsReply::Belongs { number } => Some(number),
            _ => None,
        }
    }

    /// Commits or aborts.
    pub async fn end(&mut self, transaction: usize, commit: bool) -> Result<(), Fenced> {
        if commit {
            self.port.world().transactions.commit_asked(transaction);
        } else if self.port.chance(10) {
            // The next epoch aborts it as well (KIP-360).
            return self.init(Some(self.me)).await;
        }
        let end = End { id: self.id.clone(), producer: self.me, commit, raises_epoch: self.raises_epoch };
        let TransactionsReply::Producer(me) = self.ask(TransactionsRequest::End(end)).await else {
            self.port.count("producers fenced");
            return Err(Fenced);
        };
        self.port.check(ATOMIC, |world| world.transactions.ended(transaction, commit, "the answer to its producer"));
        self.port.count(match (commit, self.raises_epoch) {
            (true, false) => "commits by the first protocol",
            (true, true) => "commits by the second protocol",
            (false, _) => "aborts",
        });
        self.go_on_as(me);
        // Under the same epoch, what is still on its way would pass for a part of the next transaction.
        if self.in_doubt.get() { self.init(Some(me)).await } else { Ok(()) }
    }

    /// Asks its coordinator. A producer that keeps the rules can be fenced or retired, for good, and is never refused otherwise.
    async fn ask(&self, request: TransactionsRequest) -> TransactionsReply {
        let reply = self.ask_until_answered(&request).await;
        let is_retired = |reply: &TransactionsReply| {
            *reply == TransactionsReply::Refused(TransactionError::InvalidProducerIdMapping)
                && self.port.world().had_setback
        };
        match reply {
            _ if is_retired(&reply) => self.port.count("producers retired"),
            TransactionsReply::Refused(TransactionError::ProducerFenced) => {
                let again = self.ask_until_answered(&request).await;
                if again != reply && !is_retired(&again) {
                    self.port.fail(REFUSED, &format!("{request:?} was fenced, and then got {again:?}"));
                }
            }
            TransactionsReply::Refused(error) => self.port.fail(REFUSED, &format!("{request:?}: {error:?}")),
            _ => {}
        }
        reply
    }

    async fn ask_until_answered(&self, request: &TransactionsRequest) -> TransactionsReply {
        use TransactionError::{Busy, ConcurrentTransactions, NotCoordinator};
        let group = self.port.coordinator(CoordinatorKind::Transactions, &self.id);
        loop {
            let outcome = self.send(group, Request::Transactions { group, request: request.clone() }).await;
            if let Outcome::Ok(Reply::Transactions(reply)) = outcome
                && !matches!(reply, TransactionsReply::Refused(Busy | ConcurrentTransactions | NotCoordinator))
            {
                return reply;
            }
            self.port.pause(5, 50).await;
        }
    }

    async fn send(&self, group: GroupId, request: Request) -> Outcome {
        let outcome = self.port.ask_in_transaction(group, request).await;
        if !matches!(outcome, Outcome::Ok(_)) {
            self.in_doubt.set(true);
        }
        outcome
    }
}

/// Whether a stock producer would report this refusal of its records to the application.
fn is_final(code: ErrorCode) -> bool {
    use ErrorCode::{Corrupt, FailedPrecondition, Internal, InvalidArgument, OutOfOrder};
    matches!(code, Corrupt | FailedPrecondition | Internal | InvalidArgument | OutOfOrder)
}
