//! Requests: taken anywhere, carried out where they belong, answered exactly once, by the deadline.
//!
//! A request that this node took is *pending* here until it is answered, wherever it is carried out. It waits while no
//! leader is known, is forwarded to the leader (which carries it out or refuses it, and never passes it on), and is
//! tried again when that is safe: commands carry a session and sequence, so a retry is applied once.

mod deadlines;
mod fenced;
mod forwards;
mod held;
mod in_sync;
mod once;
mod outcomes;
mod produce;
mod reads;
mod shared;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};

use base::limits::{DRIVER_QUESTIONS_MAX, REQUEST_DEADLINE_MAX, REQUESTS_PENDING_MAX};
use base::simulation::{Mark, Plant, mark, mark_if, planted};
use base::{ClusterVersion, ErrorCode, GroupId, Incarnation, Millis, Mono, NodeId, RequestId};
use metadata::{Command, CommandEnvelope, CommandOrigin, CommandResult};
use multiraft::{Proposal, ProposeError, Role};
use wire::EntryKind;

use self::fenced::FencedRequests;
use self::in_sync::InSync;
use self::once::Once;
use self::outcomes::{may_repeat, may_retry, no_certain_refusal, refusal_as_error};
use self::reads::{OnceConfirmed, ReadPoints};
use self::shared::SharedReads;
use self::transactions::{TransactionalWrite, Unverified, is_marker_written};
use crate::core::{NodeCore, Stage};
use crate::engines::Letter;
use crate::errors::{busy, error, too_many_writes};
use crate::limits::STEP_DOWN_HOLD;
use crate::machines::coordinators::CoordinatorEvent;
use crate::node::directory::replica_on;
use crate::origin::{Internal, Origin};
use crate::replicas::CoordinatorRequest;
use crate::{Effect, EngineId, Event, Outcome, Produce, Reply, Request, RequestError, Target};

/// A node that has been silent for this long gets no new replicas. It is a few [`crate::limits::GOSSIP_INTERVAL`]s.
const BIRTH_SILENCE: Millis = Millis(500);

/// The recipient of a request's final outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Client {
    /// A caller outside of the core.
    Request(RequestId),
    /// The core itself.
    Internal(Internal),
    /// Another engine of this node, with its own key for the request.
    Engine(EngineId, u64),
}

/// Where a pending request stands.
#[derive(Clone, Debug, PartialEq)]
enum Wait {
    /// The request waits for a leader, a session, or the end of recovery, and is tried again on each tick.
    Queued,
    /// The request waits for another request of this node.
    Held,
    /// The request waits for another node's reply to the forward with the id `send`.
    Forwarded { to: NodeId, send: u64 },
    /// The request is being carried out here.
    Executing,
    /// The request has succeeded elsewhere, and this node has yet to apply `index`.
    Applied { index: u64, reply: Reply },
}

struct Pending {
    client: Client,
    deadline: Mono,
    target: Target,
    request: Request,
    command: Option<CommandOrigin>,
    wait: Wait,
    /// The ids of the forwards that carried the request to other nodes.
    sends: Vec<u64>,
    /// How many of the latest forwards have got no answer in time.
    unanswered: usize,
    /// An earlier try may have been carried out, or may still be.
    tried: bool,
    /// The `busy` error of the last try, if another try is due.
    busy: Option<RequestError>,
}

/// The requests that this node took.
#[derive(Default)]
pub(crate) struct Requests {
    next: u64,
    pending: BTreeMap<u64, Box<Pending>>,
    queued: BTreeSet<u64>,
    /// Writes that came during recovery. They wait for a tick, and later ones must not overtake them.
    early_writes: Vec<u64>,
    /// Held requests, by the request whose outcome they wait for.
    held: BTreeMap<u64, Vec<u64>>,
    deadlines: BTreeSet<(Mono, u64)>,
    /// Requests by the ids of their forwards. Each forward has its own id, so that a duplicate of it or of its reply is
    /// not mistaken for a later one.
    sent: BTreeMap<u64, u64>,
    /// The times at which to check whether a forward is still unanswered.
    forward_again: BTreeSet<(Mono, u64)>,
    applied: BTreeSet<(u64, u64)>,
    /// Questions that the driver answers, by ticket.
    tickets: BTreeMap<u64, Origin>,
    next_ticket: u64,
    /// The forwards that other nodes have sent, so that duplicates are ignored.
    once: BTreeMap<NodeId, Once>,
    reads: ReadPoints,
    shared: SharedReads,
    unverified: Unverified,
    in_sync: InSync,
    fenced: FencedRequests,
}

