//! The leaders of the coordinators, with their logs.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};

use base::{GroupId, Now, TopicId};
use coordinator::{
    Action, Commit, CommittedOffset, Coordinator, GroupError, Groups, GroupsCommand, GroupsReply, GroupsRequest,
    InPartitions, InTransaction, Marker, Member, Settings, Ticket, Token, TopicCommit, Topics, TransactionAction,
    TransactionCoordinator, TransactionError, Transactions, TransactionsCommand, TransactionsReply,
    TransactionsRequest, TransactionsView, View,
};

use super::client::Reply;
use super::world::{Asker, Event, GROUPS, OffsetsCommit, TRANSACTIONS, Way, World, reply_of};

pub struct TransactionsNode {
    pub transactions: Transactions,
    leader: TransactionCoordinator,
    log: VecDeque<(Token, TransactionsCommand)>,
    asked: BTreeMap<Ticket, Asker>,
    tickets: u64,
    next_producer_id: i64,
}

pub struct GroupsNode {
    pub groups: Groups,
    leader: Coordinator,
    log: VecDeque<(Token, GroupsCommand)>,
    asked: BTreeMap<Ticket, Asked>,
    tickets: u64,
    /// Commits that wait for the word of the coordinator of transactions, and since when.
    held: BTreeMap<u64, (u64, OffsetsCommit)>,
}

enum Asked {
    Commit(OffsetsCommit),
    End(InTransaction),
}

pub const TOPIC: &str = "orders";
pub const GROUP: &str = "readers";

struct OneTopic;

impl Topics for OneTopic {
    fn topic(&self, name: &str) -> Option<(TopicId, u32)> {
        (name == TOPIC).then_some((TopicId([1; 16]), 8))
    }

    fn names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        Box::new(std::iter::once(TOPIC))
    }

    fn version(&self) -> u64 {
        1
    }
}

impl TransactionsNode {
    pub fn new(now: Now) -> TransactionsNode {
        let transactions = Transactions::default();
        let view = TransactionsView {
            settings: Settings::DEFAULT,
            transactions: &transactions,
            now,
            producer_id: &Cell::new(None),
        };
        let leader = TransactionCoordinator::begin(&view);
        let (log, asked) = (VecDeque::new(), BTreeMap::new());
        TransactionsNode { transactions, leader, log, asked, tickets: 0, next_producer_id: 5_000 }
    }
}

impl GroupsNode {
    pub fn new(now: Now) -> GroupsNode {
        let groups = Groups::default();
        let leader =
            Coordinator::begin(&View { settings: Settings::DEFAULT, groups: &groups, topics: &OneTopic, now }, 1);
        let (log, asked) = (VecDeque::new(), BTreeMap::new());
        GroupsNode { groups, leader, log, asked, tickets: 0, held: BTreeMap::new() }
    }
}

