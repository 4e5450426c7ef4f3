//! Members that are well, leave, or are heard of no more.

use base::simulation::{Plant, planted};

use super::Ticket;
use super::group::{Group, Phase};
use super::turn::{Then, Turn, Write};
use crate::{GroupError, GroupsReply, Leaving, Member};

impl Group {
    pub fn heartbeat(&mut self, turn: &mut Turn<'_>, ticket: Ticket, member: &Member) {
        if let Err(error) = self.check_generation(member) {
            return turn.answers.refuse(ticket, error);
        }
        self.heard_of(turn, member);
        match self.phase {
            Phase::Joining(_) => turn.answers.refuse(ticket, GroupError::RebalanceInProgress),
            Phase::Empty | Phase::Syncing | Phase::Stable => turn.answers.send(ticket, GroupsReply::Done),
        }
    }

    pub fn check_generation(&self, member: &Member) -> Result<(), GroupError> {
        self.check_member(&member.member, member.instance.as_deref())?;
        if member.generation == self.generation { Ok(()) } else { Err(GroupError::IllegalGeneration) }
    }

    fn heard_of(&mut self, turn: &Turn<'_>, member: &Member) {
        if let Some(member) = self.members.get_mut(&member.member) {
            member.heard_of(turn.now.mono);
        }
    }

    /// Whether offsets may be committed in this member's name. Members may while others join: they must give up their
    /// partitions with what they have read of them.
    pub fn check_commit(&mut self, turn: &Turn<'_>, member: &Member) -> Result<(), GroupError> {
        if member.generation < 0 && self.is_empty() || planted(Plant::FormerMembersCommit) {
            return Ok(());
        }
        if member.generation < 0 && member.member.is_empty() && member.instance.is_none() {
            return Err(GroupError::UnknownMemberId);
        }
        self.check_generation(member)?;
        if matches!(self.phase, Phase::Syncing) {
            return Err(GroupError::RebalanceInProgress);
        }
        self.heard_of(turn, member);
        Ok(())
    }

    pub fn leave(&mut self, turn: &mut Turn<'_>, ticket: Ticket, members: &[Leaving]) {
        let before = self.members.len() + self.expected.len();
        let results = members.iter().map(|leaving| self.leave_one(turn, leaving).err()).collect();
        if self.members.len() + self.expected.len() < before {
            self.members_left(turn);
        }
        let reply = GroupsReply::Left(results);
        match &mut turn.write {
            Some(Write { then: Then::Empty { left }, .. }) => *left = Some((ticket, reply)),
            _ => turn.answers.send(ticket, reply),
        }
    }

    fn leave_one(&mut self, turn: &mut Turn<'_>, leaving: &Leaving) -> Result<(), GroupError> {
        let Leaving { member, instance } = leaving;
        if self.expected.remove(member).is_some() {
            return Ok(());
        }
        let id = match instance {
            Some(instance) if member.is_empty() => {
                self.instance(instance).ok_or(GroupError::UnknownMemberId)?.to_owned()
            }
            _ => {
                self.check_member(member, instance.as_deref())?;
                member.clone()
            }
        };
        self.remove(turn, &id);
        Ok(())
    }

    /// If it waits for something after all, it is told to start over.
    fn remove(&mut self, turn: &mut Turn<'_>, id: &str) {
        let Some(mut member) = self.members.remove(id) else { return };
        for ticket in [member.joining.take(), member.syncing.take()].into_iter().flatten() {
            turn.answers.refuse(ticket, GroupError::UnknownMemberId);
        }
    }

    /// Members, or those who were about to become some, are gone.
    fn members_left(&mut self, turn: &mut Turn<'_>) {
        match self.phase {
            Phase::Empty => {}
            Phase::Joining(_) => self.complete_join_if_all_are_back(turn),
            // Without its leader, or with partitions that nobody reads, it needs another assignment.
            Phase::Syncing | Phase::Stable => self.members_changed(turn),
        }
    }

    /// Time has passed.
    pub fn tick(&mut self, turn: &mut Turn<'_>) {
        let now = turn.now.mono;
        let expected = self.expected.len();
        self.expected.retain(|_, until| *until > now);
        let sync_is_over = matches!(self.phase, Phase::Syncing | Phase::Stable) && self.sync_by <= now;
        let gone = self.members.iter().filter(|(_, member)| {
            let expired = member.session_ends().is_some_and(|ends| ends <= now);
            expired || (sync_is_over && !member.synced)
        });
        let gone: Vec<String> = gone.map(|(id, _)| id.clone()).collect();
        for id in &gone {
            self.remove(turn, id);
        }
        let joining = matches!(self.phase, Phase::Joining(_));
        if !gone.is_empty() || (joining && self.expected.len() < expected) {
            self.members_left(turn);
        }
        if turn.write.is_none() && matches!(&self.phase, Phase::Joining(joining) if joining.ends <= now) {
            self.join_deadline(turn);
        }
    }
}