impl Requests {
    pub fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Fills in the lengths of the request queues.
    pub fn depths(&self, queues: &mut crate::Queues) {
        queues.requests = self.pending.len() as u64;
        queues.requests_waiting = self.queued.len() as u64;
        queues.questions = self.tickets.len() as u64;
    }

    /// Whether a node asks this for the first time.
    fn first_time(&mut self, from: NodeId, id: u64) -> bool {
        planted(Plant::ForwardsCarriedOutTwice) || self.once.entry(from).or_default().first_time(id)
    }

    /// No requests. Keys begin at the process's incarnation, so that a reply to an earlier process of this node is
    /// never mistaken for a reply to this one.
    pub fn new(incarnation: Incarnation) -> Self {
        let next = if planted(Plant::RequestNamesReused) { 0 } else { incarnation.0 << 40 };
        Requests { next, ..Requests::default() }
    }
}

/// Returns the request if it has records, and leaves a copy without them in its place.
fn take_write(request: &mut Request) -> Option<Request> {
    let take = |produce: &mut Produce| Produce { batches: std::mem::take(&mut produce.batches), ..*produce };
    Some(match request {
        Request::Produce(produce) => Request::Produce(take(produce)),
        Request::ProduceInTransaction { produce, transaction } => {
            Request::ProduceInTransaction { produce: take(produce), transaction: transaction.clone() }
        }
        Request::Fenced { guest, request } => {
            Request::Fenced { guest: *guest, request: Box::new(take_write(request)?) }
        }
        _ => return None,
    })
}

impl NodeCore {
    /// Further requests are refused when these reach [`REQUESTS_PENDING_MAX`].
    #[must_use]
    pub fn pending_requests(&self) -> usize {
        self.requests.pending.len()
    }

    pub(crate) fn on_request(&mut self, id: RequestId, deadline: Mono, target: Target, request: Request) {
        let (target, request) = match (target, request) {
            // A barrier is a read point of the leader that is then waited for here.
            (_, Request::Barrier) => (Target::Leader(GroupId::META), Request::ReadPoint),
            other => other,
        };
        self.admit(Client::Request(id), deadline, target, request);
    }

    /// Takes a request from outside of this core, unless there are too many.
    pub(crate) fn admit(&mut self, client: Client, deadline: Mono, target: Target, request: Request) {
        if self.requests.pending.len() < REQUESTS_PENDING_MAX {
            return self.submit(client, deadline, target, request);
        }
        if let Request::Produce(produce) | Request::ProduceInTransaction { produce, .. } = request.unfenced() {
            self.replicas.expect_retry(produce, self.now.wall);
        }
        self.tell_client(client, request, Err(busy(REQUESTS_PENDING_MAX, "requests")));
    }

    /// The time after which the origin no longer waits for an answer.
    pub(crate) fn deadline_of(&self, origin: Origin) -> Option<Mono> {
        match origin {
            Origin::Local(key) => self.requests.pending.get(&key).map(|pending| pending.deadline),
            Origin::Remote { deadline, .. } => Some(deadline),
        }
    }

    /// Asks something of the cluster on the core's own behalf.
    pub(crate) fn ask(&mut self, what: Internal, target: Target, request: Request) {
        let deadline = self.now.mono.plus(REQUEST_DEADLINE_MAX);
        self.submit(Client::Internal(what), deadline, target, request);
    }

    fn submit(&mut self, client: Client, deadline: Mono, target: Target, mut request: Request) {
        self.requests.next += 1;
        let key = self.requests.next;
        if target == Target::Here
            && matches!(request.unfenced(), Request::Produce(_) | Request::ProduceInTransaction { .. })
        {
            if self.stage < Stage::Running {
                self.requests.early_writes.push(key);
            } else {
                for early in std::mem::take(&mut self.requests.early_writes) {
                    self.advance(early);
                }
            }
        }
        // A client's write is never tried again. Its batches move on, so that their partition need not copy them.
        let write = match (target, client, self.stage) {
            (Target::Here, Client::Request(_), Stage::Running) => take_write(&mut request),
            _ => None,
        };
        let pending = Pending {
            client,
            deadline,
            target,
            request,
            command: None,
            wait: if write.is_some() { Wait::Executing } else { Wait::Queued },
            sends: Vec::new(),
            unanswered: 0,
            tried: false,
            busy: None,
        };
        let previous = self.requests.pending.insert(key, Box::new(pending));
        assert!(previous.is_none(), "the key of a request is never reused");
        self.requests.deadlines.insert((deadline, key));
        match write {
            Some(write) => self.execute(Origin::Local(key), write, None),
            None => self.begin(key),
        }
    }

