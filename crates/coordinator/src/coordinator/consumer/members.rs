//! Who is in the group, and what they say of themselves.

use std::collections::BTreeSet;

use base::Now;
use base::limits::GROUP_MEMBERS_MAX;

use super::LiveConsumers;
use super::draft::{Asked, Draft, Request};
use super::reconcile::without;
use crate::assignor::Assignor;
use crate::coordinator::Ticket;
use crate::limits::{GROUP_BYTES_MAX, GROUP_ID_BYTES_MAX, GROUP_PATTERNS_MAX};
use crate::pattern::Pattern;
use crate::state::LEAVE_GROUP;
use crate::{
    Assignment, ConsumerGroup, ConsumerHeartbeat, ConsumerHeartbeatReply, ConsumerMember, CurrentAssignment,
    GroupError, GroupsReply, Member, MemberChanges, MemberMetadata, STATIC_MEMBER_AWAY,
};

/// Whether a heartbeat makes sense by itself.
pub fn check(heartbeat: &ConsumerHeartbeat) -> Result<(), GroupError> {
    let ConsumerHeartbeat { group_id, member_id, member_epoch, subscribed_topic_names, .. } = heartbeat;
    if group_id.is_empty() || group_id.len() > GROUP_ID_BYTES_MAX {
        return Err(GroupError::InvalidGroupId);
    }
    let subscribes = subscribed_topic_names.is_some() || heartbeat.subscribed_topic_regex.is_some();
    let problem = match *member_epoch {
        0 if heartbeat.rebalance_timeout_ms.is_none() => "a member that joins has to name its rebalance timeout",
        0 if !subscribes => "a member that joins has to subscribe to topics",
        0 if heartbeat.topic_partitions.as_ref().is_none_or(|owned| !owned.is_empty()) => {
            "a member that joins has to own no partitions, and to say so"
        }
        0 => "",
        _ if member_id.is_empty() => "a member that has joined has to name its id",
        STATIC_MEMBER_AWAY if heartbeat.instance_id.is_none() => "only static members can leave for a while",
        epoch if epoch < STATIC_MEMBER_AWAY => "there is no such member epoch",
        _ => "",
    };
    if !problem.is_empty() {
        return Err(GroupError::InvalidRequest { reason: problem.to_owned() });
    }
    let assignor = heartbeat.server_assignor.as_deref();
    if assignor.is_some_and(|name| name.parse::<Assignor>().is_err()) {
        return Err(GroupError::UnsupportedAssignor);
    }
    Ok(())
}

/// Whether offsets may be committed in this member's name. A commit with an old epoch may be about partitions that somebody
/// else reads by now.
pub fn check_commit(group: &ConsumerGroup, member: &Member) -> Result<(), GroupError> {
    match group.member(&member.member) {
        None => Err(GroupError::UnknownMemberId),
        Some(known) if known.current.member_epoch == member.generation => Ok(()),
        Some(known) if known.metadata.classic.is_some() => Err(GroupError::IllegalGeneration),
        Some(_) => Err(GroupError::StaleMemberEpoch),
    }
}

impl Draft {
    /// `new_id`: for a member that has none. `is_full`: the coordinator takes no new ones.
    pub fn heartbeat(
        &mut self,
        live: &mut LiveConsumers,
        now: Now,
        ticket: Ticket,
        heartbeat: ConsumerHeartbeat,
        new_id: Option<String>,
        is_full: bool,
    ) -> Result<(), GroupError> {
        let id = match heartbeat.member_epoch {
            LEAVE_GROUP | STATIC_MEMBER_AWAY => return self.leave(live, now, ticket, &heartbeat),
            0 => {
                let id = new_id.unwrap_or_else(|| heartbeat.member_id.clone());
                self.join(&id, heartbeat.instance_id.as_deref(), false, is_full)?;
                id
            }
            _ => {
                self.check_member(&heartbeat)?;
                heartbeat.member_id.clone()
            }
        };
        let says_everything = heartbeat.rebalance_timeout_ms.is_some()
            && (heartbeat.subscribed_topic_names.is_some() || heartbeat.subscribed_topic_regex.is_some())
            && heartbeat.topic_partitions.is_some();
        let known = self.group.member(&id).map(|member| &member.metadata);
        if !known.is_some_and(|known| says_the_same(&heartbeat, known)) {
            let metadata = updated(known.cloned().unwrap_or_default(), &heartbeat);
            self.describe(&id, metadata)?;
        }
        self.heard_of(live, &id, now);
        let by = Request::Heartbeat { in_full: heartbeat.member_epoch == 0 || says_everything };
        self.asked.push(Asked { ticket, member: id, owned: heartbeat.topic_partitions, by });
        Ok(())
    }

