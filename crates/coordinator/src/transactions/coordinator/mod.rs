//! What the leader of a transaction coordinator's replicas decides. Begins from the replicated state and ends with the
//! leadership.
//!
//! While the record of a transactional id is on its way into the log, nothing else happens to it: producers are told to ask
//! again. Only partitions that are to be added wait for each other, because those of a new transaction come all at once.

mod ending;
mod expiry;
mod init;
mod partitions;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use base::simulation::{Plant, planted};
use base::{GroupId, Millis, Mono, Now};

use super::{
    InPartitions, InTransaction, ListedTransaction, Marker, Phase, TransactionError, TransactionRecord, Transactions,
    TransactionsCommand, TransactionsReply, TransactionsRequest,
};
use crate::coordinator::set_timer;
use crate::limits::{COORDINATOR_REQUESTS_MAX, TRANSACTION_RETRY};
use crate::{Settings, Ticket, Token};
use expiry::Expiry;

/// What is to be done, in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TransactionAction {
    /// Into the log. Once it is applied, [`TransactionCoordinator::applied`] is called with the token.
    Propose(Token, TransactionsCommand),
    /// Each ticket gets exactly one answer.
    Answer(Ticket, TransactionsReply),
    /// The partition's leader has to write this. Once it is in the log there (or the partition is deleted),
    /// [`TransactionCoordinator::ended`] is called. Nothing has to be done about failures: the action is repeated.
    EndIn { partition: GroupId, marker: Marker },
}

/// What there is to see, all of one moment.
#[derive(Clone, Copy)]
pub struct TransactionsView<'a> {
    pub settings: Settings,
    pub transactions: &'a Transactions,
    pub now: Now,
    /// A producer id that nobody else in the cluster has or gets. [`TransactionCoordinator::request`] may take it, and then
    /// leaves `None`; no other call does, and one is enough. Without any, who needs one is told to ask again.
    pub producer_id: &'a Cell<Option<i64>>,
}

/// See the module.
#[derive(Debug)]
pub struct TransactionCoordinator {
    /// Transactional ids of which something is to be done. All others are in the tables alone.
    live: BTreeMap<String, Live>,
    /// When to look at which again.
    timers: BTreeSet<(Mono, String)>,
    proposals: BTreeMap<Token, (String, Writing)>,
    proposed: u64,
    open: BTreeSet<Ticket>,
    actions: Vec<TransactionAction>,
    /// The transactions that partitions are told the ends of, with their transactional ids.
    ending: BTreeMap<InTransaction, String>,
    expiry: Expiry,
    /// The transactions from before this many setbacks are being aborted.
    setbacks: u32,
}

#[derive(Debug, Default)]
struct Live {
    /// Something of it is on its way into the log.
    busy: Option<Busy>,
    /// Partitions that are to be added after others.
    adding: Vec<(Ticket, InPartitions)>,
    /// An open transaction ends by this time, or partitions are told again that it has ended.
    due: Option<Mono>,
    /// The transaction that has ended, ...
    ending: Option<InTransaction>,
    /// ... and the partitions that may not know yet.
    untold: BTreeSet<GroupId>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Busy {
    Adding,
    Changing,
}

/// The reply to a request, or `None` if its ticket waits for a proposal.
type Handled = Result<Option<TransactionsReply>, TransactionError>;

/// Who waits for a proposal, and for which answers.
type Writing = Vec<(Ticket, TransactionsReply)>;

impl TransactionCoordinator {
    /// Takes over. Timeouts start in full: producers could not end their transactions meanwhile.
    #[must_use]
    pub fn begin(view: &TransactionsView<'_>) -> TransactionCoordinator {
        let mut coordinator = TransactionCoordinator {
            live: BTreeMap::new(),
            timers: BTreeSet::new(),
            proposals: BTreeMap::new(),
            proposed: 0,
            open: BTreeSet::new(),
            actions: Vec::new(),
            ending: BTreeMap::new(),
            expiry: Expiry::begin(view.now.mono),
            setbacks: 0,
        };
        for (id, record) in view.transactions.iter().filter(|_| !planted(Plant::TransactionsNotResumed)) {
            coordinator.go_on(id, Some(record), view.now.mono);
        }
        coordinator
    }

    /// Somebody asks for something.
    pub fn request(
        &mut self,
        view: &TransactionsView<'_>,
        ticket: Ticket,
        request: TransactionsRequest,
    ) -> Vec<TransactionAction> {
        self.time_out_retired(view);
        self.open.insert(ticket);
        if self.open.len() > COORDINATOR_REQUESTS_MAX {
            self.refuse(ticket, TransactionError::Busy);
            return mem::take(&mut self.actions);
        }
        let handled = match request {
            TransactionsRequest::Init(init) => self.init(view, ticket, init),
            TransactionsRequest::Add(add) => self.add(view, ticket, add),
            TransactionsRequest::Verify(verify) => partitions::verify(view, &verify).map(Some),
            TransactionsRequest::End(end) => self.end_transaction(view, ticket, &end),
            TransactionsRequest::List => {
                let listed = |(id, record): (&str, &TransactionRecord)| ListedTransaction {
                    id: id.to_owned(),
                    producer_id: record.producer.id,
                    state: record.state(),
                    started: record.started,
                };
                Ok(Some(TransactionsReply::Listed(view.transactions.iter().map(listed).collect())))
            }
            TransactionsRequest::Describe { id } => {
                let record = view.transactions.get(&id).map(|record| Box::new(record.clone()));
                Ok(Some(TransactionsReply::Described(record)))
            }
        };
        match handled {
            Ok(Some(reply)) => self.answer(ticket, reply),
            Ok(None) => {}
            Err(error) => self.refuse(ticket, error),
        }
        mem::take(&mut self.actions)
    }