    /// Takes a queued request as far as it gets now.
    fn advance(&mut self, key: u64) {
        let Some(pending) = self.requests.pending.get_mut(&key) else { return };
        if pending.wait != Wait::Queued {
            return;
        }
        if self.stage < Stage::Running {
            match pending.request {
                Request::Status => self.resolve(key, Ok(Reply::Status(Box::new(self.status())))),
                Request::ConsensusStats { listed_max } => {
                    let stats = self.consensus_stats(listed_max as usize);
                    self.resolve(key, Ok(Reply::ConsensusStats(Box::new(stats))));
                }
                _ => {}
            }
            return;
        }
        if let Target::Leader(group) = pending.target
            && self.config.engine != EngineId::FIRST
            && !self.replicas.is_active(group)
        {
            let request = pending.request.clone();
            let ask = Letter::Ask { id: key, deadline: pending.deadline, target: pending.target, request };
            self.set_wait(key, Wait::Executing);
            return self.mail(EngineId::FIRST, ask);
        }
        if matches!(&pending.request, Request::Command(command) if !matches!(command, Command::OpenSession { .. }))
            && pending.command.is_none()
        {
            let Some(origin) = self.local.session.next() else { return };
            pending.command = Some(origin);
        }
        let request = pending.request.clone();
        let command = pending.command;
        let target = pending.target;
        match target {
            Target::Here => self.execute_pending(key, request, command),
            Target::Node(node) if node == self.me() => self.execute_pending(key, request, command),
            Target::Node(node) => self.forward(key, node, request, command),
            Target::Leader(group) if self.is_led_here(group) => self.execute_pending(key, request, command),
            Target::Leader(group) => {
                let leader = self.leaders.leader(group).filter(|node| *node != self.me());
                if let Some(node) = leader.filter(|node| self.peers.reachable(*node, self.now.mono))
                    && !(request == Request::ReadPoint && self.shares_read_point(key))
                {
                    self.forward(key, node, request, command);
                }
            }
        }
    }

    /// Whether this engine leads the group, or another engine of this node has announced that it does.
    fn is_led_here(&self, group: GroupId) -> bool {
        self.replicas.is_active(group) || !self.owns(group) && self.leaders.leader(group) == Some(self.me())
    }

    fn execute_pending(&mut self, key: u64, request: Request, command: Option<CommandOrigin>) {
        self.set_wait(key, Wait::Executing);
        self.execute(Origin::Local(key), request, command);
    }

    fn set_wait(&mut self, key: u64, wait: Wait) {
        if wait == Wait::Queued {
            self.requests.queued.insert(key);
        } else {
            self.requests.queued.remove(&key);
        }
        if let Some(pending) = self.requests.pending.get_mut(&key) {
            pending.wait = wait;
        }
    }

