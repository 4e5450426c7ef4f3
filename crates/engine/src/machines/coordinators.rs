//! The interface for state machines whose leader decides: [`CoordinatorEvent`]s go in, [`CoordinatorAction`]s come out.
//! Their replicated half is a part of [`stream::Partition`], which provides the log, checkpoints and the transfer to new
//! replicas.

use std::cell::Cell;
use std::collections::BTreeMap;

use auth::acl::{AclOperation, ResourceType, Subject};
use base::{ErrorCode, GroupId, Millis, Mono, Now, TopicId, hash64};
use coordinator::share::{ShareAction, ShareCall, ShareCoordinator, ShareGroups, ShareSettings};
use coordinator::{
    Action, Coordinator, Gate, GateAction, GroupError, Groups, GroupsReply, GroupsRequest, InTransaction, Marker,
    Settings, Ticket, Token, Topics, TransactionAction, TransactionCoordinator, Transactions, TransactionsRequest,
    TransactionsView, View,
};
use metadata::{CoordinatorKind, Metadata, cluster_settings};
use stream::PartitionCommand;

use crate::errors::error;
use crate::origin::Origin;
use crate::{Outcome, Reply};

/// The state that the leader of a coordinating partition keeps in memory.
pub(crate) struct Coordinating {
    pub coordinator: ActiveCoordinator,
    pub next_ticket: u64,
    /// The origins of the requests that have no answer yet.
    pub waiting: BTreeMap<Ticket, Origin>,
    /// Proposals, by the index of their entry, each with the last ticket that was given out before it.
    pub proposed: BTreeMap<u64, (Token, Ticket)>,
    /// This node is known to have led when the requests up to this one arrived.
    pub confirmed: Ticket,
}

/// The coordinator that runs on the leader. It is dropped when the leadership ends.
pub(crate) enum ActiveCoordinator {
    Groups(Box<GroupCoordinators>),
    Transactions(Box<TransactionCoordinator>),
}

/// The coordinators of consumer groups and of share groups, with the gate before them.
pub(crate) struct GroupCoordinators {
    gate: Gate,
    consumers: Coordinator,
    shares: ShareCoordinator,
    /// They share one attempt at a time to bring the tables up to date.
    is_catching_up: bool,
}

/// A client's request to a coordinator.
pub(crate) enum CoordinatorRequest {
    Groups(GroupsRequest),
    Transactions {
        request: TransactionsRequest,
        /// A fresh producer id, in case the request needs one.
        producer_id: Option<i64>,
    },
}

impl CoordinatorRequest {
    /// Whether the request could fill the log. On a full disk, members can still stay in their groups, transactions can
    /// end, and deletions make room.
    pub fn is_refused_on_full_disk(&self) -> bool {
        match self {
            CoordinatorRequest::Groups(GroupsRequest::Share(request)) => match &request.call {
                ShareCall::Heartbeat(heartbeat) => heartbeat.epoch == 0,
                call => matches!(call, ShareCall::Exchange(_) | ShareCall::Reset(_) | ShareCall::DeadLetters),
            },
            CoordinatorRequest::Groups(request) => {
                matches!(
                    request,
                    GroupsRequest::Join(_)
                        | GroupsRequest::Sync(_)
                        | GroupsRequest::Commit(_)
                        | GroupsRequest::CommitInTransaction(..)
                ) || matches!(request, GroupsRequest::ConsumerHeartbeat(heartbeat) if heartbeat.member_epoch == 0)
            }
            CoordinatorRequest::Transactions { request, .. } => {
                matches!(request, TransactionsRequest::Init(_) | TransactionsRequest::Add(_))
            }
        }
    }
}

/// An input to a coordinator.
pub(crate) enum CoordinatorEvent {
    Request(Ticket, CoordinatorRequest),
    Applied(Token),
    Refused(Token),
    /// A partition has the end of a transaction in its log, or is deleted.
    Ended(GroupId, InTransaction),
    /// The tables have all that was confirmed before this time, if there is one.
    CaughtUp(Option<Mono>),
    Tick,
}

/// An output of a coordinator, which the engine carries out.
pub(crate) enum CoordinatorAction {
    Answer(Ticket, Outcome),
    Propose(Token, PartitionCommand),
    EndIn { partition: GroupId, marker: Marker },
    CatchUp,
}

