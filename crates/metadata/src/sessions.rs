//! Sessions: a command is applied once, however often it is sent.

use base::simulation::{Mark, Plant, mark, planted};
use base::{ErrorCode, Incarnation, NodeId, SessionId, Wall};

use crate::apply::{Applied, Refusal, refuse};
use crate::limits::{JOINING_WITHIN, SESSION_RESULTS_MAX, SESSIONS_MAX};
use crate::{CommandOrigin, CommandResult, Metadata, NodeRecord, SessionRecord};

impl Metadata {
    /// One session per process of a node: the sessions of its earlier processes end here, so that their commands that
    /// are still under way are refused, never applied late.
    pub(crate) fn open_session(&mut self, node: NodeId, incarnation: Incarnation) -> Applied {
        let of_node: Vec<_> =
            self.sessions.iter().filter(|(_, s)| s.node == node).map(|(id, s)| (*id, s.incarnation)).collect();
        for (id, known) in &of_node {
            if *known == incarnation {
                mark(Mark::SessionOpenedTwice);
                return Ok(CommandResult::SessionOpened { session: *id });
            }
            if *known > incarnation {
                mark(Mark::SessionOfOlderProcess);
                let message = format!("node {node} has a newer process ({known}) than {incarnation}");
                return refuse(ErrorCode::StaleEpoch, message);
            }
        }
        if self.sessions.len() - of_node.len() >= SESSIONS_MAX {
            return refuse(ErrorCode::Busy, format!("{SESSIONS_MAX} sessions are open"));
        }
        for (id, _) in of_node {
            self.sessions.remove(&id);
        }
        self.next.session += 1;
        let session = SessionId(self.next.session);
        let record = SessionRecord { node, incarnation, results: Default::default(), acknowledged: 0 };
        self.sessions.insert(session, record);
        Ok(CommandResult::SessionOpened { session })
    }

    /// Whether a node was admitted a moment ago, and has not taken part since. It cannot be expected to answer yet.
    #[must_use]
    pub fn is_joining(&self, node: &NodeRecord, now: Wall) -> bool {
        now < node.joined.plus(JOINING_WITHIN) && self.sessions.values().all(|session| session.node != node.member.node)
    }

    /// Checks whether the command may be applied. Returns its earlier result if it was applied before.
    pub(crate) fn begin_in_session(&mut self, origin: CommandOrigin) -> Result<Option<CommandResult>, Refusal> {
        let Some(session) = self.sessions.get_mut(&origin.session) else {
            mark(Mark::SessionUnknown);
            return refuse(ErrorCode::UnknownSession, format!("session {} is unknown or ended", origin.session));
        };
        if let Some(known) = session.results.get(&origin.sequence).filter(|_| !planted(Plant::CommandsRepeated)) {
            mark(Mark::CommandRepeated);
            return Ok(Some(known.clone()));
        }
        if origin.sequence <= session.acknowledged {
            mark(Mark::CommandRepeatedTooLate);
            let message = format!("command {} of session {} was acknowledged", origin.sequence, origin.session);
            return refuse(ErrorCode::UnknownSession, message);
        }
        if origin.acknowledged > session.acknowledged {
            session.acknowledged = origin.acknowledged;
            while let Some(&(sequence, _)) = session.results.get_min().filter(|(it, _)| *it <= origin.acknowledged) {
                session.results.remove(&sequence);
            }
        }
        if session.results.len() >= SESSION_RESULTS_MAX {
            return refuse(ErrorCode::Busy, format!("session {} holds too many results", origin.session));
        }
        Ok(None)
    }

    pub(crate) fn end_in_session(&mut self, origin: CommandOrigin, result: CommandResult) {
        if let Some(session) = self.sessions.get_mut(&origin.session) {
            session.results.insert(origin.sequence, result);
        }
    }
}