    /// Carries a request out on this node, or refuses it.
    fn execute(&mut self, origin: Origin, request: Request, command: Option<CommandOrigin>) {
        if let Some(engine) = self.engine_elsewhere(&request) {
            return self.ask_engines(origin, &[engine], &request, None);
        }
        match request {
            Request::Command(body) => self.propose_command(Some(origin), command, body),
            Request::Produce(mut produce) => self.produce(origin, &mut produce),
            Request::Fenced { guest, request } => self.execute_fenced(origin, guest, *request),
            Request::ReadLog(read) => self.with_replicas(|replicas, _| replicas.read_log(origin, &read)),
            Request::Status => self.answer_for_all(origin, &request, Reply::Status(Box::new(self.status()))),
            Request::ConsensusStats { listed_max } => {
                let stats = self.consensus_stats(listed_max as usize);
                self.answer_for_all(origin, &request, Reply::ConsensusStats(Box::new(stats)));
            }
            Request::ReadPoint => self.ask_read_point(origin, OnceConfirmed::TellIndex),
            Request::KeepLease { lease } => self.ask_read_point(origin, OnceConfirmed::KeepLease(lease)),
            Request::RenewVms(starts) => self.ask_read_point(origin, OnceConfirmed::RenewVms(starts)),
            Request::Tasks => self.ask_driver(origin, |ticket| Effect::ListTasks { ticket }),
            Request::ReadPartition(read) => self.read_partition(origin, read),
            Request::Barrier => {
                self.answer(origin, Err(error(ErrorCode::InvalidArgument, "a barrier is not forwarded")));
            }
            Request::DeleteRecords { group, offset } => {
                let taken = match self.replicas.metadata.too_early(ClusterVersion::V3) {
                    Some(reason) => Err(error(ErrorCode::UnsupportedVersion, reason)),
                    None => self.with_replicas(|replicas, now| replicas.delete_records(origin, group, offset, now)),
                };
                self.answer_if_refused(origin, group, taken);
            }
            Request::Groups { group, request } => {
                self.ask_coordinator(origin, group, CoordinatorRequest::Groups(request));
            }
            Request::Transactions { group, request } => {
                let producer_id =
                    if request.may_need_producer_id() { self.local.session.producer_id(&self.config) } else { None };
                self.ask_coordinator(origin, group, CoordinatorRequest::Transactions { request, producer_id });
            }
            Request::ProduceInTransaction { produce, transaction } => {
                self.produce_in_transaction(TransactionalWrite { origin, produce, transaction, guest: None });
            }
            Request::EndTransaction { group, marker } => self.end_transaction(origin, group, marker),
            Request::Volume { group, request } => {
                let taken = self.with_replicas(|replicas, now| replicas.ask_volume(origin, group, request, now));
                self.answer_if_refused(origin, group, taken);
            }
            Request::Mirror { group, request } => self.ask_mirror(origin, group, request),
            Request::Tier { group, request } => self.ask_tier(origin, group, request),
            Request::Producers { group } => self.list_producers(origin, group),
            Request::ReplicaSizes => self.answer_for_all(origin, &request, Reply::ReplicaSizes(self.replicas.sizes())),
            Request::Quorum => self.answer(origin, self.quorum().map(Reply::Quorum)),
            Request::TransferLeader { group, to } => self.transfer(origin, group, to),
            Request::StepDown => {
                // Otherwise two nodes that stop together would hand leadership to and fro, a term each time.
                self.abstains_until = Some(self.now.mono.plus(STEP_DOWN_HOLD));
                self.replicas.raft.set_electable(false);
                self.hand_over_leaderships();
                self.answer_for_all(origin, &request, Reply::Done);
            }
        }
    }

    /// Proposes a command as leader of `__meta`. Without an origin it is the planner's own, and nobody waits for it.
    pub(crate) fn propose_command(&mut self, origin: Option<Origin>, command: Option<CommandOrigin>, body: Command) {
        if let Err(refusal) = self.try_propose_command(origin, command, body)
            && let Some(origin) = origin
        {
            self.answer(origin, Err(refusal));
        }
    }

    fn try_propose_command(
        &mut self,
        origin: Option<Origin>,
        command: Option<CommandOrigin>,
        body: Command,
    ) -> Result<(), RequestError> {
        let Some(meta) = self.replicas.groups.get(&GroupId::META).filter(|meta| meta.active) else {
            return Err(self.not_leader(GroupId::META));
        };
        let term = meta.term;
        self.check_proposal(&body)?;

        let silent = if body.creates_partitions() { self.silent_nodes() } else { Vec::new() };
        let wall = self.replicas.clocks.confirmed(self.now).unwrap_or(self.now.wall);
        let envelope = CommandEnvelope { silent, ..CommandEnvelope::new(command, wall, body) };
        let data = wire::encode(&envelope);
        if data.len() > crate::limits::COMMAND_BYTES_MAX {
            let message = format!("the request has {} bytes, which is too large", data.len());
            return Err(error(ErrorCode::TooLarge, message));
        }
        let growth = self.replicas.budget.room_for(&envelope.command, data.len(), self.config.checkpoint_bytes_max)?;

        let proposal = Proposal { group: GroupId::META, term, kind: EntryKind::Command, data };
        let proposed =
            self.replicas.propose(proposal, self.now).map_err(|refused| self.refused(GroupId::META, refused))?;
        self.replicas.budget.proposed(proposed.index, growth);
        match origin {
            None => self.controllers.planner.proposed(proposed.index),
            Some(origin) if command.is_some() && planted(Plant::CommandsAnsweredBeforeCommit) => {
                let result = self.replicas.metadata.clone().apply(proposed.index, &envelope);
                self.answer(origin, Ok(Reply::Command { index: proposed.index, result }));
            }
            Some(origin) => self.replicas.await_command(origin, proposed),
        }
        Ok(())
    }