pub(crate) struct KnownTopics<'a> {
    metadata: &'a Metadata,
    is_informed: bool,
}

impl<'a> KnownTopics<'a> {
    pub fn new(metadata: &'a Metadata) -> Self {
        KnownTopics { metadata, is_informed: false }
    }
}

impl Topics for KnownTopics<'_> {
    fn topic(&self, name: &str) -> Option<(TopicId, u32)> {
        let topic = self.metadata.topics.get(name)?;
        Some((topic.topic_id, u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX)))
    }

    fn is_informed(&self) -> bool {
        // A restore commits offsets before their topics appear.
        self.is_informed && self.metadata.restoring().is_none_or(|staged| staged.topics.is_empty())
    }

    fn share_settings(&self, group: &str) -> ShareSettings {
        self.metadata.share_settings(group)
    }

    fn cluster_version(&self) -> base::ClusterVersion {
        self.metadata.cluster_version
    }

    fn has_running_job(&self, group: &str) -> bool {
        self.metadata.running_job_of_group(group).is_some()
    }

    fn names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        Box::new(self.metadata.topics.keys().map(String::as_str))
    }

    fn visible_to<'a>(&self, subject: Option<&Subject>, names: &'a [String]) -> Vec<&'a String> {
        let rights = self.metadata.kafka_rights(subject.cloned());
        names.iter().filter(|name| rights.check(AclOperation::Describe, ResourceType::Topic, name).is_ok()).collect()
    }

    fn version(&self) -> u64 {
        // A new partition raises the first number, and a deleted one lowers the second.
        hash64(&[self.metadata.groups_given_out(), self.metadata.partitions.len() as u64, self.metadata.acls.digest()])
    }
}

/// The replicated state and the time, as a coordinator sees them during one step.
pub(crate) struct CoordinatorView<'a> {
    pub groups: Option<&'a Groups>,
    pub share_groups: Option<&'a ShareGroups>,
    pub transactions: Option<&'a Transactions>,
    pub topics: KnownTopics<'a>,
    pub now: Now,
}

impl ActiveCoordinator {
    pub fn begin(kind: CoordinatorKind, view: &CoordinatorView<'_>, seed: u64) -> Self {
        match kind {
            CoordinatorKind::ConsumerGroups => {
                let shares = view.share_groups.map(|state| ShareCoordinator::begin(state, view.now.mono));
                Self::Groups(Box::new(GroupCoordinators {
                    gate: Gate::begin(view.now.mono),
                    consumers: view.with_groups(|view| Coordinator::begin(view, seed)),
                    shares: shares.unwrap_or_default(),
                    is_catching_up: false,
                }))
            }
            CoordinatorKind::Transactions => {
                Self::Transactions(Box::new(view.with_transactions(None, TransactionCoordinator::begin)))
            }
        }
    }

    pub fn handle(&mut self, view: &CoordinatorView<'_>, event: CoordinatorEvent) -> Vec<CoordinatorAction> {
        match self {
            Self::Groups(coordinators) => {
                let none = ShareGroups::default();
                let state = view.share_groups.unwrap_or(&none);
                let topics = KnownTopics { is_informed: coordinators.gate.is_informed(), ..view.topics };
                view.with_groups(|view| coordinators.handle(state, &View { topics: &topics, ..*view }, event))
            }
            Self::Transactions(coordinator) => {
                let producer_id = match &event {
                    CoordinatorEvent::Request(_, CoordinatorRequest::Transactions { producer_id, .. }) => *producer_id,
                    _ => None,
                };
                view.with_transactions(producer_id, |view| handle_for_transactions(coordinator, view, event))
            }
        }
    }

    pub fn wake_at(&self) -> Option<Mono> {
        match self {
            Self::Groups(it) => {
                [it.gate.wake_at(), it.consumers.wake_at(), it.shares.wake_at()].into_iter().flatten().min()
            }
            Self::Transactions(coordinator) => coordinator.wake_at(),
        }
    }

    /// Ends the coordinator, and returns the tickets that it has not answered.
    pub fn end(self) -> Vec<Ticket> {
        match self {
            Self::Groups(it) => [it.gate.end(), it.consumers.end(), it.shares.end()].concat(),
            Self::Transactions(coordinator) => coordinator.end(),
        }
    }
}

