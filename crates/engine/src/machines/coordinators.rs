//! The seam at which state machines with a deciding leader plug in: [`Told`] in, [`Wanted`] out. Their replicated half is a part of
//! [`stream::Partition`], which gives them log, checkpoints and transfer to new replicas.

use std::cell::Cell;
use std::collections::BTreeMap;

use auth::acl::{AclOperation, ResourceType, Subject};
use base::{ErrorCode, GroupId, Millis, Now, TopicId, hash64};
use coordinator::{
    Action, Coordinator, Groups, GroupsRequest, InTransaction, Marker, Settings, Ticket, Token, Topics,
    TransactionAction, TransactionCoordinator, Transactions, TransactionsRequest, TransactionsView, View,
};
use metadata::{CoordinatorKind, Metadata, cluster_settings};
use stream::PartitionCommand;

use crate::errors::error;
use crate::origin::Origin;
use crate::{Reply, RequestError};

/// What the leader knows of what it coordinates.
pub(crate) struct Coordinating {
    pub leads: Leads,
    pub next_ticket: u64,
    pub asked: BTreeMap<Ticket, Origin>,
    /// Proposals, by the index of their entry, each with the last ticket that was given out before it.
    pub proposed: BTreeMap<u64, (Token, Ticket)>,
    /// This node is known to have led when the requests up to this one arrived.
    pub confirmed: Ticket,
}

/// The leader's half of each kind. It is dropped when the leadership ends.
pub(crate) enum Leads {
    Groups(Box<Coordinator>),
    Transactions(Box<TransactionCoordinator>),
}

/// What can be asked of a coordinator.
pub(crate) enum Asked {
    Groups(GroupsRequest),
    Transactions {
        request: TransactionsRequest,
        /// One that nobody else has or gets.
        producer_id: Option<i64>,
    },
}

impl Asked {
    /// Whether it may fill the log. Members stay members on a full disk, transactions end, and what is deleted makes room.
    pub fn is_refused_on_full_disk(&self) -> bool {
        match self {
            Asked::Groups(request) => {
                matches!(
                    request,
                    GroupsRequest::Join(_)
                        | GroupsRequest::Sync(_)
                        | GroupsRequest::Commit(_)
                        | GroupsRequest::CommitInTransaction(..)
                ) || matches!(request, GroupsRequest::ConsumerHeartbeat(heartbeat) if heartbeat.member_epoch == 0)
            }
            Asked::Transactions { request, .. } => {
                matches!(request, TransactionsRequest::Init(_) | TransactionsRequest::Add(_))
            }
        }
    }
}

/// What a coordinator has to know.
pub(crate) enum Told {
    Asked(Ticket, Asked),
    Applied(Token),
    Refused(Token),
    Ended(GroupId, InTransaction),
    Time,
}

/// What it wants to be done.
pub(crate) enum Wanted {
    Answer(Ticket, Result<Reply, RequestError>),
    Propose(Token, PartitionCommand),
    EndIn { partition: GroupId, marker: Marker },
}

pub(crate) struct KnownTopics<'a>(pub &'a Metadata);

impl Topics for KnownTopics<'_> {
    fn topic(&self, name: &str) -> Option<(TopicId, u32)> {
        let topic = self.0.topics.get(name)?;
        Some((topic.topic_id, u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX)))
    }

    fn names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        Box::new(self.0.topics.keys().map(String::as_str))
    }

    fn visible_to<'a>(&self, subject: Option<&Subject>, names: &'a [String]) -> Vec<&'a String> {
        let rights = self.0.kafka_rights(subject.cloned());
        names.iter().filter(|name| rights.check(AclOperation::Describe, ResourceType::Topic, name).is_ok()).collect()
    }

    fn version(&self) -> u64 {
        // What comes has a new number, and what goes is missing.
        hash64(&[self.0.groups_given_out(), self.0.partitions.len() as u64, self.0.acls.digest()])
    }
}

/// What there is to see.
pub(crate) struct Sight<'a> {
    pub groups: Option<&'a Groups>,
    pub transactions: Option<&'a Transactions>,
    pub topics: KnownTopics<'a>,
    pub now: Now,
}

impl Leads {
    pub fn begin(kind: CoordinatorKind, sight: &Sight<'_>, seed: u64) -> Leads {
        match kind {
            CoordinatorKind::ConsumerGroups => {
                sight.with_groups(|view| Leads::Groups(Box::new(Coordinator::begin(view, seed))))
            }
            CoordinatorKind::Transactions => sight.with_transactions(None, |view| {
                let coordinator = TransactionCoordinator::begin(view);
                Leads::Transactions(Box::new(coordinator))
            }),
        }
    }