    /// Checks whether a command may be proposed. This is stricter than applying, which must keep its results for the
    /// commands that earlier releases proposed.
    fn check_proposal(&self, command: &Command) -> Result<(), RequestError> {
        if !command.is_taken_on_full_disk()
            && let Some(refusal) = self.lacks_space(GroupId::META)
        {
            return Err(refusal);
        }
        if let Some(reason) =
            self.replicas.metadata.too_early(command.since()).filter(|_| !planted(Plant::CommandsNotGated))
        {
            mark(Mark::CommandTooEarly);
            return Err(error(ErrorCode::UnsupportedVersion, reason));
        }
        match command.body() {
            Command::CreateTopic { name, .. } | Command::CreateAssignedTopic { name, .. } => {
                let checked = self.replicas.metadata.check_collision(name);
                checked.map_err(|collision| error(ErrorCode::InvalidArgument, collision.to_string()))
            }
            _ => Ok(()),
        }
    }

    fn ask_coordinator(&mut self, origin: Origin, group: GroupId, request: CoordinatorRequest) {
        if request.is_refused_on_full_disk()
            && let Some(refusal) = self.lacks_space(group)
        {
            return self.answer(origin, Err(refusal));
        }
        let taken = self.with_replicas(|replicas, now| replicas.ask_coordinator(origin, group, request, now));
        self.answer_if_refused(origin, group, taken);
    }

    /// Answers a request that a replica has not taken. Replicas do not know which node leads, so that is added here.
    fn answer_if_refused(&mut self, origin: Origin, group: GroupId, taken: Result<(), RequestError>) {
        let Err(refusal) = taken else { return };
        let refusal = if refusal.code == ErrorCode::NotLeader { self.not_leader(group) } else { refusal };
        self.answer(origin, Err(refusal));
    }

    /// The error for a proposal that Raft has refused.
    fn refused(&self, group: GroupId, refused: ProposeError) -> RequestError {
        match refused {
            ProposeError::UnknownGroup | ProposeError::NotLeader => self.not_leader(group),
            ProposeError::Invalid(reason) => error(ErrorCode::InvalidArgument, reason),
            ProposeError::Busy => too_many_writes(group),
        }
    }

    /// Members that have not been heard of for some rounds of gossip.
    fn silent_nodes(&self) -> Vec<NodeId> {
        let silent = |node: &NodeId| {
            *node != self.me()
                && self.peers.silence(*node, self.now.mono).is_none_or(|silence| silence >= BIRTH_SILENCE)
        };
        self.replicas.metadata.nodes.keys().copied().filter(silent).collect()
    }

    pub(crate) fn not_leader(&self, group: GroupId) -> RequestError {
        mark_if(Mark::RequestBeforeOwnNoop, || {
            self.replicas.groups.get(&group).is_some_and(|g| g.role == Role::Leader && !g.active)
        });
        let leader = self.leaders.leader(group).filter(|node| *node != self.me());
        let message = match leader {
            Some(node) => format!("node {} does not lead group {group}, node {node} does", self.me()),
            None => format!("node {} does not lead group {group} and knows of no leader", self.me()),
        };
        RequestError { code: ErrorCode::NotLeader, message, leader }
    }

    fn ask_driver(&mut self, origin: Origin, question: impl FnOnce(u64) -> Effect) {
        if self.requests.tickets.len() >= DRIVER_QUESTIONS_MAX {
            return self.answer(origin, Err(busy(DRIVER_QUESTIONS_MAX, "questions to the node")));
        }
        self.requests.next_ticket += 1;
        self.requests.tickets.insert(self.requests.next_ticket, origin);
        self.effects.push(question(self.requests.next_ticket));
    }

    pub(crate) fn driver_answered(&mut self, ticket: u64, outcome: Outcome) {
        if let Some(origin) = self.requests.tickets.remove(&ticket) {
            self.answer(origin, outcome);
        }
    }

    fn transfer(&mut self, origin: Origin, group: GroupId, to: NodeId) {
        let outcome = match replica_on(&self.replicas.metadata, group, to) {
            Some(replica) => {
                self.replicas.raft.transfer_leader(group, replica);
                Ok(Reply::Done)
            }
            None => Err(error(ErrorCode::NotFound, format!("node {to} has no replica of group {group}"))),
        };
        self.answer(origin, outcome);
    }

    // ---- Answers ----

    /// Sends the outcome of a request that was carried out here to its origin.
    pub(crate) fn answer(&mut self, origin: Origin, outcome: Outcome) {
        match origin {
            Origin::Local(key) => self.resolve(key, outcome),
            Origin::Remote { node, id, .. } => self.answer_forward(node, id, outcome),
        }
    }