impl GroupCoordinators {
    fn handle(&mut self, state: &ShareGroups, view: &View<'_>, event: CoordinatorEvent) -> Vec<CoordinatorAction> {
        let GroupCoordinators { gate, consumers, shares, is_catching_up } = self;
        *is_catching_up &= !matches!(event, CoordinatorEvent::CaughtUp(_));
        let mut route = |event| route_to_group(consumers, shares, state, view, event);
        let mut actions = Vec::new();
        let of_gate = match event {
            CoordinatorEvent::Request(ticket, CoordinatorRequest::Groups(request)) => {
                gate.request(view, state, ticket, request)
            }
            event => {
                let of_gate = match event {
                    CoordinatorEvent::CaughtUp(time) => gate.caught_up(view, time),
                    CoordinatorEvent::Tick => gate.tick(view.now.mono),
                    _ => Vec::new(),
                };
                actions = route(event);
                of_gate
            }
        };
        for action in of_gate {
            match action {
                GateAction::Pass(ticket, request) => {
                    actions.extend(route(CoordinatorEvent::Request(ticket, CoordinatorRequest::Groups(request))));
                }
                GateAction::Refuse(ticket) => {
                    let refusal = Reply::Groups(GroupsReply::Refused(GroupError::Busy));
                    actions.push(CoordinatorAction::Answer(ticket, Ok(refusal)));
                }
                GateAction::CatchUp => actions.push(CoordinatorAction::CatchUp),
            }
        }
        actions.retain(|it| !matches!(it, CoordinatorAction::CatchUp) || !std::mem::replace(is_catching_up, true));
        actions
    }
}

/// Passes an event to the coordinator of share groups, or to that of consumer groups.
fn route_to_group(
    consumers: &mut Coordinator,
    shares: &mut ShareCoordinator,
    state: &ShareGroups,
    view: &View<'_>,
    event: CoordinatorEvent,
) -> Vec<CoordinatorAction> {
    let mut actions = Vec::new();
    let of_shares = match event {
        CoordinatorEvent::Request(ticket, CoordinatorRequest::Groups(request))
            if shares.addressee(&request).is_some() =>
        {
            let is_taken =
                shares.addressee(&request).is_some_and(|name| view.groups.exists(name) || consumers.is_forming(name));
            shares.request(view, state, is_taken, ticket, request)
        }
        CoordinatorEvent::Applied(token) if shares.has_proposed(token) => shares.applied(token),
        CoordinatorEvent::Refused(token) if shares.has_proposed(token) => {
            shares.refused(token);
            Vec::new()
        }
        CoordinatorEvent::CaughtUp(time) => shares.caught_up(view, state, time),
        event => {
            let is_tick = matches!(event, CoordinatorEvent::Tick);
            actions = handle_for_groups(consumers, view, event);
            if is_tick { shares.tick(view, state) } else { Vec::new() }
        }
    };
    for action in &mut actions {
        if let CoordinatorAction::Answer(_, Ok(Reply::Groups(reply))) = action {
            state.add_to(reply, view.topics);
        }
    }
    actions.extend(of_shares.into_iter().map(|action| match action {
        ShareAction::Propose(token, command) => CoordinatorAction::Propose(token, PartitionCommand::Share(command)),
        ShareAction::Answer(ticket, reply) => CoordinatorAction::Answer(ticket, Ok(Reply::Groups(reply))),
        ShareAction::CatchUp => CoordinatorAction::CatchUp,
    }));
    actions
}

fn handle_for_groups(
    coordinator: &mut Coordinator,
    view: &View<'_>,
    event: CoordinatorEvent,
) -> Vec<CoordinatorAction> {
    let actions = match event {
        CoordinatorEvent::Request(ticket, CoordinatorRequest::Groups(request)) => {
            coordinator.request(view, ticket, request)
        }
        CoordinatorEvent::Request(ticket, CoordinatorRequest::Transactions { .. }) => return refuse_wrong_kind(ticket),
        CoordinatorEvent::Applied(token) => coordinator.applied(view, token),
        CoordinatorEvent::Refused(token) => coordinator.refused(view, token),
        CoordinatorEvent::Tick => coordinator.tick(view),
        CoordinatorEvent::Ended(..) | CoordinatorEvent::CaughtUp(_) => Vec::new(),
    };
    actions.into_iter().map(CoordinatorAction::from).collect()
}