    /// A proposal was applied: `view` shows its effect.
    pub fn applied(&mut self, view: &TransactionsView<'_>, token: Token) -> Vec<TransactionAction> {
        if let Some((id, waiting)) = self.proposals.remove(&token) {
            for (ticket, reply) in waiting {
                self.answer(ticket, reply);
            }
            self.written(view, &id, None);
        }
        mem::take(&mut self.actions)
    }

    /// A proposal was refused, because too much is under way. Nothing of it happens.
    pub fn refused(&mut self, view: &TransactionsView<'_>, token: Token) -> Vec<TransactionAction> {
        if let Some((id, waiting)) = self.proposals.remove(&token) {
            for (ticket, _) in waiting {
                self.refuse(ticket, TransactionError::Busy);
            }
            self.written(view, &id, Some(TRANSACTION_RETRY));
        }
        mem::take(&mut self.actions)
    }

    /// A partition has the marker in its log, or is deleted.
    pub fn ended(
        &mut self,
        view: &TransactionsView<'_>,
        partition: GroupId,
        transaction: InTransaction,
    ) -> Vec<TransactionAction> {
        self.told(view, partition, transaction);
        mem::take(&mut self.actions)
    }

    /// Time has passed.
    pub fn tick(&mut self, view: &TransactionsView<'_>) -> Vec<TransactionAction> {
        while let Some((at, id)) = self.timers.first().cloned()
            && at <= view.now.mono
        {
            self.timers.pop_first();
            self.look_at(view, &id);
        }
        self.expire(view);
        mem::take(&mut self.actions)
    }

    /// When [`TransactionCoordinator::tick`] has something to do next.
    #[must_use]
    pub fn wake_at(&self) -> Option<Mono> {
        let next = self.expiry.next;
        Some(self.timers.first().map_or(next, |(at, _)| next.min(*at)))
    }

    /// The leadership is over: whoever waits has to look for another coordinator.
    #[must_use]
    pub fn end(self) -> Vec<Ticket> {
        self.open.into_iter().collect()
    }

    fn answer(&mut self, ticket: Ticket, reply: TransactionsReply) {
        let open = self.open.remove(&ticket);
        debug_assert!(open, "{ticket:?} has been answered before");
        if open {
            self.actions.push(TransactionAction::Answer(ticket, reply));
        }
    }

    fn refuse(&mut self, ticket: Ticket, error: TransactionError) {
        self.answer(ticket, TransactionsReply::Refused(error));
    }

    fn busy(&self, id: &str) -> Option<Busy> {
        self.live.get(id).and_then(|live| live.busy)
    }

    /// Nothing else happens to the transactional id until this is in the log.
    fn propose(&mut self, busy: Busy, command: TransactionsCommand, waiting: Writing) {
        let (TransactionsCommand::Put { id, .. }
        | TransactionsCommand::Add { id, .. }
        | TransactionsCommand::Delete { id }) = &command;
        self.live.entry(id.clone()).or_default().busy = Some(busy);
        self.proposed += 1;
        let token = Token(self.proposed);
        self.proposals.insert(token, (id.clone(), waiting));
        self.actions.push(TransactionAction::Propose(token, command));
    }

    /// A proposal is settled. If it was refused, whatever it was for is tried again `retry` later.
    fn written(&mut self, view: &TransactionsView<'_>, id: &str, retry: Option<Millis>) {
        let Some(live) = self.live.get_mut(id) else { return };
        live.busy = None;
        let adding = mem::take(&mut live.adding);
        let record = view.transactions.get(id);
        if let (Some(retry), None) = (retry, live.due) {
            self.wake(id, view.now.mono.plus(retry));
        }
        self.go_on(id, record, view.now.mono);
        self.look_at(view, id);
        self.add_all(view, id, adding);
    }

    /// Sees to what has to be done next, as the record says.
    fn go_on(&mut self, id: &str, record: Option<&TransactionRecord>, now: Mono) {
        match record.map(|record| (record, record.phase)) {
            Some((record, Phase::Ongoing)) => {
                if self.live.get(id).is_none_or(|live| live.due.is_none()) {
                    self.wake(id, now.plus(init::timeout(record)));
                }
            }
            Some((record, Phase::Ending { producer, .. })) => {
                let transaction = InTransaction { producer_id: producer.id, number: record.number };
                if self.ending.insert(transaction, id.to_owned()).is_none() {
                    let live = self.live.entry(id.to_owned()).or_default();
                    (live.ending, live.untold) = (Some(transaction), record.partitions.clone());
                    self.wake(id, now);
                }
            }
            Some((_, Phase::Empty | Phase::Ended { .. })) | None => {
                let Some(mut live) = self.live.remove(id) else { return };
                set_timer(&mut self.timers, id, &mut live.due, None);
                if let Some(transaction) = live.ending {
                    self.ending.remove(&transaction);
                }
            }
        }
    }

    /// Does what is due.
    fn look_at(&mut self, view: &TransactionsView<'_>, id: &str) {
        let Some(live) = self.live.get_mut(id) else { return };
        if let Some(due) = live.due.take_if(|due| *due <= view.now.mono) {
            self.timers.remove(&(due, id.to_owned()));
            self.is_due(view, id);
        }
    }

    /// Looks at it again at that time, and not before.
    fn wake(&mut self, id: &str, at: Mono) {
        let live = self.live.entry(id.to_owned()).or_default();
        set_timer(&mut self.timers, id, &mut live.due, Some(at));
    }
}