    /// A pending request has an outcome: final, or a reason to try again.
    fn resolve(&mut self, key: u64, outcome: Outcome) {
        let Some(pending) = self.requests.pending.get(&key) else { return };
        if matches!(pending.wait, Wait::Applied { .. }) {
            // The command has committed and only waits to be applied locally. A late reply must not trigger a retry.
            return;
        }
        match outcome {
            Err(failure) if may_retry(pending, &failure, &self.replicas.metadata) => {
                if failure.code == ErrorCode::NotLeader
                    && let Target::Leader(group) = pending.target
                    && let Wait::Forwarded { to, .. } = pending.wait
                    && self.leaders.leader(group) == Some(to)
                {
                    mark(Mark::LeaderUnlearned);
                    self.leaders.unlearn(group, self.leaders.term(group));
                }
                self.try_again(key, failure.code == ErrorCode::LeaderChanged);
                if let Some(pending) = self.requests.pending.get_mut(&key) {
                    pending.busy = Some(failure).filter(|failure| failure.code == ErrorCode::Busy);
                }
            }
            Ok(reply) if planted(Plant::AnsweredBeforeApplied) => {
                let read = matches!(reply, Reply::ReadPoint { .. });
                self.finish(key, Ok(if read { Reply::Done } else { reply }));
            }
            Ok(Reply::Command { index, result }) if index > self.replicas.metadata.applied => {
                self.requests.applied.insert((index, key));
                self.set_wait(key, Wait::Applied { index, reply: Reply::Command { index, result } });
            }
            Ok(Reply::ReadPoint { index }) => self.read_point_known(key, index),
            outcome => self.finish(key, outcome),
        }
    }

    /// Puts a request back into the queue. `outcome_unknown` says that the last try may have been carried out.
    fn try_again(&mut self, key: u64, outcome_unknown: bool) {
        self.set_wait(key, Wait::Queued);
        if let Some(pending) = self.requests.pending.get_mut(&key) {
            pending.tried |= outcome_unknown;
        }
    }

    /// Answers the requests that have waited for this node to apply `__meta` this far.
    pub(crate) fn meta_advanced(&mut self) {
        while let Some((index, key)) = self.requests.applied.first().copied()
            && index <= self.replicas.metadata.applied
        {
            self.requests.applied.pop_first();
            if let Some(Wait::Applied { reply, .. }) = self.requests.pending.get(&key).map(|pending| &pending.wait) {
                self.finish(key, Ok(reply.clone()));
            }
        }
    }

    pub(crate) fn finish(&mut self, key: u64, outcome: Outcome) {
        let Some(pending) = self.requests.pending.remove(&key) else { return };
        let outcome = if pending.tried { no_certain_refusal(&pending.request, outcome) } else { outcome };
        for send in &pending.sends {
            self.requests.sent.remove(send);
        }
        self.requests.queued.remove(&key);
        self.requests.deadlines.remove(&(pending.deadline, key));
        if let Wait::Applied { index, .. } = pending.wait {
            self.requests.applied.remove(&(index, key));
        }
        if matches!(outcome, Ok(Reply::Done)) {
            self.publisher.read();
        }
        if let Some(command) = pending.command {
            self.local.session.settled(command.sequence);
        }
        if let Ok(Reply::Command { result: CommandResult::Refused { code: ErrorCode::UnknownSession, .. }, .. }) =
            &outcome
        {
            self.local.session.lost();
        }
        self.tell_client(pending.client, pending.request, outcome);
        for held in self.requests.held.remove(&key).unwrap_or_default() {
            self.begin(held);
        }
        self.read_point_lost(key);
    }

    fn tell_client(&mut self, client: Client, request: Request, outcome: Outcome) {
        match client {
            Client::Request(id) => self.effects.push(Effect::Reply { id, outcome: refusal_as_error(outcome) }),
            Client::Internal(what) => self.internal_done(what, request, outcome),
            Client::Engine(engine, id) => {
                if request == Request::ReadPoint {
                    // The other engine must have the tables when it learns that they are current.
                    self.share_tables();
                }
                self.mail(engine, Letter::Answer { id, outcome });
            }
        }
    }

