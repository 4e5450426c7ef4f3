//! What is being decided about a group, and what everybody who asked is told of it.

use std::mem;

use super::{LiveConsumers, reconcile};
use crate::coordinator::group::millis;
use crate::coordinator::{Ticket, View};
use crate::subscription::CONSUMER;
use crate::{
    Assignment, ConsumerGroup, ConsumerGroupChanges, ConsumerHeartbeatReply, GroupError, GroupsReply, Joined,
    MemberChanges, STATIC_MEMBER_AWAY,
};

/// A group as it is going to be once everything decided in this turn is written.
#[derive(Debug)]
pub struct Draft {
    pub name: String,
    pub group: ConsumerGroup,
    changes: ConsumerGroupChanges,
    pub changed: bool,
    /// Members that are told about their assignment once all have been heard.
    pub asked: Vec<Asked>,
    pub replies: Vec<(Ticket, GroupsReply)>,
}

#[derive(Debug)]
pub struct Asked {
    pub ticket: Ticket,
    pub member: String,
    /// What it says that it owns.
    pub owned: Option<Assignment>,
    pub by: Request,
}

/// What a member asked with.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Request {
    /// `in_full`: it wants to know its assignment in any case.
    Heartbeat { in_full: bool },
    /// Of the classic protocol. It may not know its own id yet.
    Join { knows_its_id: bool },
}

impl Draft {
    pub fn of(name: &str, group: ConsumerGroup) -> Draft {
        let (changes, asked, replies) = (ConsumerGroupChanges::default(), Vec::new(), Vec::new());
        Draft { name: name.to_owned(), group, changes, changed: false, asked, replies }
    }

    pub fn change(&mut self, id: &str, change: MemberChanges) {
        let written = self.changes.members.entry(id.to_owned()).or_default();
        let MemberChanges { metadata, target, current } = change.clone();
        written.metadata = metadata.or(written.metadata.take());
        written.target = target.or(written.target.take());
        written.current = current.or(written.current.take());
        self.group.change(id, change);
        self.changed = true;
    }

    pub fn remove(&mut self, id: &str) {
        self.changes.members.remove(id);
        self.changes.removed.insert(id.to_owned());
        self.group.remove(id);
        self.changed = true;
    }

    /// The target assignment has to be made anew.
    pub fn next_epoch(&mut self) {
        self.group.epoch = self.group.epoch.saturating_add(1);
        self.changed = true;
    }

    pub fn into_changes(self) -> ConsumerGroupChanges {
        let ConsumerGroup { epoch, assignment_epoch, topics_hash, since, .. } = self.group;
        ConsumerGroupChanges { epoch, assignment_epoch, topics_hash, since, ..self.changes }
    }

    /// Everybody has been heard: who asked is told what it may have by now.
    pub fn answer(&mut self, live: &mut LiveConsumers, view: &View<'_>) {
        if self.asked.is_empty() {
            return;
        }
        self.update_target(live, view);
        for asked in mem::take(&mut self.asked) {
            // It may have left in the meantime, for good or for a while.
            let reply = self.reconcile(live, view, &asked);
            self.replies.push((asked.ticket, reply.unwrap_or(GroupsReply::Refused(GroupError::UnknownMemberId))));
        }
    }

    /// Members of the classic protocol are to join again. Who does not know its id would come back as another one.
    pub fn refuse_joins(&mut self) {
        for Asked { ticket, member, by, .. } in mem::take(&mut self.asked) {
            let mut error = GroupError::RebalanceInProgress;
            if by == (Request::Join { knows_its_id: false }) {
                self.remove(&member);
                error = GroupError::UnknownMemberId;
            }
            self.replies.push((ticket, GroupsReply::Refused(error)));
        }
    }

    fn reconcile(&mut self, live: &mut LiveConsumers, view: &View<'_>, asked: &Asked) -> Option<GroupsReply> {
        let id = &asked.member;
        let member = self.group.member(id).filter(|member| member.current.member_epoch != STATIC_MEMBER_AWAY)?;
        let next = reconcile::next(&self.group, member, asked.owned.as_ref());
        let deadline = view.now.mono.plus(millis(member.metadata.rebalance_timeout_ms));
        let reply = match asked.by {
            Request::Heartbeat { in_full } => GroupsReply::ConsumerHeartbeat(ConsumerHeartbeatReply {
                member_id: id.clone(),
                member_epoch: next.member_epoch,
                heartbeat_interval_ms: i32::try_from(view.settings.consumer_heartbeat_interval.0).unwrap_or(i32::MAX),
                assignment: (in_full || next.assigned != member.current.assigned).then(|| next.assigned.clone()),
            }),
            Request::Join { .. } => {
                let protocol = member.metadata.classic.as_ref().and_then(|classic| classic.protocols.first());
                GroupsReply::Joined(Joined {
                    generation: next.member_epoch,
                    protocol_type: CONSUMER.to_owned(),
                    protocol: protocol.map(|protocol| protocol.name.clone()).unwrap_or_default(),
                    member: id.clone(),
                    // Nobody leads: the coordinator assigns.
                    ..Joined::default()
                })
            }
        };
        if matches!(asked.by, Request::Join { .. }) {
            // It has to come for its assignment.
            live.sessions.acts_by(id, Some(deadline));
        } else if next != member.current {
            live.sessions.acts_by(id, (!next.pending_revocation.is_empty()).then_some(deadline));
        }
        if next != member.current {
            self.change(id, MemberChanges { current: Some(next), ..MemberChanges::default() });
        }
        Some(reply)
    }
}
