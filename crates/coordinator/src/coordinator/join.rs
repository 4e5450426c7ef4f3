//! The join phase: who comes, who is waited for, and the generation that it ends with.

use std::mem;

use base::Mono;
use base::limits::GROUP_MEMBERS_MAX;

use super::Ticket;
use super::group::{Group, Initial, Joining, LiveMember, Phase, metadata, millis, protocols_size};
use super::turn::{Replacement, Then, Turn, Write};
use crate::limits::GROUP_BYTES_MAX;
use crate::subscription::{self, CONSUMER};
use crate::{GroupError, GroupRecord, GroupsReply, Join};

impl Group {
    pub fn join(&mut self, turn: &mut Turn<'_>, ticket: Ticket, join: Join) {
        let before = self.members.get(&join.member).map_or(0, LiveMember::size);
        let result = if self.size() - before + protocols_size(&join.protocols) > GROUP_BYTES_MAX {
            Err(GroupError::GroupMaxSizeReached)
        } else if join.member.is_empty() {
            self.join_first(turn, ticket, join)
        } else {
            self.join_again(turn, ticket, join)
        };
        if let Err(error) = result {
            turn.answers.refuse(ticket, error);
        }
    }

    /// Of somebody without a member id.
    fn join_first(&mut self, turn: &mut Turn<'_>, ticket: Ticket, join: Join) -> Result<(), GroupError> {
        let back = join.instance.as_deref().and_then(|instance| self.instance(instance)).map(str::to_owned);
        if back.is_none() && self.members.len() + self.expected.len() >= GROUP_MEMBERS_MAX {
            return Err(GroupError::GroupMaxSizeReached);
        }
        if !self.supports(&join, back.as_deref()) {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        let new = turn.member_ids.next(join.instance.as_deref().unwrap_or(&join.client_id));
        // One that was removed stays in the tables until the next generation is written.
        let mut written = turn.applied.into_iter().flat_map(|record| &record.members);
        let removed = written.find(|(_, member)| member.instance.is_some() && member.instance == join.instance);
        if let Some(old) = back.or_else(|| removed.map(|(id, _)| id.clone())) {
            self.come_back(turn, Replacement { old, new, join, ticket });
        } else if join.needs_member_id && join.instance.is_none() {
            self.expected.insert(new.clone(), turn.now.mono.plus(millis(join.session_timeout_ms)));
            return Err(GroupError::MemberIdRequired { member: new });
        } else {
            self.admit(turn, ticket, new, join);
        }
        Ok(())
    }

    /// Of somebody who has a member id.
    fn join_again(&mut self, turn: &mut Turn<'_>, ticket: Ticket, join: Join) -> Result<(), GroupError> {
        let id = join.member.clone();
        let expected = join.instance.is_none() && self.expected.contains_key(&id);
        if !expected {
            self.check_member(&id, join.instance.as_deref())?;
        }
        if !self.supports(&join, Some(&id)) {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        if expected {
            self.admit(turn, ticket, id, join);
            return Ok(());
        }
        let leads = self.is_leader(&id);
        let member = self.members.get_mut(&id).ok_or(GroupError::UnknownMemberId)?;
        let same = member.protocols == join.protocols;
        let has_missed_the_answer = match self.phase {
            Phase::Empty | Phase::Joining(_) => false,
            Phase::Syncing => same,
            // The leader joins again when partitions have changed, which its metadata does not tell.
            Phase::Stable => same && !leads,
        };
        if has_missed_the_answer {
            member.heard_of(turn.now.mono);
            turn.answers.send(ticket, GroupsReply::Joined(self.joined(&id)));
            return Ok(());
        }
        member.update(join);
        self.waits_to_join(turn, &id, ticket);
        self.members_changed(turn);
        Ok(())
    }

    /// A new member.
    fn admit(&mut self, turn: &mut Turn<'_>, ticket: Ticket, id: String, join: Join) {
        self.expected.remove(&id);
        if self.members.is_empty() {
            self.protocol_type.clone_from(&join.protocol_type);
        }
        if let Phase::Joining(Joining { initial: Some(initial), .. }) = &mut self.phase {
            initial.grew = true;
        }
        self.members.insert(id.clone(), LiveMember::new(join, turn.now.mono));
        self.waits_to_join(turn, &id, ticket);
        self.members_changed(turn);
    }

    /// A member that asks again has given up the connection on which it asked before.
    fn waits_to_join(&mut self, turn: &mut Turn<'_>, id: &str, ticket: Ticket) {
        let Some(member) = self.members.get_mut(id) else { return };
        if let Some(earlier) = member.joining.replace(ticket) {
            turn.answers.refuse(earlier, GroupError::RebalanceInProgress);
        }
    }

    /// A static member is back. Its new id is written before it is told: a coordinator that only knew the old one would
    /// take the member for a second instance, and end it.
    fn come_back(&mut self, turn: &mut Turn<'_>, replacement: Replacement) {
        match turn.applied.filter(|record| record.members.contains_key(&replacement.old)) {
            Some(record) => {
                let record = renamed(record.clone(), &replacement);
                turn.write = Some(Write { record, then: Then::Replace(Box::new(replacement)) });
            }
            None => self.replace(turn, replacement),
        }
    }

    /// A stable group goes on undisturbed, unless the member wants something else than before.
    pub fn replace(&mut self, turn: &mut Turn<'_>, replacement: Replacement) {
        let Replacement { old, new, join, ticket } = replacement;
        let Some(mut member) = self.members.remove(&old) else {
            return self.admit(turn, ticket, new, join);
        };
        for waiting in [member.joining.take(), member.syncing.take()].into_iter().flatten() {
            turn.answers.refuse(waiting, GroupError::FencedInstanceId);
        }
        let led = self.is_leader(&old);
        if led {
            self.leader = Some(new.clone());
        }
        let wants_the_same = self.wants_the_same(&member, &join);
        let can_skip_assignment = join.can_skip_assignment;
        member.update(join);
        member.new = false;
        member.heard_of(turn.now.mono);
        self.members.insert(new.clone(), member);
        if matches!(self.phase, Phase::Stable) && wants_the_same && self.elected_protocol() == self.protocol {
            let mut joined = self.joined(&new);
            if can_skip_assignment {
                joined.skip_assignment = led;
            } else if led {
                // Told that another one leads, it does not assign.
                joined.leader = old;
                joined.members = Vec::new();
            }
            return turn.answers.send(ticket, GroupsReply::Joined(joined));
        }
        self.waits_to_join(turn, &new, ticket);
        self.members_changed(turn);
    }

    fn wants_the_same(&self, member: &LiveMember, join: &Join) -> bool {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let (before, now) = (metadata(&member.protocols, protocol), metadata(&join.protocols, protocol));
        self.protocol_type != CONSUMER || subscription::topics(&before) == subscription::topics(&now)
    }

    /// Somebody came, left, or wants something else.
    pub fn members_changed(&mut self, turn: &mut Turn<'_>) {
        match self.phase {
            Phase::Joining(_) => self.complete_join_if_all_are_back(turn),
            Phase::Empty | Phase::Syncing | Phase::Stable => self.rebalance(turn),
        }
    }

    /// Everybody has to join again.
    fn rebalance(&mut self, turn: &mut Turn<'_>) {
        let now = turn.now.mono;
        for member in self.members.values_mut() {
            if let Some(ticket) = member.syncing.take() {
                member.heard_of(now);
                turn.answers.refuse(ticket, GroupError::RebalanceInProgress);
            }
        }
        let latest = now.plus(self.rebalance_timeout());
        self.phase = Phase::Joining(if self.is_empty() {
            let ends = now.plus(turn.settings.initial_delay);
            Joining { ends, initial: Some(Initial { latest, grew: false }) }
        } else {
            Joining { ends: latest, initial: None }
        });
        self.complete_join_if_all_are_back(turn);
    }

    pub fn complete_join_if_all_are_back(&mut self, turn: &mut Turn<'_>) {
        let Phase::Joining(joining) = &self.phase else { return };
        let all = self.expected.is_empty() && self.members.values().all(|member| member.joining.is_some());
        if all && (joining.initial.is_none() || self.members.is_empty()) {
            self.complete_join(turn);
        }
    }

    /// The time to join is over, unless the group has just begun and grows.
    pub fn join_deadline(&mut self, turn: &mut Turn<'_>) {
        let now = turn.now.mono;
        if let Phase::Joining(Joining { ends, initial: Some(initial) }) = &mut self.phase
            && mem::take(&mut initial.grew)
            && now < initial.latest
        {
            *ends = now.plus(turn.settings.initial_delay).min(initial.latest);
            return;
        }
        self.complete_join(turn);
    }

    /// The next generation begins, with those who are here. Static members may be away.
    fn complete_join(&mut self, turn: &mut Turn<'_>) {
        let now = turn.now.mono;
        self.members.retain(|_, member| member.joining.is_some() || member.instance.is_some());
        if self.members.is_empty() {
            let record = GroupRecord {
                protocol_type: self.protocol_type.clone(),
                generation: self.generation.saturating_add(1),
                since: turn.now.wall.0,
                ..GroupRecord::default()
            };
            turn.write = Some(Write { record, then: Then::Empty { left: None } });
            return;
        }
        let Some(leader) = self.elected_leader() else {
            // Only static members are left, all of them away: their sessions decide.
            let ends = now.plus(self.rebalance_timeout());
            self.phase = Phase::Joining(Joining { ends, initial: None });
            return;
        };
        self.leader = Some(leader);
        self.generation = self.generation.saturating_add(1);
        self.protocol = self.elected_protocol();
        self.phase = Phase::Syncing;
        self.since = turn.now.wall.0;
        self.sync_by = now.plus(self.rebalance_timeout());
        self.tell_joined(turn, now);
    }

    /// The leader stays if it is back.
    fn elected_leader(&self) -> Option<String> {
        let mut here = self.members.iter().filter(|(_, member)| member.joining.is_some()).map(|(id, _)| id);
        let leader = here.clone().find(|id| self.is_leader(id));
        leader.or_else(|| here.next()).cloned()
    }

    fn tell_joined(&mut self, turn: &mut Turn<'_>, now: Mono) {
        let mut waiting = Vec::new();
        for (id, member) in &mut self.members {
            member.synced = false;
            if let Some(ticket) = member.joining.take() {
                member.new = false;
                member.heard_of(now);
                waiting.push((ticket, id.clone()));
            }
        }
        for (ticket, id) in waiting {
            turn.answers.send(ticket, GroupsReply::Joined(self.joined(&id)));
        }
    }
}

impl LiveMember {
    fn update(&mut self, join: Join) {
        self.client_id = join.client_id;
        self.client_host = join.client_host;
        self.session_timeout = millis(join.session_timeout_ms);
        self.rebalance_timeout = millis(join.rebalance_timeout_ms);
        self.protocols = join.protocols;
    }
}

/// The group as it is written, with a static member under its new id.
fn renamed(mut record: GroupRecord, replacement: &Replacement) -> GroupRecord {
    let Replacement { old, new, join, .. } = replacement;
    if let Some(mut member) = record.members.remove(old) {
        let protocol = record.protocol.as_deref().unwrap_or_default();
        if join.protocols.iter().any(|offered| offered.name == protocol) {
            member.metadata = metadata(&join.protocols, protocol);
        }
        member.client_id.clone_from(&join.client_id);
        member.client_host.clone_from(&join.client_host);
        member.session_timeout_ms = join.session_timeout_ms;
        member.rebalance_timeout_ms = join.rebalance_timeout_ms;
        record.members.insert(new.clone(), member);
    }
    if record.leader.as_ref() == Some(old) {
        record.leader = Some(new.clone());
    }
    record
}