    fn internal_done(&mut self, what: Internal, request: Request, outcome: Outcome) {
        match what {
            Internal::OpenSession => self.run_local(|local, view| local.session.opened(outcome, view.now.mono)),
            Internal::UpdateNode => self.run_local(|local, view| local.session.node_updated(outcome, view.now.mono)),
            Internal::VmReport => self.run_local(|local, view| local.vms.report_done(request, &outcome, view)),
            Internal::VmLeases => self.run_local(|local, view| local.vms.renewed(outcome, view)),
            Internal::VmBarrier => self.run_local(|local, _| local.vms.barrier_done(outcome.is_ok())),
            Internal::GuestBarrier => self.guest_barrier_done(outcome.is_ok()),
            Internal::CoordinatorBarrier { coordinator, asked } => {
                let event = CoordinatorEvent::CaughtUp(outcome.is_ok().then_some(asked));
                self.with_replicas(|replicas, now| replicas.coordinate(coordinator, now, event));
            }
            Internal::Publish { sequence } => self.control(|controllers, view| {
                controllers.outbox.published(sequence, outcome.is_ok(), view.metadata, view.now.mono)
            }),
            Internal::MembersTold(group) => self.controllers.membership.told(group),
            // Success shows in the tables or the log. Otherwise the controller asks again.
            Internal::DamageTold | Internal::EntryWanted => {}
            Internal::Verified { group, producer_id, epoch } => self.verified(group, producer_id, epoch, outcome),
            Internal::EndTold { coordinator, partition, transaction } if is_marker_written(&outcome) => {
                self.transaction_ended(coordinator, partition, transaction);
            }
            Internal::EndTold { .. } => {}
        }
    }

    /// Fails overdue requests, repeats unanswered forwards, and retries queued requests.
    pub(crate) fn requests_tick(&mut self) {
        let now = self.now.mono;
        self.requests.reads.drop_overdue(now);
        self.requests.tickets.retain(|_, origin| !origin.is_overdue(now));
        while let Some((deadline, key)) = self.requests.deadlines.first().copied()
            && deadline <= self.now.mono
        {
            self.requests.deadlines.pop_first();
            let failure = self.deadline_failure(key);
            self.finish(key, Err(failure));
        }
        while let Some((at, sending)) = self.requests.forward_again.first().copied()
            && at <= self.now.mono
        {
            self.requests.forward_again.pop_first();
            let Some(key) = self.requests.sent.get(&sending).copied() else { continue };
            let waits = |p: &Pending| matches!(p.wait, Wait::Forwarded { send, .. } if send == sending);
            let unanswered = |p: &Pending| waits(p) && may_repeat(&p.request);
            if let Some(pending) = self.requests.pending.get_mut(&key).filter(|pending| unanswered(pending)) {
                pending.unanswered += 1;
                mark(Mark::ForwardRepeated);
                self.try_again(key, true);
            }
        }
        for key in self.requests.queued.iter().copied().collect::<Vec<_>>() {
            self.advance(key);
        }
    }

    pub(crate) fn fail_all_requests(&mut self, reason: &str) {
        for (_, pending) in std::mem::take(&mut self.requests.pending) {
            if let Client::Request(id) = pending.client {
                let outcome = Err(error(ErrorCode::ShuttingDown, format!("this node is stopping: {reason}")));
                self.effects.push(Effect::Reply { id, outcome });
            }
        }
    }

