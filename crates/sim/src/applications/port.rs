//! What a client sees of the world: time, chance, the cluster behind an unreliable connection, and the checkers.

use std::cell::{RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;

use base::{GroupId, SplitMix64, TopicId};
use bytes::Bytes;
use coordinator::{GroupError, GroupsReply, GroupsRequest};
use engine::{Reply, Request};
use futures::channel::oneshot;
use metadata::{CoordinatorKind, Metadata};
use stream::AbortedTransaction;

use super::TOPIC;
use crate::check::{Group, Transactions};
use crate::requests::Outcome;
use crate::time::{Nanos, ms};

/// How long a client waits for an answer, ...
pub const PATIENCE: Nanos = ms(800);
/// ... and for the other members of its group.
const REBALANCE_PATIENCE: Nanos = ms(4_000);

/// What all clients share with the world.
pub struct Shared {
    pub now: Nanos,
    /// In milliseconds since 1970.
    pub wall: i64,
    pub random: SplitMix64,
    /// Of the client that was polled last.
    pub calls: Vec<Call>,
    pub counts: Vec<&'static str>,
    pub violation: Option<(&'static str, String)>,
    pub transactions: Transactions,
    pub groups: BTreeMap<&'static str, Group>,
    /// Faults have stopped, those of the clients too.
    pub calm: bool,
    /// Who has got nothing done since.
    pub stalled: BTreeSet<String>,
    /// A group was revived, which retires the ids of transactional producers.
    pub had_setback: bool,
    /// The clients are to finish.
    pub closing: bool,
    /// All but the auditor have, and no request of theirs is under way.
    pub closed: bool,
    /// What the auditor is waiting for.
    pub unsettled: Option<String>,
}

/// What a client wants of the world.
pub enum Call {
    WakeAt(Nanos),
    Ask {
        group: GroupId,
        request: Box<Request>,
        patience: Nanos,
        answer: oneshot::Sender<Outcome>,
    },
    /// It arrives after its client has given up.
    AskLate {
        group: GroupId,
        request: Box<Request>,
    },
    Fetch {
        group: GroupId,
        offset: i64,
        answer: oneshot::Sender<Fetched>,
    },
}

/// The answer to a fetch of committed records.
pub struct Fetched {
    /// The offset asked for, or the first one that is not deleted.
    pub from: i64,
    pub batches: Vec<Bytes>,
    pub aborted: Vec<AbortedTransaction>,
}

/// Of one client.
#[derive(Clone)]
pub struct Port {
    pub client: usize,
    pub shared: Rc<RefCell<Shared>>,
    /// With the topic and the coordinators.
    pub metadata: Rc<Metadata>,
}

impl Shared {
    pub fn new(seed: u64) -> Shared {
        Shared {
            now: 0,
            wall: 0,
            random: SplitMix64::new(seed),
            calls: Vec::new(),
            counts: Vec::new(),
            violation: None,
            transactions: Transactions::default(),
            groups: BTreeMap::new(),
            calm: false,
            stalled: BTreeSet::new(),
            had_setback: false,
            closing: false,
            closed: false,
            unsettled: None,
        }
    }

    pub fn group(&mut self, name: &'static str) -> &mut Group {
        self.groups.entry(name).or_default()
    }
}

impl Port {
    pub fn world(&self) -> RefMut<'_, Shared> {
        self.shared.borrow_mut()
    }

    pub fn now(&self) -> Nanos {
        self.world().now
    }

    pub fn is_closing(&self) -> bool {
        self.world().closing
    }

    /// A number below `bound`.
    pub fn below(&self, bound: usize) -> usize {
        self.world().random.below(bound as u64) as usize
    }

    pub fn chance(&self, percent: usize) -> bool {
        self.below(100) < percent
    }

    /// The chance of a fault of the client or its connection.
    pub fn fault(&self, percent: usize) -> bool {
        self.chance(percent) && !self.world().calm
    }

    pub fn count(&self, what: &'static str) {
        self.world().counts.push(what);
    }

    /// Somebody in [`Shared::stalled`] got something done.
    pub fn progress(&self, who: &str) {
        let mut world = self.world();
        if world.calm {
            world.stalled.remove(who);
        }
    }

    pub fn fail(&self, invariant: &'static str, detail: &str) {
        self.world().violation.get_or_insert((invariant, format!("client {}: {detail}", self.client)));
    }

    /// Tells a checker something.
    pub fn check(&self, invariant: &'static str, tell: impl FnOnce(&mut Shared) -> Result<(), String>) {
        let verdict = tell(&mut self.world());
        if let Err(detail) = verdict {
            self.fail(invariant, &detail);
        }
    }

    pub fn topic_id(&self) -> TopicId {
        self.metadata.topics[TOPIC].topic_id
    }

    pub fn partition(&self, number: i32) -> GroupId {
        self.metadata.topics[TOPIC].partitions[number as usize]
    }

    pub fn coordinator(&self, kind: CoordinatorKind, name: &str) -> GroupId {
        self.metadata.coordinator(kind, name).expect("clients start when there are coordinators")
    }

    /// Lets some virtual time pass.
    pub async fn pause(&self, min_ms: u64, max_ms: u64) {
        let span = self.world().random.between(ms(min_ms), ms(max_ms));
        self.within(span, || Poll::<()>::Pending).await;
    }

    /// What `poll` gives within that time.
    async fn within<T>(&self, span: Nanos, mut poll: impl FnMut() -> Poll<T>) -> Option<T> {
        let deadline = self.now() + span;
        self.world().calls.push(Call::WakeAt(deadline));
        poll_fn(|_| if self.now() >= deadline { Poll::Ready(None) } else { poll().map(Some) }).await
    }

    async fn call<T>(&self, patience: Nanos, call: impl FnOnce(oneshot::Sender<T>) -> Call) -> Option<T> {
        let (answer, mut answered) = oneshot::channel();
        self.world().calls.push(call(answer));
        let poll = || answered.try_recv().transpose().map_or(Poll::Pending, Poll::Ready);
        self.within(patience, poll).await?.ok()
    }

    /// Asks the node that the client takes for the leader of a Raft group. Now and then the connection breaks before the answer.
    async fn ask(&self, group: GroupId, request: Request, patience: Nanos) -> Outcome {
        let (waits, request) = (if self.fault(1) { ms(1) } else { patience }, Box::new(request));
        self.call(waits, |answer| Call::Ask { group, request, patience, answer }).await.unwrap_or(Outcome::Lost)
    }

    /// A request of a transaction: it may also be held up on its way, and arrive behind later ones.
    pub async fn ask_in_transaction(&self, group: GroupId, request: Request) -> Outcome {
        if self.fault(3) {
            self.world().calls.push(Call::AskLate { group, request: Box::new(request) });
            return Outcome::Lost;
        }
        self.ask(group, request, PATIENCE).await
    }

    /// Asks the coordinator of a consumer group. `None`: it is worth another try, and may have been carried out.
    pub async fn ask_group(&self, name: &str, request: GroupsRequest) -> Option<GroupsReply> {
        let group = self.coordinator(CoordinatorKind::ConsumerGroups, name);
        let waits = matches!(request, GroupsRequest::Join(_) | GroupsRequest::Sync(_));
        let patience = if waits { REBALANCE_PATIENCE } else { PATIENCE };
        match self.ask(group, Request::Groups { group, request }, patience).await {
            Outcome::Ok(Reply::Groups(GroupsReply::Refused(GroupError::Busy | GroupError::NotCoordinator))) => None,
            Outcome::Ok(Reply::Groups(reply)) => Some(reply),
            _ => None,
        }
    }

    pub async fn fetch(&self, group: GroupId, offset: i64) -> Option<Fetched> {
        self.call(PATIENCE, |answer| Call::Fetch { group, offset, answer }).await
    }
}