fn handle_for_transactions(
    coordinator: &mut TransactionCoordinator,
    view: &TransactionsView<'_>,
    event: CoordinatorEvent,
) -> Vec<CoordinatorAction> {
    let actions = match event {
        CoordinatorEvent::Request(ticket, CoordinatorRequest::Transactions { request, .. }) => {
            coordinator.request(view, ticket, request)
        }
        CoordinatorEvent::Request(ticket, CoordinatorRequest::Groups(_)) => return refuse_wrong_kind(ticket),
        CoordinatorEvent::Applied(token) => coordinator.applied(view, token),
        CoordinatorEvent::Refused(token) => coordinator.refused(view, token),
        CoordinatorEvent::Tick => coordinator.tick(view),
        CoordinatorEvent::Ended(partition, transaction) => coordinator.ended(view, partition, transaction),
        CoordinatorEvent::CaughtUp(_) => Vec::new(),
    };
    actions.into_iter().map(CoordinatorAction::from).collect()
}

/// Refuses a request that was meant for the other kind of coordinator.
fn refuse_wrong_kind(ticket: Ticket) -> Vec<CoordinatorAction> {
    let refusal = error(ErrorCode::InvalidArgument, "these replicas coordinate something else");
    vec![CoordinatorAction::Answer(ticket, Err(refusal))]
}

impl From<Action> for CoordinatorAction {
    fn from(action: Action) -> CoordinatorAction {
        match action {
            Action::Propose(token, command) => CoordinatorAction::Propose(token, PartitionCommand::Groups(command)),
            Action::Answer(ticket, reply) => CoordinatorAction::Answer(ticket, Ok(Reply::Groups(reply))),
        }
    }
}

impl From<TransactionAction> for CoordinatorAction {
    fn from(action: TransactionAction) -> CoordinatorAction {
        match action {
            TransactionAction::Propose(token, command) => {
                CoordinatorAction::Propose(token, PartitionCommand::Transactions(command))
            }
            TransactionAction::Answer(ticket, reply) => {
                CoordinatorAction::Answer(ticket, Ok(Reply::Transactions(reply)))
            }
            TransactionAction::EndIn { partition, marker } => CoordinatorAction::EndIn { partition, marker },
        }
    }
}

impl CoordinatorView<'_> {
    fn settings(&self) -> Settings {
        let number = |setting| self.topics.metadata.cluster_number(setting);
        Settings {
            session_timeout_min: Millis(number(&cluster_settings::SESSION_TIMEOUT_MIN)),
            session_timeout_max: Millis(number(&cluster_settings::SESSION_TIMEOUT_MAX)),
            initial_delay: Millis(number(&cluster_settings::INITIAL_REBALANCE_DELAY)),
            consumer_session_timeout: Millis(number(&cluster_settings::CONSUMER_SESSION_TIMEOUT)),
            consumer_heartbeat_interval: Millis(number(&cluster_settings::CONSUMER_HEARTBEAT_INTERVAL)),
            offsets_retention: self.topics.metadata.offsets_retention(),
            transaction_timeout_max: Millis(number(&cluster_settings::TRANSACTION_TIMEOUT_MAX)),
            transactional_id_retention: Millis(number(&cluster_settings::TRANSACTIONAL_ID_EXPIRATION)),
            setbacks: self.topics.metadata.setbacks,
        }
    }

    fn with_groups<T>(&self, call: impl FnOnce(&View<'_>) -> T) -> T {
        let none = Groups::default();
        call(&View {
            settings: self.settings(),
            groups: self.groups.unwrap_or(&none),
            topics: &self.topics,
            now: self.now,
        })
    }

    fn with_transactions<T>(&self, producer_id: Option<i64>, call: impl FnOnce(&TransactionsView<'_>) -> T) -> T {
        let none = Transactions::default();
        let producer_id = Cell::new(producer_id);
        let transactions = self.transactions.unwrap_or(&none);
        call(&TransactionsView { settings: self.settings(), transactions, now: self.now, producer_id: &producer_id })
    }
}