    pub(crate) fn refuse_when_stopped(&mut self, event: Event) {
        if let Event::Request { id, .. } = event {
            let outcome = Err(error(ErrorCode::ShuttingDown, "this node has stopped"));
            self.effects.push(Effect::Reply { id, outcome });
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use crate::limits::READ_POINTS_MAX;
    use base::{ClusterId, Now, Wall};
    use wire::{Member, PeerMessage};

    use super::*;
    use crate::{CoreConfig, Formation};

    pub(crate) fn at(ms: u64) -> Now {
        Now { mono: Mono::default().plus(Millis(ms)), wall: Wall(0) }
    }

    /// A core that takes requests; it has no replica of anything.
    pub(crate) fn core() -> NodeCore {
        let config = CoreConfig {
            me: Member { node: NodeId(1), ..Member::default() },
            cluster: ClusterId([1; 16]),
            formation: Formation::Restart,
            engines: crate::Engines::ONE,
            engine: EngineId::FIRST,
            has_volume_journal: false,
            incarnation: Incarnation(1),
            seed: 1,
            segment_bytes: 1 << 20,
            sector_bytes: journal::BLOCK_BYTES,
            density: crate::Density::of(1 << 20),
            election_timeout: Millis(1_000),
            heartbeat_interval: Millis(150),
            checkpoint_entries: 100,
            retention_check: base::limits::RETENTION_CHECK,
            checkpoint_keep_entries: 10,
            compaction_keys_max: base::limits::COMPACTION_KEYS_MAX,
            checkpoint_part_bytes: 1 << 10,
            checkpoint_bytes_max: base::limits::CHECKPOINT_BYTES_MAX,
            node_lost_after: base::limits::NODE_LOST_AFTER,
            observe: false,
        };
        let mut core = NodeCore::new(config, at(0));
        core.stage = Stage::Running;
        core
    }

    pub(super) fn refusals(core: &mut NodeCore) -> Vec<(u64, ErrorCode)> {
        let refusal = |effect| match effect {
            Effect::Reply { id, outcome: Err(refused) } => Some((id.0, refused.code)),
            _ => None,
        };
        std::mem::take(&mut core.effects).into_iter().filter_map(refusal).collect()
    }

    /// The names of the requests of other nodes that were answered.
    pub(super) fn answered_others(core: &mut NodeCore) -> Vec<u64> {
        let answered = |message| match message {
            PeerMessage::ForwardReply(reply) => Some(reply.id),
            _ => None,
        };
        std::mem::take(&mut core.sends).into_values().flatten().filter_map(answered).collect()
    }

    #[test]
    fn a_driver_with_too_many_questions_is_asked_no_more_until_it_answers() {
        let mut core = core();
        let most = DRIVER_QUESTIONS_MAX as u64;
        for id in 1..=most + 1 {
            core.on_request(RequestId(id), at(1_000).mono, Target::Here, Request::Tasks);
        }
        let asked = core.effects.iter().filter(|effect| matches!(effect, Effect::ListTasks { .. })).count();
        assert_eq!(asked, DRIVER_QUESTIONS_MAX);
        assert_eq!(refusals(&mut core), [(most + 1, ErrorCode::Busy)]);
        core.driver_answered(1, Ok(Reply::Tasks(Vec::new())));
        core.effects.clear();
        core.on_request(RequestId(most + 2), at(1_000).mono, Target::Here, Request::Tasks);
        assert!(matches!(core.effects[..], [Effect::ListTasks { .. }]), "{:?}", core.effects);
    }

    #[test]
    fn more_requests_than_may_wait_are_refused_and_those_that_wait_are_answered_at_their_deadline() {
        let mut core = core();
        let (most, target) = (REQUESTS_PENDING_MAX as u64, Target::Leader(GroupId::META));
        for id in 1..=most + 1 {
            core.on_request(RequestId(id), at(1_000).mono, target, Request::ReadPoint);
        }
        assert_eq!(refusals(&mut core), [(most + 1, ErrorCode::Busy)]);
        core.now = at(1_000);
        core.requests_tick();
        let each: Vec<_> = (1..=most).map(|id| (id, ErrorCode::NoLeader)).collect();
        assert!(refusals(&mut core) == each, "each that waited is answered, once");
        core.on_request(RequestId(most + 2), at(2_000).mono, target, Request::ReadPoint);
        assert!(core.effects.is_empty() && core.requests.pending.len() == 1, "{:?}", core.effects);
    }

    #[test]
    fn who_was_busy_until_the_deadline_is_told_of_as_busy() {
        let mut core = core();
        let target = Target::Leader(GroupId::META);
        for id in 1..=2 {
            core.on_request(RequestId(id), at(1_000).mono, target, Request::ReadPoint);
        }
        let first = *core.requests.pending.keys().next().expect("both wait for a leader");
        core.resolve(first, Err(busy(READ_POINTS_MAX, "reads")));
        assert!(core.effects.is_empty(), "it is tried again");
        core.now = at(1_000);
        core.requests_tick();
        assert_eq!(refusals(&mut core), [(1, ErrorCode::Busy), (2, ErrorCode::NoLeader)]);
    }

    #[test]
    fn who_waited_for_a_leader_in_vain_is_told_what_is_known_of_the_group() {
        let mut core = core();
        core.peers.heard(NodeId(2), at(400).mono);
        core.on_request(RequestId(1), at(1_000).mono, Target::Leader(GroupId(7)), Request::ReadPoint);
        core.now = at(1_000);
        core.requests_tick();
        let [Effect::Reply { outcome: Err(told), .. }] = &core.effects[..] else { panic!("{:?}", core.effects) };
        let expected = "no leader known for group 7, of which this node has no replica: last term heard of 0, replicas on \
                        nodes []; node 2 was heard 600 ms ago";
        assert_eq!((told.code, told.message.as_str()), (ErrorCode::NoLeader, expected));
    }
}