impl World {
    fn with_transactions(
        &mut self,
        call: impl FnOnce(&mut TransactionCoordinator, &TransactionsView<'_>) -> Vec<TransactionAction>,
    ) {
        let node = &mut self.transactions;
        let id = Cell::new(Some(node.next_producer_id));
        let view = TransactionsView {
            settings: Settings::DEFAULT,
            transactions: &node.transactions,
            now: self.now,
            producer_id: &id,
        };
        let actions = call(&mut node.leader, &view);
        node.next_producer_id += i64::from(id.get().is_none());
        self.carry_out(actions);
    }

    fn carry_out(&mut self, actions: Vec<TransactionAction>) {
        for action in actions {
            match action {
                TransactionAction::Answer(ticket, reply) => {
                    let asker = self.transactions.asked.remove(&ticket).unwrap();
                    self.send(Way::Any, Event::Told(asker, reply));
                }
                TransactionAction::EndIn { partition, marker } => {
                    self.send(Way::Any, Event::EndIn(partition, marker));
                }
                TransactionAction::Propose(token, _) if !self.calm && self.random.chance(10_000) => {
                    self.with_transactions(|leader, view| leader.refused(view, token));
                }
                TransactionAction::Propose(token, command) => {
                    self.transactions.log.push_back((token, command));
                    let delay = self.random.between(1, 40);
                    self.deliver(delay, Event::Apply(TRANSACTIONS));
                }
            }
        }
    }

    pub fn ask_transactions(&mut self, asker: Asker, request: TransactionsRequest) {
        let node = &mut self.transactions;
        node.tickets += 1;
        let ticket = Ticket(node.tickets);
        node.asked.insert(ticket, asker);
        self.with_transactions(|leader, view| leader.request(view, ticket, request));
    }

    pub fn transaction_ended(&mut self, partition: GroupId, transaction: InTransaction) {
        self.with_transactions(|leader, view| leader.ended(view, partition, transaction));
    }

    pub fn apply_transactions(&mut self) {
        if let Some((token, command)) = self.transactions.log.pop_front() {
            self.transactions.transactions.apply(command);
            self.with_transactions(|leader, view| leader.applied(view, token));
        }
    }

    /// Another node leads, and some of what was on its way is in its log.
    pub fn fail_over_transactions(&mut self) {
        let kept = self.random.below(self.transactions.log.len() as u64 + 1) as usize;
        let now = self.now;
        let node = &mut self.transactions;
        for (_, command) in std::mem::take(&mut node.log).into_iter().take(kept) {
            node.transactions.apply(command);
        }
        let bytes = wire::encode(&node.transactions.snapshot());
        node.transactions = Transactions::restore(wire::decode(&bytes).unwrap());
        let view = TransactionsView {
            settings: Settings::DEFAULT,
            transactions: &node.transactions,
            now,
            producer_id: &Cell::new(None),
        };
        let next = TransactionCoordinator::begin(&view);
        for ticket in std::mem::replace(&mut node.leader, next).end() {
            let asker = self.transactions.asked.remove(&ticket).unwrap();
            let reply = TransactionsReply::Refused(TransactionError::NotCoordinator);
            self.send(Way::Any, Event::Told(asker, reply));
        }
    }

    pub fn tick_coordinators(&mut self) {
        if self.transactions.leader.wake_at().is_some_and(|at| at <= self.now.mono) {
            self.with_transactions(TransactionCoordinator::tick);
        }
        // Before its producer gives up: by the first protocol, it might be taken for one of the next transaction.
        let now = self.ms();
        self.groups.held.retain(|_, (since, _)| *since + 1_000 >= now);
        if self.groups.leader.wake_at().is_some_and(|at| at <= self.now.mono) {
            self.with_groups(Coordinator::tick);
        }
    }

    fn with_groups(&mut self, call: impl FnOnce(&mut Coordinator, &View<'_>) -> Vec<Action>) {
        let node = &mut self.groups;
        let actions = call(
            &mut node.leader,
            &View { settings: Settings::DEFAULT, groups: &node.groups, topics: &OneTopic, now: self.now },
        );
        for action in actions {
            match action {
                Action::Answer(ticket, reply) => self.groups_answered(ticket, &reply),
                Action::Propose(token, command) => {
                    self.groups.log.push_back((token, command));
                    let delay = self.random.between(1, 40);
                    self.deliver(delay, Event::Apply(GROUPS));
                }
            }
        }
    }

    fn groups_answered(&mut self, ticket: Ticket, reply: &GroupsReply) {
        match (self.groups.asked.remove(&ticket).unwrap(), reply) {
            (Asked::Commit(commit), reply) => {
                let reply = match reply {
                    GroupsReply::Done => Reply::Done,
                    GroupsReply::Refused(GroupError::NotCoordinator | GroupError::Busy) => Reply::Again,
                    GroupsReply::Refused(GroupError::TransactionOver) => Reply::Abort,
                    reply => panic!("{reply:?}"),
                };
                self.send(Way::Any, Event::Client(commit.client, commit.step, reply));
            }
            (Asked::End(transaction), GroupsReply::Done) => self.send(Way::Any, Event::Ended(GROUPS, transaction)),
            (Asked::End(_), _) => {}
        }
    }

    fn ask_groups(&mut self, asked: Asked, request: GroupsRequest) {
        let node = &mut self.groups;
        node.tickets += 1;
        let ticket = Ticket(node.tickets);
        node.asked.insert(ticket, asked);
        self.with_groups(|leader, view| leader.request(view, ticket, request));
    }

    /// The leader asks the coordinator of transactions first, as that of a partition does.
    pub fn commit_offsets(&mut self, commit: OffsetsCommit) {
        let in_partitions = InPartitions { id: commit.id.clone(), producer: commit.producer, partitions: vec![GROUPS] };
        let request = match commit.raises_epoch {
            true => TransactionsRequest::Add(in_partitions),
            false => TransactionsRequest::Verify(in_partitions),
        };
        self.groups.tickets += 1;
        let question = self.groups.tickets;
        let now = self.ms();
        self.groups.held.insert(question, (now, commit));
        self.send(Way::Any, Event::Ask(Asker::Groups(question), request));
    }

    pub fn groups_told(&mut self, question: u64, reply: &TransactionsReply) {
        let Some((_, commit)) = self.groups.held.remove(&question) else { return };
        let number = match reply {
            TransactionsReply::Belongs { number } => *number,
            TransactionsReply::Refused(error) => {
                return self.send(Way::Any, Event::Client(commit.client, commit.step, reply_of(*error)));
            }
            reply => panic!("{reply:?}"),
        };
        let member = Member { group: GROUP.into(), generation: -1, ..Member::default() };
        let committed = CommittedOffset {
            offset: commit.offset,
            leader_epoch: -1,
            metadata: String::new(),
            committed: self.now.wall.0,
            expires: None,
        };
        let partitions = BTreeMap::from([(commit.slot, committed)]);
        let topics = vec![TopicCommit { topic: TOPIC.into(), topic_id: TopicId([1; 16]), partitions }];
        let transaction = InTransaction { producer_id: commit.producer.id, number };
        let request = GroupsRequest::CommitInTransaction(Commit { member, topics }, transaction);
        self.ask_groups(Asked::Commit(commit), request);
    }

    pub fn end_in_groups(&mut self, marker: Marker) {
        let transaction = InTransaction { producer_id: marker.producer_id, number: marker.number.unwrap() };
        self.ask_groups(Asked::End(transaction), GroupsRequest::EndTransaction(marker));
    }

    pub fn apply_groups(&mut self) {
        if let Some((token, command)) = self.groups.log.pop_front() {
            self.groups.groups.apply(command);
            self.with_groups(|leader, view| leader.applied(view, token));
        }
    }

    pub fn fail_over_groups(&mut self) {
        let kept = self.random.below(self.groups.log.len() as u64 + 1) as usize;
        let (now, seed) = (self.now, self.random.next_u64());
        let node = &mut self.groups;
        for (_, command) in std::mem::take(&mut node.log).into_iter().take(kept) {
            node.groups.apply(command);
        }
        let bytes = wire::encode(&node.groups.snapshot());
        node.groups = Groups::restore(wire::decode(&bytes).unwrap());
        let next = Coordinator::begin(
            &View { settings: Settings::DEFAULT, groups: &node.groups, topics: &OneTopic, now },
            seed,
        );
        node.held.clear();
        for ticket in std::mem::replace(&mut node.leader, next).end() {
            self.groups_answered(ticket, &GroupsReply::Refused(GroupError::NotCoordinator));
        }
    }
}