    pub fn heard_of(&self, live: &mut LiveConsumers, id: &str, now: Now) {
        if let Some(member) = self.group.member(id) {
            live.sessions.heard_of(id, &member.metadata, now.mono);
        }
    }

    /// Somebody joins, or joins again after it was fenced or an answer was lost. A static member takes the place of its
    /// former self.
    pub fn join(
        &mut self,
        id: &str,
        instance: Option<&str>,
        is_classic: bool,
        is_full: bool,
    ) -> Result<(), GroupError> {
        let earlier = instance.and_then(|instance| self.instance(instance)).map(str::to_owned);
        let returns = self.group.member(earlier.as_deref().unwrap_or(id)).cloned();
        let Some(ConsumerMember { metadata, target, current }) = returns else {
            if self.group.members().len() >= GROUP_MEMBERS_MAX {
                return Err(GroupError::GroupMaxSizeReached);
            }
            return if is_full { Err(GroupError::Busy) } else { Ok(()) };
        };
        let is_away = current.member_epoch == STATIC_MEMBER_AWAY;
        let replaces = earlier.filter(|earlier| earlier != id);
        // In the classic protocol, static members do not say that they leave.
        let says_when_it_leaves = !is_classic && metadata.classic.is_none();
        if replaces.is_some() && !is_away && says_when_it_leaves {
            return Err(GroupError::UnreleasedInstanceId);
        }
        if let Some(earlier) = &replaces {
            self.remove(earlier);
        }
        if is_away || replaces.is_some() {
            // Its partitions have waited for it.
            let current = CurrentAssignment { member_epoch: 0, previous_member_epoch: 0, ..current };
            let change = MemberChanges { metadata: Some(metadata), target: Some(target), current: Some(current) };
            self.change(id, change);
        }
        Ok(())
    }

    pub fn instance(&self, instance: &str) -> Option<&str> {
        let is_it = |member: &ConsumerMember| member.metadata.instance_id.as_deref() == Some(instance);
        self.group.members().iter().find(|(_, member)| is_it(member)).map(|(id, _)| id.as_str())
    }

    /// Whether the member is in the group, and as far as it says.
    fn check_member(&self, heartbeat: &ConsumerHeartbeat) -> Result<(), GroupError> {
        let ConsumerHeartbeat { member_id, instance_id, member_epoch, topic_partitions, .. } = heartbeat;
        let member = self.group.member(member_id);
        let is_fenced = |instance: &str| self.instance(instance).is_some_and(|current| current != member_id);
        let Some(member) = member else {
            let fenced = instance_id.as_deref().is_some_and(is_fenced);
            return Err(if fenced { GroupError::FencedInstanceId } else { GroupError::UnknownMemberId });
        };
        let current = &member.current;
        if *member_epoch == current.member_epoch || *member_epoch < 0 {
            return Ok(());
        }
        // The answer with the new epoch may have been lost.
        let owns_no_more = |owned: &Assignment| without(owned, &current.assigned).is_empty();
        let missed_the_answer =
            *member_epoch == current.previous_member_epoch && topic_partitions.as_ref().is_some_and(owns_no_more);
        if missed_the_answer { Ok(()) } else { Err(GroupError::FencedMemberEpoch) }
    }

    fn leave(
        &mut self,
        live: &mut LiveConsumers,
        now: Now,
        ticket: Ticket,
        heartbeat: &ConsumerHeartbeat,
    ) -> Result<(), GroupError> {
        self.check_member(heartbeat)?;
        let ConsumerHeartbeat { member_id, member_epoch, .. } = heartbeat;
        if *member_epoch == STATIC_MEMBER_AWAY {
            self.heard_of(live, member_id, now);
            let current = self.group.member(member_id).map(|member| member.current.clone()).unwrap_or_default();
            // What it was to give up, it has given up.
            live.sessions.acts_by(member_id, None);
            let current = CurrentAssignment {
                member_epoch: STATIC_MEMBER_AWAY,
                pending_revocation: Assignment::new(),
                ..current
            };
            self.change(member_id, MemberChanges { current: Some(current), ..MemberChanges::default() });
        } else {
            self.remove_all(std::slice::from_ref(member_id), now);
        }
        let (member_id, member_epoch) = (member_id.clone(), *member_epoch);
        let reply = ConsumerHeartbeatReply { member_id, member_epoch, ..ConsumerHeartbeatReply::default() };
        self.replies.push((ticket, GroupsReply::ConsumerHeartbeat(reply)));
        Ok(())
    }

