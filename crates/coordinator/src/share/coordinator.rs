//! The leader's side of share groups. It runs beside the [`Coordinator`](crate::Coordinator) of the same replicas, because
//! clients find both kinds of groups in the same way, and a name belongs to only one kind.
//!
//! A group without a dead-letter topic drops the records that it gives up. This node's tables may lag and lack the topic, so
//! such records wait until the tables are known to be as new as their death.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use base::simulation::{Plant, planted};
use base::{Millis, Mono};

use super::group::{Changes, LiveGroup, Step, Waiter};
use super::{ShareCall, ShareCommand, ShareGroups, ShareReply};
use crate::limits::{GROUP_ID_BYTES_MAX, SHARE_GROUPS_BYTES_MAX};
use crate::{GroupError, GroupsReply, GroupsRequest, Ticket, Token, View};

/// Locks, sessions and waits end this much late at most.
const TICK: Millis = Millis(250);
/// The other coordinator counts its tokens from 1.
const FIRST_TOKEN: u64 = 1 << 63;

#[derive(Debug)]
pub enum ShareAction {
    Propose(Token, ShareCommand),
    Answer(Ticket, GroupsReply),
    /// The node brings its tables up to date, unless it is doing so, and then calls [`ShareCoordinator::caught_up`].
    CatchUp,
}

#[derive(Debug, Default)]
pub struct ShareCoordinator {
    groups: BTreeMap<String, LiveGroup>,
    proposals: BTreeMap<Token, (String, Changes)>,
    proposed: u64,
    next_tick: Mono,
    /// These groups have dead records, and seem to have no topic for them.
    with_dead: BTreeSet<String>,
}

fn step<'a>(view: &View<'a>, state: &ShareGroups, name: &str) -> Step<'a> {
    Step {
        topics: view.topics,
        settings: view.topics.share_settings(name),
        now: view.now.mono,
        wall: view.now.wall,
        may_grow: state.bytes < SHARE_GROUPS_BYTES_MAX,
    }
}

impl ShareCoordinator {
    #[must_use]
    pub fn begin(state: &ShareGroups, now: Mono) -> ShareCoordinator {
        let groups = state.groups.iter().map(|(name, group)| (name.clone(), LiveGroup::new(group.clone(), now)));
        ShareCoordinator { groups: groups.collect(), ..ShareCoordinator::default() }
    }

