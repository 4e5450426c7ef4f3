//! Each rule of transactions as a story. `World` is what surrounds a coordinator: tables, a log, a clock, producers, and the
//! partitions that they write to.

mod ending;
mod init;
mod partitions;
mod upkeep;

use std::collections::VecDeque;

use base::Wall;

use super::*;
use crate::{End, Init, Producer, TransactionState};

const ID: &str = "payments";
const MINUTE: Millis = Millis(60_000);
const ORDERS: GroupId = GroupId(7);
const BILLS: GroupId = GroupId(8);

struct World {
    settings: Settings,
    transactions: Transactions,
    now: Now,
    coordinator: TransactionCoordinator,
    /// Proposed and not applied yet.
    log: VecDeque<(Token, TransactionsCommand)>,
    /// Entries are applied only by [`World::apply`].
    log_is_slow: bool,
    answers: BTreeMap<Ticket, TransactionsReply>,
    asked: u64,
    /// What partitions were told, oldest first.
    told: Vec<(GroupId, Marker)>,
    next_id: i64,
}

/// Calls the coordinator with what there is to see, and carries out what it says. At most one producer id is taken.
macro_rules! call {
    ($world:expr, $method:ident $(, $argument:expr)*) => {{
        let id = Cell::new(Some($world.next_id));
        let view = TransactionsView { settings: $world.settings, transactions: &$world.transactions, now: $world.now, producer_id: &id };
        let actions = $world.coordinator.$method(&view $(, $argument)*);
        $world.next_id += i64::from(id.get().is_none());
        $world.carry_out(actions);
    }};
}
use call;

impl World {
    fn new() -> World {
        let transactions = Transactions::default();
        let now = Now { mono: Mono(1_000_000_000), wall: Wall(1_700_000_000_000) };
        let view = TransactionsView {
            settings: Settings::DEFAULT,
            transactions: &transactions,
            now,
            producer_id: &Cell::new(None),
        };
        let coordinator = TransactionCoordinator::begin(&view);
        World {
            settings: Settings::DEFAULT,
            transactions,
            now,
            coordinator,
            log: VecDeque::new(),
            log_is_slow: false,
            answers: BTreeMap::new(),
            asked: 0,
            told: Vec::new(),
            next_id: 5_000,
        }
    }

    fn ask(&mut self, request: TransactionsRequest) -> Ticket {
        self.asked += 1;
        let ticket = Ticket(self.asked);
        let (next_id, may_take) = (self.next_id, request.may_need_producer_id());
        call!(self, request, ticket, request);
        assert!(may_take || self.next_id == next_id, "the engine would not have offered a producer id");
        ticket
    }

    fn carry_out(&mut self, actions: Vec<TransactionAction>) {
        for action in actions {
            match action {
                TransactionAction::Propose(token, command) => self.log.push_back((token, command)),
                TransactionAction::Answer(ticket, reply) => {
                    let earlier = self.answers.insert(ticket, reply);
                    assert!(earlier.is_none(), "{ticket:?} is answered twice");
                }
                TransactionAction::EndIn { partition, marker } => self.told.push((partition, marker)),
            }
        }
        if !self.log_is_slow {
            self.apply();
        }
    }

    /// The log takes everything that was proposed.
    fn apply(&mut self) {
        while let Some((token, command)) = self.log.pop_front() {
            self.transactions.apply(command);
            call!(self, applied, token);
        }
    }

    /// The log refuses what was proposed.
    fn refuse(&mut self) {
        for (token, _) in std::mem::take(&mut self.log) {
            call!(self, refused, token);
        }
    }

    /// The partition has the marker in its log.
    fn confirm(&mut self, partition: GroupId, marker: Marker) {
        let transaction =
            InTransaction { producer_id: marker.producer_id, number: marker.number.expect("a coordinator's") };
        call!(self, ended, partition, transaction);
    }

    fn confirm_all(&mut self) {
        for (partition, marker) in std::mem::take(&mut self.told) {
            self.confirm(partition, marker);
        }
    }

