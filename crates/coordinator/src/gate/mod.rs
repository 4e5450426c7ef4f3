//! Holds back the requests that this node's tables could answer wrongly, until the tables are current.
//!
//! Offsets are stored with the id of their topic. If the tables have no topic with that id, then the topic is gone, or the tables
//! lag. The coordinators assume the first, and hide, replace or delete such offsets. The gate makes that assumption true: the
//! tables are brought up to date once in a leadership, and again before an id that they lack is stored.

use std::collections::VecDeque;

use base::{Mono, TopicId};

use crate::limits::{GATE_HELD_MAX, GATE_WAIT_MAX, TABLES_CHECK};
use crate::share::{ShareCall, ShareGroups};
use crate::{Commit, GroupsRequest, Member, Ticket, TopicPartitions, View};

#[derive(Debug)]
pub struct Gate {
    began: Mono,
    /// The tables have heard of every topic in which a group has a position.
    is_informed: bool,
    next_check: Mono,
    /// Each request has the time of its arrival.
    held: VecDeque<(Mono, Ticket, GroupsRequest)>,
}

#[derive(PartialEq, Eq, Debug)]
pub enum GateAction {
    /// The request goes on to its coordinator.
    Pass(Ticket, GroupsRequest),
    /// The client is told to try again.
    Refuse(Ticket),
    /// The node brings its tables up to date, unless it is doing so, and then calls [`Gate::caught_up`].
    CatchUp,
}

impl Gate {
    #[must_use]
    pub fn begin(now: Mono) -> Gate {
        let next_check = now.plus(TABLES_CHECK);
        Gate { began: now, is_informed: false, next_check, held: VecDeque::new() }
    }

    /// Whether the tables have been brought up to date in this leadership.
    #[must_use]
    pub fn is_informed(&self) -> bool {
        self.is_informed
    }

    #[must_use]
    pub fn wake_at(&self) -> Option<Mono> {
        let overdue = self.held.front().map(|(arrived, ..)| arrived.plus(GATE_WAIT_MAX));
        overdue.into_iter().chain((!self.is_informed).then_some(self.next_check)).min()
    }

    pub fn tick(&mut self, now: Mono) -> Vec<GateAction> {
        let overdue = self.held.partition_point(|(arrived, ..)| arrived.plus(GATE_WAIT_MAX) <= now);
        let mut actions = self.refuse(overdue);
        // The offsets of deleted topics must also expire on a coordinator that gets no doubtful request.
        if !self.is_informed && now >= self.next_check {
            self.next_check = now.plus(TABLES_CHECK);
            actions.push(GateAction::CatchUp);
        }
        actions
    }

    pub fn request(
        &mut self,
        view: &View<'_>,
        shares: &ShareGroups,
        ticket: Ticket,
        request: GroupsRequest,
    ) -> Vec<GateAction> {
        if !self.is_doubtful(view, shares, &request) && !self.follows_held_change(&request) {
            return vec![GateAction::Pass(ticket, request)];
        }
        let mut actions = vec![GateAction::CatchUp];
        // The end of a transaction must not overtake its offsets.
        if self.held.len() >= GATE_HELD_MAX || matches!(request, GroupsRequest::CommitInTransaction(..)) {
            actions.push(GateAction::Refuse(ticket));
        } else {
            self.held.push_back((view.now.mono, ticket, request));
        }
        actions
    }

    /// The tables have all that was confirmed before `time`. Without a time, the attempt has failed.
    pub fn caught_up(&mut self, view: &View<'_>, time: Option<Mono>) -> Vec<GateAction> {
        let Some(time) = time else { return self.refuse(self.held.len()) };
        self.is_informed |= time >= self.began;
        let covered = self.held.partition_point(|(arrived, ..)| *arrived <= time);
        let release = |(_, ticket, request)| match &request {
            GroupsRequest::Commit(commit) if is_outdated(view, commit) => GateAction::Refuse(ticket),
            _ => GateAction::Pass(ticket, request),
        };
        let mut actions = Vec::from_iter(self.held.drain(..covered).map(release));
        if !self.held.is_empty() {
            actions.push(GateAction::CatchUp);
        }
        actions
    }

    /// Ends the leadership, and returns the tickets that have no answer.
    #[must_use]
    pub fn end(self) -> Vec<Ticket> {
        self.held.into_iter().map(|(_, ticket, _)| ticket).collect()
    }

