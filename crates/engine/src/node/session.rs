//! This process's session in `__meta`, under which its commands are applied once.

use std::collections::BTreeSet;

use base::{ErrorCode, GroupId, Millis, Mono, SessionId};
use metadata::{Command, CommandOrigin, CommandResult};

use crate::origin::Internal;
use crate::producer_ids::{ProducerIdFrom, producer_id};
use crate::view::{Action, View};
use crate::{CoreConfig, Outcome, Reply, Request, Target};

/// Between two tries to open it.
const RETRY: Millis = Millis(500);

#[derive(Debug, Default, PartialEq, Eq)]
enum Open {
    #[default]
    No,
    UnderWay,
    Yes(SessionId),
}

/// The session, and which of its commands are still under way.
#[derive(Debug, Default)]
pub(crate) struct Session {
    open: Open,
    sequence: u64,
    under_way: BTreeSet<u64>,
    retry_at: Option<Mono>,
    node_told: bool,
    /// The node was last told with its processor, which the cluster takes only from version 5 on.
    processor_told: bool,
    /// Producer ids given out by this process.
    producer_ids: u64,
}

impl Session {
    /// The next command's place; `None` while there is no session.
    pub fn next(&mut self) -> Option<CommandOrigin> {
        let Open::Yes(session) = self.open else { return None };
        self.sequence += 1;
        self.under_way.insert(self.sequence);
        let acknowledged = self.under_way.first().map_or(self.sequence, |first| first - 1);
        Some(CommandOrigin { session, sequence: self.sequence, acknowledged })
    }

    /// An id for a producer that nobody else in the cluster has or gets; `None` while there is no session.
    pub fn producer_id(&mut self, config: &CoreConfig) -> Option<i64> {
        let session = self.id()?;
        self.producer_ids += 1;
        // The engines of a process share its session, and take turns with the numbers.
        let number = self.producer_ids * config.engines.count() as u64 + config.engine.0 as u64;
        producer_id(config.cluster, session, ProducerIdFrom::Core, number)
    }

    pub fn id(&self) -> Option<SessionId> {
        if let Open::Yes(session) = self.open { Some(session) } else { None }
    }

    /// Takes the session that the first engine has opened.
    pub fn adopt(&mut self, session: Option<SessionId>) {
        self.open = session.map_or(Open::No, Open::Yes);
    }

    /// A command's outcome is known (or nobody waits for it any more).
    pub fn settled(&mut self, sequence: u64) {
        self.under_way.remove(&sequence);
    }

    pub fn is_open(&self) -> bool {
        matches!(self.open, Open::Yes(_))
    }

    /// What the cluster knows of this node is out of date.
    pub fn tell_node_again(&mut self) {
        self.node_told = false;
    }

    /// The cluster does not know the session (any more).
    pub fn lost(&mut self) {
        self.open = Open::No;
        self.under_way.clear();
    }

    pub fn tick(&mut self, now: Mono) {
        if self.retry_at.is_some_and(|at| at <= now) {
            self.retry_at = None;
        }
    }

    /// Opens the session when there is none, then tells the cluster where this node is and what it can carry.
    pub fn drive(&mut self, view: &View<'_>) -> Option<Action> {
        if self.retry_at.is_some() || !view.groups.contains_key(&GroupId::META) {
            return None;
        }
        let me = &view.config.me;
        let tells_processor =
            me.capabilities.processor.is_some() && view.metadata.cluster_version >= base::ClusterVersion::V5;
        let (name, command) = match self.open {
            Open::No => {
                self.open = Open::UnderWay;
                let incarnation = view.config.incarnation;
                (Internal::OpenSession, Command::OpenSession { node: me.node, incarnation })
            }
            Open::Yes(_) if !self.node_told || tells_processor != self.processor_told => {
                self.node_told = true;
                self.processor_told = tells_processor;
                let mut member = me.clone();
                member.capabilities.processor.take_if(|_| !tells_processor);
                if let Some(known) = view.metadata.nodes.get(&me.node)
                    && member.name.is_empty()
                {
                    member.name.clone_from(&known.member.name);
                }
                (Internal::UpdateNode, Command::UpdateNode { member })
            }
            _ => return None,
        };
        Some(Action::Ask(name, Target::Leader(GroupId::META), Request::Command(command)))
    }

    pub fn opened(&mut self, outcome: Outcome, now: Mono) -> Option<Action> {
        match outcome {
            Ok(Reply::Command { result: CommandResult::SessionOpened { session }, .. }) => {
                self.open = Open::Yes(session);
                None
            }
            Ok(Reply::Command { result: CommandResult::Refused { code: ErrorCode::StaleEpoch, message }, .. }) => {
                Some(Action::Fail(format!("{message}: another copy of this data directory is or was in use")))
            }
            _ => {
                self.open = Open::No;
                self.retry_at = Some(now.plus(RETRY));
                None
            }
        }
    }

    pub fn node_updated(&mut self, outcome: Outcome, now: Mono) -> Option<Action> {
        match outcome {
            Ok(Reply::Command { result: CommandResult::Done, .. }) => None,
            Ok(Reply::Command { result: CommandResult::Refused { code, message }, .. })
                if !matches!(code, ErrorCode::Busy | ErrorCode::UnknownSession) =>
            {
                Some(Action::Fail(format!("the cluster refused this node: {message}")))
            }
            _ => {
                self.node_told = false;
                self.retry_at = Some(now.plus(RETRY));
                None
            }
        }
    }
}
