//! The leader's assignment: taken, written, and only then given to the members.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Ticket;
use super::group::{Group, Phase};
use super::turn::{Then, Turn, Write};
use crate::limits::GROUP_BYTES_MAX;
use crate::{Assigned, GroupError, GroupsReply, Sync, Synced};

impl Group {
    pub fn sync(&mut self, turn: &mut Turn<'_>, ticket: Ticket, sync: Sync) {
        if let Err(error) = self.check_sync(&sync) {
            return turn.answers.refuse(ticket, error);
        }
        let id = sync.member.member;
        let Some(member) = self.members.get_mut(&id) else {
            return turn.answers.refuse(ticket, GroupError::UnknownMemberId);
        };
        member.synced = true;
        if matches!(self.phase, Phase::Stable) {
            member.heard_of(turn.now.mono);
            return turn.answers.send(ticket, GroupsReply::Synced(self.synced(&id)));
        }
        if let Some(earlier) = member.syncing.replace(ticket) {
            turn.answers.refuse(earlier, GroupError::RebalanceInProgress);
        }
        if self.is_leader(&id) {
            self.assign(turn, ticket, sync.assignments);
        }
    }

    fn check_sync(&self, sync: &Sync) -> Result<(), GroupError> {
        self.check_generation(&sync.member)?;
        let other_type = sync.protocol_type.as_ref().is_some_and(|named| *named != self.protocol_type);
        let other_protocol = sync.protocol.is_some() && self.protocol.is_some() && sync.protocol != self.protocol;
        if other_type || other_protocol {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        match self.phase {
            Phase::Syncing | Phase::Stable => Ok(()),
            Phase::Empty | Phase::Joining(_) => Err(GroupError::RebalanceInProgress),
        }
    }

    /// Members that the leader has left out get nothing.
    fn assign(&mut self, turn: &mut Turn<'_>, ticket: Ticket, assignments: Vec<Assigned>) {
        let mut assignments: BTreeMap<String, Bytes> =
            assignments.into_iter().map(|assigned| (assigned.member, assigned.assignment)).collect();
        let mut record = self.record();
        record.since = turn.now.wall.0;
        for (id, member) in &mut record.members {
            member.assignment = assignments.remove(id).unwrap_or_default();
        }
        if record.size() > GROUP_BYTES_MAX {
            if let Some(leader) = self.leader.as_ref().and_then(|leader| self.members.get_mut(leader)) {
                leader.syncing = None;
                leader.synced = false;
            }
            return turn.answers.refuse(ticket, GroupError::GroupMaxSizeReached);
        }
        turn.write = Some(Write { record, then: Then::Assign });
    }

    /// The assignment is in the tables.
    pub fn assigned(&mut self, turn: &mut Turn<'_>) {
        self.phase = Phase::Stable;
        let mut waiting = Vec::new();
        for (id, member) in &mut self.members {
            let record = turn.applied.and_then(|record| record.members.get(id));
            member.assignment = record.map(|record| record.assignment.clone()).unwrap_or_default();
            if let Some(ticket) = member.syncing.take() {
                member.heard_of(turn.now.mono);
                waiting.push((ticket, id.clone()));
            }
        }
        for (ticket, id) in waiting {
            turn.answers.send(ticket, GroupsReply::Synced(self.synced(&id)));
        }
    }

    fn synced(&self, member: &str) -> Synced {
        Synced {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone().unwrap_or_default(),
            assignment: self.members.get(member).map(|member| member.assignment.clone()).unwrap_or_default(),
        }
    }
}