    fn refuse(&mut self, count: usize) -> Vec<GateAction> {
        self.held.drain(..count).map(|(_, ticket, _)| GateAction::Refuse(ticket)).collect()
    }

    /// Whether the outcome depends on a topic id that the tables lack.
    fn is_doubtful(&self, view: &View<'_>, shares: &ShareGroups, request: &GroupsRequest) -> bool {
        let is_informed = self.is_informed && view.topics.is_informed();
        let reads_unknown = |group, wanted| !is_informed && has_unknown(view, shares, group, wanted);
        match request {
            GroupsRequest::Commit(commit) | GroupsRequest::CommitInTransaction(commit, _) => {
                let replaces = |topic, id| !self.is_informed && has_other(view, &commit.member.group, topic, id);
                commit.topics.iter().any(|it| lacks(view, &it.topic, it.topic_id) || replaces(&it.topic, it.topic_id))
            }
            GroupsRequest::Offsets { group, topics }
            | GroupsRequest::StableOffsets { group, topics }
            | GroupsRequest::MemberOffsets { member: Member { group, .. }, topics, .. } => {
                reads_unknown(group, topics.as_ref())
            }
            GroupsRequest::Share(request) => match &request.call {
                ShareCall::Describe => reads_unknown(&request.group, None),
                ShareCall::Reset(topics) => topics.iter().any(|it| lacks(view, &it.topic, it.topic_id)),
                ShareCall::Exchange(exchange) => {
                    let has_begun =
                        |key| shares.groups.get(&request.group).is_some_and(|it| it.partitions.contains_key(key));
                    exchange
                        .offers
                        .iter()
                        .any(|it| lacks(view, &it.topic, it.partition.topic_id) && !has_begun(&it.partition))
                }
                _ => false,
            },
            _ => false,
        }
    }

    /// The changes of a group's positions keep their order.
    fn follows_held_change(&self, request: &GroupsRequest) -> bool {
        changer(request).is_some_and(|it| self.held.iter().any(|(.., held)| changer(held) == Some(it)))
    }
}

/// The group whose positions the request changes. The members of a share group do so independently, so the member is named too.
fn changer(request: &GroupsRequest) -> Option<(&str, Option<&str>)> {
    match request {
        GroupsRequest::Commit(commit) | GroupsRequest::CommitInTransaction(commit, _) => {
            Some((&commit.member.group, None))
        }
        GroupsRequest::Delete { group } | GroupsRequest::DeleteOffsets { group, .. } => Some((group, None)),
        GroupsRequest::Share(request) => match &request.call {
            ShareCall::Reset(_) | ShareCall::DeleteOffsets(_) => Some((&request.group, None)),
            ShareCall::Exchange(exchange) => Some((&request.group, Some(&exchange.member))),
            _ => None,
        },
        _ => None,
    }
}

fn lacks(view: &View<'_>, topic: &str, id: TopicId) -> bool {
    view.topics.topic(topic).is_none_or(|(known, _)| known != id)
}

/// Whether the group has offsets in another topic of that name. A commit would replace them all.
fn has_other(view: &View<'_>, group: &str, topic: &str, id: TopicId) -> bool {
    view.groups.topic_offsets(group, topic).is_some_and(|stored| stored.topic_id != id)
}

/// Whether the commit is for a deleted topic, and would replace the offsets in its successor.
fn is_outdated(view: &View<'_>, commit: &Commit) -> bool {
    commit.topics.iter().any(|it| view.topics.topic(&it.topic).is_some_and(|(known, _)| known != it.topic_id))
}

/// Whether the group has a position in a wanted topic that the tables lack.
fn has_unknown(view: &View<'_>, shares: &ShareGroups, group: &str, wanted: Option<&TopicPartitions>) -> bool {
    let committed = view.groups.offsets(group).map(|(topic, offsets)| (topic, offsets.topic_id));
    let queued = shares.groups.get(group).into_iter().flat_map(|group| &group.partitions);
    let mut stored = committed.chain(queued.map(|(key, progress)| (progress.topic.as_str(), key.topic_id)));
    stored.any(|(topic, id)| wanted.is_none_or(|wanted| wanted.contains_key(topic)) && lacks(view, topic, id))
}

#[cfg(test)]
mod tests;