    /// The name of the share group, if the request is for this coordinator.
    #[must_use]
    pub fn addressee<'a>(&self, request: &'a GroupsRequest) -> Option<&'a str> {
        let name = match request {
            GroupsRequest::Share(request) => return Some(&request.group),
            GroupsRequest::Join(join) => &join.group,
            GroupsRequest::ConsumerHeartbeat(heartbeat) => &heartbeat.group_id,
            GroupsRequest::Commit(commit) | GroupsRequest::CommitInTransaction(commit, _) => &commit.member.group,
            GroupsRequest::Offsets { group, .. } | GroupsRequest::Delete { group } => group,
            _ => return None,
        };
        self.groups.get(name)?.epoch.map(|_| name.as_str())
    }

    /// Handles a request that has an [`addressee`](Self::addressee). `is_taken` says that a consumer group has that name.
    pub fn request(
        &mut self,
        view: &View<'_>,
        state: &ShareGroups,
        is_taken: bool,
        ticket: Ticket,
        request: GroupsRequest,
    ) -> Vec<ShareAction> {
        let name = self.addressee(&request).unwrap_or_default().to_owned();
        let step = step(view, state, &name);
        let group = self.groups.entry(name.clone()).or_default();
        let applied = || state.groups.get(&name).map(|group| group.current(view.topics));
        let reply = match request {
            _ if name.is_empty() || name.len() > GROUP_ID_BYTES_MAX => Err(GroupError::InvalidGroupId),
            _ if is_taken && group.epoch.is_none() => Err(GroupError::GroupIdNotFound),
            GroupsRequest::Share(request) => call(group, &step, ticket, request.call, applied),
            GroupsRequest::Offsets { .. } => Ok(Some(GroupsReply::Offsets(applied().unwrap_or_default().offsets()))),
            GroupsRequest::Delete { .. } => group.delete().map(|()| Some(GroupsReply::Done)),
            GroupsRequest::Join(_) => Err(GroupError::InconsistentGroupProtocol),
            _ => Err(GroupError::GroupIdNotFound),
        };
        let mut actions = Vec::new();
        match reply.unwrap_or_else(|error| Some(GroupsReply::Refused(error))) {
            Some(reply) if group.changes.is_empty() || planted(Plant::ShareAcknowledgedEarly) => {
                actions.push(ShareAction::Answer(ticket, reply))
            }
            Some(reply) => group.changes.answers.push((ticket, reply)),
            None => {}
        }
        self.flush(&step, &name, &mut actions);
        actions
    }

    /// Wakes a group's waiters, and proposes its changes.
    fn flush(&mut self, step: &Step<'_>, name: &str, actions: &mut Vec<ShareAction>) {
        let group = self.groups.get_mut(name).expect("it was just changed");
        actions.extend(group.woken(step).into_iter().map(|ticket| ShareAction::Answer(ticket, GroupsReply::Done)));
        if step.settings.dead_letter_topic.is_none() && group.has_new_dead() {
            self.with_dead.insert(name.to_owned());
        }
        if !self.with_dead.is_empty() {
            actions.push(ShareAction::CatchUp);
        }
        if !group.changes.is_empty() {
            self.proposed += 1;
            let token = Token(FIRST_TOKEN + self.proposed);
            actions.push(ShareAction::Propose(token, group.command(name)));
            self.proposals.insert(token, (name.to_owned(), mem::take(&mut group.changes)));
        }
        if group.epoch.is_none() && group.waiters.is_empty() {
            self.groups.remove(name);
        }
    }

    /// The tables have all that was confirmed before `time`. Without a time that has failed, and the next tick asks again.
    pub fn caught_up(&mut self, view: &View<'_>, state: &ShareGroups, time: Option<Mono>) -> Vec<ShareAction> {
        let waiting = mem::take(&mut self.with_dead);
        let mut actions = Vec::new();
        let Some(time) = time else { return actions };
        for name in waiting {
            let step = step(view, state, &name);
            if let Some(group) = self.groups.get_mut(&name).filter(|_| step.settings.dead_letter_topic.is_none()) {
                group.drop_dead(time, &step.settings);
                if group.has_dead() {
                    self.with_dead.insert(name.clone());
                }
                self.flush(&step, &name, &mut actions);
            }
        }
        actions
    }

    #[must_use]
    pub fn has_proposed(&self, token: Token) -> bool {
        self.proposals.contains_key(&token)
    }

    pub fn applied(&mut self, token: Token) -> Vec<ShareAction> {
        let answers = self.proposals.remove(&token).into_iter().flat_map(|(_, changes)| changes.answers);
        answers.map(|(ticket, reply)| ShareAction::Answer(ticket, reply)).collect()
    }

    /// The log has not taken a proposal. Its changes go into the group's next one.
    pub fn refused(&mut self, token: Token) {
        if let Some((name, changes)) = self.proposals.remove(&token) {
            self.groups.entry(name).or_default().changes.merge(changes);
        }
    }

    pub fn tick(&mut self, view: &View<'_>, state: &ShareGroups) -> Vec<ShareAction> {
        let mut actions = Vec::new();
        if view.now.mono >= self.next_tick {
            self.next_tick = view.now.mono.plus(TICK);
            for name in self.groups.keys().cloned().collect::<Vec<_>>() {
                let step = step(view, state, &name);
                let group = self.groups.get_mut(&name).expect("it was just listed");
                group.expire(&step);
                if step.settings.dead_letter_topic.is_none() && group.has_dead() {
                    self.with_dead.insert(name.clone());
                }
                self.flush(&step, &name, &mut actions);
            }
        }
        actions
    }

    #[must_use]
    pub fn wake_at(&self) -> Option<Mono> {
        (!self.groups.is_empty()).then_some(self.next_tick)
    }

    /// Ends the leadership, and returns the tickets that have no answer.
    #[must_use]
    pub fn end(self) -> Vec<Ticket> {
        let changes =
            self.proposals.values().map(|(_, changes)| changes).chain(self.groups.values().map(|group| &group.changes));
        let waiters = self.groups.values().flat_map(|group| &group.waiters).map(|waiter| waiter.ticket);
        changes.flat_map(|changes| &changes.answers).map(|(ticket, _)| *ticket).chain(waiters).collect()
    }
}

/// The reply, or `None` if the ticket waits for records. Reads are answered from the `applied` state.
fn call(
    group: &mut LiveGroup,
    step: &Step<'_>,
    ticket: Ticket,
    call: ShareCall,
    applied: impl Fn() -> Option<super::ShareGroup>,
) -> Result<Option<GroupsReply>, GroupError> {
    Ok(Some(GroupsReply::Share(match call {
        ShareCall::Heartbeat(heartbeat) => group.heartbeat(step, heartbeat)?,
        ShareCall::Exchange(exchange) => ShareReply::Exchanged(group.exchange(step, &exchange)),
        ShareCall::Describe => ShareReply::Described(applied().ok_or(GroupError::GroupIdNotFound)?),
        ShareCall::DeadLetters => {
            let mut partitions: Vec<_> = applied().unwrap_or_default().partitions.into_iter().collect();
            partitions.retain_mut(|(_, progress)| {
                progress.pending.retain(|records| records.dead.is_some());
                !progress.pending.is_empty()
            });
            ShareReply::DeadLetters(partitions)
        }
        ShareCall::Await { member, offers, wait_ms } => {
            if offers.iter().any(|offer| group.has_available(step, &member, offer)) {
                return Ok(Some(GroupsReply::Done));
            }
            group.park(Waiter { ticket, member, offers, until: step.now.plus(Millis(wait_ms.into())) });
            return Ok(None);
        }
        ShareCall::Reset(topics) => return group.reset(step, &topics).map(|()| Some(GroupsReply::Done)),
        ShareCall::DeleteOffsets(topics) => {
            return group.delete_offsets(|topic| topics.contains(topic)).map(|()| Some(GroupsReply::Done));
        }
    })))
}
