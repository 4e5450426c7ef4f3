//! Until when members are to be heard of, and to have given up what they lose.

use std::collections::BTreeMap;

use base::{Millis, Mono};

use crate::coordinator::group::millis;
use crate::{ConsumerGroup, MemberMetadata};

/// Not written: after a failover all begin in full.
#[derive(Debug)]
pub struct Sessions {
    /// The session timeout of members that do not use the classic protocol.
    pub timeout: Millis,
    /// By member id.
    sessions: BTreeMap<String, Session>,
    /// No session ends earlier. Heartbeats only move ends, so this need not be found out again with each of them.
    due: Option<Mono>,
}

#[derive(Debug)]
struct Session {
    ends: Mono,
    /// By then it has to confirm that it has given up partitions. Of members that use the classic protocol: to join, or to
    /// come for its assignment.
    acts_by: Option<Mono>,
}

impl Session {
    fn deadline(&self) -> Mono {
        self.acts_by.map_or(self.ends, |by| by.min(self.ends))
    }
}

impl Sessions {
    pub fn begin(group: &ConsumerGroup, timeout: Millis, now: Mono) -> Sessions {
        let mut sessions = Sessions { timeout, sessions: BTreeMap::new(), due: None };
        for (id, member) in group.members() {
            sessions.heard_of(id, &member.metadata, now);
            if member.metadata.classic.is_none() && !member.current.pending_revocation.is_empty() {
                sessions.acts_by(id, Some(now.plus(millis(member.metadata.rebalance_timeout_ms))));
            }
        }
        sessions
    }

    pub fn due(&self) -> Option<Mono> {
        self.due
    }

    /// The log took nothing: sessions that have ended are looked at again, but not before this time.
    pub fn retry(&mut self, at: Mono) {
        self.due = self.sessions.values().map(|session| session.deadline().max(at)).min();
    }

    pub fn heard_of(&mut self, member: &str, metadata: &MemberMetadata, now: Mono) {
        let asked_for = metadata.classic.as_ref().map(|classic| millis(classic.session_timeout_ms));
        let ends = now.plus(asked_for.unwrap_or(self.timeout));
        match self.sessions.get_mut(member) {
            Some(session) => session.ends = ends,
            None => drop(self.sessions.insert(member.to_owned(), Session { ends, acts_by: None })),
        }
        self.is_due(ends);
    }

    /// `None`: there is nothing that it has to do.
    pub fn acts_by(&mut self, member: &str, by: Option<Mono>) {
        let Some(session) = self.sessions.get_mut(member) else { return };
        session.acts_by = by;
        if let Some(by) = by {
            self.is_due(by);
        }
    }

    /// It has been told that it has to join again, perhaps not for the first time.
    pub fn joins_by(&mut self, member: &str, by: Mono) {
        if self.sessions.get(member).is_some_and(|session| session.acts_by.is_none()) {
            self.acts_by(member, Some(by));
        }
    }

    fn is_due(&mut self, at: Mono) {
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }

    /// The members whose time is over.
    pub fn ended(&mut self, group: &ConsumerGroup, now: Mono) -> Vec<String> {
        self.sessions.retain(|id, _| group.members().contains_key(id));
        for (id, member) in
            group.members().iter().filter(|(id, _)| !self.sessions.contains_key(*id)).collect::<Vec<_>>()
        {
            self.heard_of(id, &member.metadata, now);
        }
        let (ended, live): (Vec<_>, Vec<_>) = self.sessions.iter().partition(|(_, session)| session.deadline() <= now);
        self.due = live.iter().map(|(_, session)| session.deadline()).min();
        ended.into_iter().map(|(id, _)| id.clone()).collect()
    }
}