    pub fn tell(&mut self, sight: &Sight<'_>, told: Told) -> Vec<Wanted> {
        match (self, told) {
            (Leads::Groups(leads), told) => {
                let actions = sight.with_groups(|view| match told {
                    Told::Asked(ticket, Asked::Groups(request)) => Ok(leads.request(view, ticket, request)),
                    Told::Asked(ticket, Asked::Transactions { .. }) => Err(ticket),
                    Told::Applied(token) => Ok(leads.applied(view, token)),
                    Told::Refused(token) => Ok(leads.refused(view, token)),
                    Told::Time => Ok(leads.tick(view)),
                    Told::Ended(..) => Ok(Vec::new()),
                });
                wanted(actions.map(|actions| actions.into_iter().map(Wanted::from).collect()))
            }
            (Leads::Transactions(leads), told) => {
                let producer_id = match &told {
                    Told::Asked(_, Asked::Transactions { producer_id, .. }) => *producer_id,
                    _ => None,
                };
                let actions = sight.with_transactions(producer_id, |view| match told {
                    Told::Asked(ticket, Asked::Transactions { request, .. }) => {
                        Ok(leads.request(view, ticket, request))
                    }
                    Told::Asked(ticket, Asked::Groups(_)) => Err(ticket),
                    Told::Applied(token) => Ok(leads.applied(view, token)),
                    Told::Refused(token) => Ok(leads.refused(view, token)),
                    Told::Time => Ok(leads.tick(view)),
                    Told::Ended(partition, transaction) => Ok(leads.ended(view, partition, transaction)),
                });
                wanted(actions.map(|actions| actions.into_iter().map(Wanted::from).collect()))
            }
        }
    }

    pub fn wake_at(&self) -> Option<base::Mono> {
        match self {
            Leads::Groups(leads) => leads.wake_at(),
            Leads::Transactions(leads) => leads.wake_at(),
        }
    }

    pub fn end(self) -> Vec<Ticket> {
        match self {
            Leads::Groups(leads) => leads.end(),
            Leads::Transactions(leads) => leads.end(),
        }
    }
}

/// Whoever asks one kind of coordinator for what the other one does has mistaken the group.
fn wanted(actions: Result<Vec<Wanted>, Ticket>) -> Vec<Wanted> {
    actions.unwrap_or_else(|ticket| {
        let refusal = error(ErrorCode::InvalidArgument, "these replicas coordinate something else");
        vec![Wanted::Answer(ticket, Err(refusal))]
    })
}

impl From<Action> for Wanted {
    fn from(action: Action) -> Wanted {
        match action {
            Action::Propose(token, command) => Wanted::Propose(token, PartitionCommand::Groups(command)),
            Action::Answer(ticket, reply) => Wanted::Answer(ticket, Ok(Reply::Groups(reply))),
        }
    }
}

impl From<TransactionAction> for Wanted {
    fn from(action: TransactionAction) -> Wanted {
        match action {
            TransactionAction::Propose(token, command) => {
                Wanted::Propose(token, PartitionCommand::Transactions(command))
            }
            TransactionAction::Answer(ticket, reply) => Wanted::Answer(ticket, Ok(Reply::Transactions(reply))),
            TransactionAction::EndIn { partition, marker } => Wanted::EndIn { partition, marker },
        }
    }
}

impl Sight<'_> {
    fn settings(&self) -> Settings {
        let number = |setting| self.topics.0.cluster_number(setting);
        Settings {
            session_timeout_min: Millis(number(&cluster_settings::SESSION_TIMEOUT_MIN)),
            session_timeout_max: Millis(number(&cluster_settings::SESSION_TIMEOUT_MAX)),
            initial_delay: Millis(number(&cluster_settings::INITIAL_REBALANCE_DELAY)),
            consumer_session_timeout: Millis(number(&cluster_settings::CONSUMER_SESSION_TIMEOUT)),
            consumer_heartbeat_interval: Millis(number(&cluster_settings::CONSUMER_HEARTBEAT_INTERVAL)),
            offsets_retention: Millis(number(&cluster_settings::OFFSETS_RETENTION_MINUTES).saturating_mul(60_000)),
            transaction_timeout_max: Millis(number(&cluster_settings::TRANSACTION_TIMEOUT_MAX)),
            transactional_id_retention: Millis(number(&cluster_settings::TRANSACTIONAL_ID_EXPIRATION)),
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
        let (none, producer_id) = (Transactions::default(), Cell::new(producer_id));
        let transactions = self.transactions.unwrap_or(&none);
        call(&TransactionsView { settings: self.settings(), transactions, now: self.now, producer_id: &producer_id })
    }
}