    /// Time passes, and the coordinator is woken whenever it wants to be.
    fn pass(&mut self, span: Millis) {
        let end = self.now.mono.plus(span);
        while let Some(at) = self.coordinator.wake_at()
            && at <= end
        {
            self.set_time(at.max(self.now.mono));
            call!(self, tick);
            assert!(self.coordinator.wake_at().is_none_or(|next| next > at), "it wakes up for nothing");
        }
        self.set_time(end);
    }

    fn set_time(&mut self, mono: Mono) {
        self.now.wall = self.now.wall.plus(mono.since(self.now.mono));
        self.now.mono = mono;
    }

    /// Another node leads. What was not in the log by then is lost.
    fn fail_over(&mut self) {
        self.log.clear();
        let view = TransactionsView {
            settings: Settings::DEFAULT,
            transactions: &self.transactions,
            now: self.now,
            producer_id: &Cell::new(None),
        };
        let next = TransactionCoordinator::begin(&view);
        for ticket in std::mem::replace(&mut self.coordinator, next).end() {
            self.answers.insert(ticket, TransactionsReply::Refused(TransactionError::NotCoordinator));
        }
    }

    #[track_caller]
    fn answer(&mut self, ticket: Ticket) -> TransactionsReply {
        self.answers.remove(&ticket).expect("an answer")
    }

    /// The producer that the answer names.
    #[track_caller]
    fn producer(&mut self, ticket: Ticket) -> Result<Producer, TransactionError> {
        match self.answer(ticket) {
            TransactionsReply::Producer(producer) => Ok(producer),
            TransactionsReply::Refused(error) => Err(error),
            reply => panic!("{reply:?}"),
        }
    }

    fn init(&mut self, producer: Option<Producer>) -> Result<Producer, TransactionError> {
        let ticket = self.ask(TransactionsRequest::Init(Init { id: ID.into(), timeout_ms: 60_000, producer }));
        self.producer(ticket)
    }

    fn ask_add(&mut self, producer: Producer, partition: GroupId) -> Ticket {
        self.ask(TransactionsRequest::Add(InPartitions { id: ID.into(), producer, partitions: vec![partition] }))
    }

    #[track_caller]
    fn number(&mut self, ticket: Ticket) -> Result<u64, TransactionError> {
        match self.answer(ticket) {
            TransactionsReply::Belongs { number } => Ok(number),
            TransactionsReply::Refused(error) => Err(error),
            reply => panic!("{reply:?}"),
        }
    }

    fn add(&mut self, producer: Producer, partition: GroupId) -> Result<u64, TransactionError> {
        let ticket = self.ask_add(producer, partition);
        self.number(ticket)
    }

    fn verify(&mut self, producer: Producer, partition: GroupId) -> Result<u64, TransactionError> {
        let partitions = vec![partition];
        let ticket = self.ask(TransactionsRequest::Verify(InPartitions { id: ID.into(), producer, partitions }));
        self.number(ticket)
    }

    fn ask_end(&mut self, producer: Producer, commit: bool, raises_epoch: bool) -> Ticket {
        self.ask(TransactionsRequest::End(End { id: ID.into(), producer, commit, raises_epoch }))
    }

    /// EndTxn by the first protocol.
    fn end(&mut self, producer: Producer, commit: bool) -> Result<Producer, TransactionError> {
        let ticket = self.ask_end(producer, commit, false);
        self.producer(ticket)
    }

    /// EndTxn by the second one.
    fn end_2(&mut self, producer: Producer, commit: bool) -> Result<Producer, TransactionError> {
        let ticket = self.ask_end(producer, commit, true);
        self.producer(ticket)
    }

    fn state(&self) -> Option<TransactionState> {
        self.transactions.get(ID).map(TransactionRecord::state)
    }

    /// A producer that has the last epoch of its id.
    fn last_epoch(&mut self) -> Producer {
        let producer = self.init(None).expect("the first one");
        let mut record = self.transactions.get(ID).expect("it is there").clone();
        record.producer.epoch = i16::MAX - 2;
        self.transactions.apply(TransactionsCommand::Put { id: ID.into(), record });
        let last = self.init(None).expect("the last epoch");
        assert_eq!(last, Producer { epoch: i16::MAX - 1, ..producer });
        last
    }
}

fn producer(id: i64, epoch: i16) -> Producer {
    Producer { id, epoch }
}