    pub fn remove_all(&mut self, members: &[String], now: Now) {
        for id in members {
            self.remove(id);
        }
        if !members.is_empty() {
            self.next_epoch();
            self.group.since = now.wall.0;
        }
    }

    /// Takes what a member says of itself.
    pub fn describe(&mut self, id: &str, metadata: MemberMetadata) -> Result<(), GroupError> {
        let known = self.group.member(id).map(|member| &member.metadata);
        let (names, pattern) = (&metadata.subscribed_topic_names, &metadata.subscribed_topic_regex);
        let has_other_pattern = known.map_or("", |known| &known.subscribed_topic_regex) != pattern;
        if has_other_pattern && !pattern.is_empty() {
            if Pattern::new(pattern).is_none() {
                return Err(GroupError::InvalidRegularExpression);
            }
            let others = self.group.members().values().map(|member| member.metadata.subscribed_topic_regex.as_str());
            let patterns: BTreeSet<&str> = others.chain([pattern.as_str()]).collect();
            if patterns.len() > GROUP_PATTERNS_MAX {
                return Err(GroupError::GroupMaxSizeReached);
            }
        }
        if self.group.size() + id.len() + metadata.size() > GROUP_BYTES_MAX {
            return Err(GroupError::GroupMaxSizeReached);
        }
        let subscribes_anew = has_other_pattern
            || known.is_none_or(|known| known.subscribed_topic_names != *names || known.subject != metadata.subject);
        self.change(id, MemberChanges { metadata: Some(metadata), ..MemberChanges::default() });
        if subscribes_anew {
            self.next_epoch();
        }
        Ok(())
    }
}

fn says_the_same(heartbeat: &ConsumerHeartbeat, known: &MemberMetadata) -> bool {
    fn same<T: PartialEq>(said: Option<&T>, known: &T) -> bool {
        said.is_none_or(|said| said == known)
    }
    let optional = |said: &Option<String>, known: &Option<String>| said.is_none() || said == known;
    known.classic.is_none()
        && optional(&heartbeat.instance_id, &known.instance_id)
        && optional(&heartbeat.rack_id, &known.rack_id)
        && optional(&heartbeat.server_assignor, &known.server_assignor)
        && same(heartbeat.rebalance_timeout_ms.as_ref(), &known.rebalance_timeout_ms)
        && same(heartbeat.subscribed_topic_names.as_ref(), &known.subscribed_topic_names)
        && same(heartbeat.subscribed_topic_regex.as_ref(), &known.subscribed_topic_regex)
        && heartbeat.client_id == known.client_id
        && heartbeat.client_host == known.client_host
        && (known.subscribed_topic_regex.is_empty() || heartbeat.subject == known.subject)
}

fn updated(known: MemberMetadata, heartbeat: &ConsumerHeartbeat) -> MemberMetadata {
    let names = heartbeat.subscribed_topic_names.clone();
    let regex = heartbeat.subscribed_topic_regex.clone().unwrap_or(known.subscribed_topic_regex);
    MemberMetadata {
        instance_id: heartbeat.instance_id.clone().or(known.instance_id),
        rack_id: heartbeat.rack_id.clone().or(known.rack_id),
        client_id: heartbeat.client_id.clone(),
        client_host: heartbeat.client_host.clone(),
        rebalance_timeout_ms: heartbeat.rebalance_timeout_ms.unwrap_or(known.rebalance_timeout_ms),
        subscribed_topic_names: names.unwrap_or(known.subscribed_topic_names),
        subject: heartbeat.subject.clone().filter(|_| !regex.is_empty()),
        subscribed_topic_regex: regex,
        server_assignor: heartbeat.server_assignor.clone().or(known.server_assignor),
        classic: None,
    }
}
