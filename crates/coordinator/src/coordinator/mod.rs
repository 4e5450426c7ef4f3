//! What the leader of a coordinator's replicas decides. Begins from the replicated state and ends with the leadership.
//!
//! While a group's record is on its way into the log, requests about that group wait in line, and nothing else happens to it.
//! So nobody is told anything that a next leader would not know. Commits are different: many may be under way at once.

mod consumer;
mod expiry;
mod group;
mod join;
mod members;
mod offsets;
mod subscribed;
mod sync;
#[cfg(test)]
mod tests;
mod transactional;
mod turn;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;

use auth::acl::Subject;
use base::{Mono, Now, TopicId};

use crate::limits::{COORDINATOR_BYTES_MAX, COORDINATOR_REQUESTS_MAX, GROUP_ID_BYTES_MAX};
use crate::{
    GroupError, GroupKind, Groups, GroupsCommand, GroupsReply, GroupsRequest, InTransaction, Join, Listed, Settings,
};
use consumer::{Draft, LiveConsumers};
use expiry::Expiry;
use group::{Group, millis};
use turn::{Answers, Then, Turn, Write};

/// Names whoever asked.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Ticket(pub u64);

/// Names a proposal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Token(pub u64);

/// What is to be done, in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Into the log. Once it is applied, [`Coordinator::applied`] is called with the token.
    Propose(Token, GroupsCommand),
    /// Each ticket gets exactly one answer.
    Answer(Ticket, GroupsReply),
}

/// The topics of the cluster, as far as this node knows them.
pub trait Topics {
    /// A topic's id and how many partitions it has.
    fn topic(&self, name: &str) -> Option<(TopicId, u32)>;

    /// Whether a topic in which a group has a position is certainly gone if it is not known. See [`Gate`](crate::Gate).
    fn is_informed(&self) -> bool {
        true
    }

    /// The settings of a share group.
    fn share_settings(&self, _group: &str) -> crate::share::ShareSettings {
        crate::share::ShareSettings::default()
    }

    /// Whether a job that is not paused keeps its offsets in this group. Such a job is no member, but counts as one.
    fn has_running_job(&self, _group: &str) -> bool {
        false
    }

    fn cluster_version(&self) -> base::ClusterVersion {
        base::ClusterVersion::NEWEST
    }

    /// The names of all topics.
    fn names(&self) -> Box<dyn Iterator<Item = &str> + '_>;

    /// Those of `names` that a member may describe.
    fn visible_to<'a>(&self, _subject: Option<&Subject>, names: &'a [String]) -> Vec<&'a String> {
        names.iter().collect()
    }

    /// Differs from what it was if a topic came, went, got more partitions or changed its visibility since.
    fn version(&self) -> u64;
}

/// What there is to see, all of one moment.
#[derive(Clone, Copy)]
pub struct View<'a> {
    pub settings: Settings,
    pub groups: &'a Groups,
    pub topics: &'a dyn Topics,
    pub now: Now,
}

/// See the module.
#[derive(Debug)]
pub struct Coordinator {
    member_ids: MemberIds,
    /// Classic groups that have members, or expect some. All others are in the tables alone.
    groups: BTreeMap<String, Group>,
    /// The same of groups of the newer protocol.
    consumers: BTreeMap<String, LiveConsumers>,
    /// What is being decided about one of them in this turn.
    draft: Option<Draft>,
    /// When to look at which group again.
    timers: BTreeSet<(Mono, String)>,
    proposals: BTreeMap<Token, Proposal>,
    proposed: u64,
    /// Groups whose record is on its way into the log, each with the requests that wait for it.
    held: BTreeMap<String, VecDeque<(Ticket, GroupsRequest)>>,
    answers: Answers,
    expiry: Expiry,
    /// What `groups` takes in memory.
    bytes: usize,
}

/// Gives out member ids.
#[derive(Debug)]
struct MemberIds {
    /// Of this leadership alone.
    seed: u64,
    given: u64,
}

/// What follows once a proposal is applied.
#[derive(Debug)]
enum Proposal {
    /// The group's record. Until then, the group is in `held`.
    Write { group: String, then: Then },
    /// The group is gone; held as well. Nobody waits if it has expired.
    Delete { group: String, ticket: Option<Ticket> },
    /// Changes of a group of the newer protocol, with the answers to those who wait. Held as well.
    Change { group: String, replies: Vec<(Ticket, GroupsReply)> },
    /// Offsets, with the answer to whoever waits.
    Offsets { group: String, answer: Option<(Ticket, GroupsReply)> },
    /// Offsets in a transaction.
    Transaction { group: String, ticket: Ticket, transaction: InTransaction },
    /// The end of a transaction. It names no group: the tables tell which ones have offsets of an open transaction.
    EndTransaction { ticket: Ticket },
}

impl Proposal {
    fn group(&self) -> Option<&str> {
        match self {
            Proposal::Write { group, .. }
            | Proposal::Delete { group, .. }
            | Proposal::Change { group, .. }
            | Proposal::Offsets { group, .. }
            | Proposal::Transaction { group, .. } => Some(group),
            Proposal::EndTransaction { .. } => None,
        }
    }
}

/// Tools delete and reset the groups that they are shown as empty.
fn shown_state(view: &View<'_>, group: &str, state: crate::GroupState) -> crate::GroupState {
    if state == crate::GroupState::Empty && view.topics.has_running_job(group) {
        crate::GroupState::Stable
    } else {
        state
    }
}

impl Coordinator {
    /// Whether a group has members or a write under way, even if the tables do not show it yet.
    #[must_use]
    pub fn is_forming(&self, group: &str) -> bool {
        self.groups.contains_key(group) || self.consumers.contains_key(group) || self.held.contains_key(group)
    }

    /// Takes over. Sessions start in full: nobody could send heartbeats meanwhile. `seed` makes member ids unique.
    #[must_use]
    pub fn begin(view: &View<'_>, seed: u64) -> Coordinator {
        let mut coordinator = Coordinator {
            member_ids: MemberIds { seed, given: 0 },
            groups: BTreeMap::new(),
            consumers: BTreeMap::new(),
            draft: None,
            timers: BTreeSet::new(),
            proposals: BTreeMap::new(),
            proposed: 0,
            held: BTreeMap::new(),
            answers: Answers::default(),
            expiry: Expiry::begin(view.now.mono),
            bytes: 0,
        };
        for (name, record) in view.groups.iter().filter(|(_, record)| !record.members.is_empty()) {
            coordinator.groups.insert(name.to_owned(), Group::restored(Some(record), view.now.mono));
            coordinator.settle(name);
        }
        for (name, group) in view.groups.consumer_groups().filter(|(_, group)| !group.members().is_empty()) {
            coordinator.consumers.insert(name.to_owned(), LiveConsumers::begin(group, view));
            coordinator.arm(name);
        }
        coordinator
    }

    /// Somebody asks for something.
    pub fn request(&mut self, view: &View<'_>, ticket: Ticket, request: GroupsRequest) -> Vec<Action> {
        if self.answers.open.len() >= COORDINATOR_REQUESTS_MAX {
            return vec![Action::Answer(ticket, GroupsReply::Refused(GroupError::Busy))];
        }
        self.answers.open.insert(ticket);
        self.handle(view, ticket, request);
        self.write_draft(view);
        mem::take(&mut self.answers.actions)
    }

    /// A proposal was applied: `view` shows its effect.
    pub fn applied(&mut self, view: &View<'_>, token: Token) -> Vec<Action> {
        match self.proposals.remove(&token) {
            Some(Proposal::Write { group, then }) => self.release(view, &group, |it| {
                it.with_group(view, &group, |group, turn| group.written(turn, then));
            }),
            Some(Proposal::Delete { group, ticket }) => {
                if let Some(ticket) = ticket {
                    self.answers.send(ticket, GroupsReply::Done);
                }
                self.release(view, &group, |it| it.settle(&group));
            }
            Some(Proposal::Change { group, replies }) => {
                self.release(view, &group, |it| it.changed(view, &group, replies));
            }
            Some(Proposal::Offsets { answer: Some((ticket, reply)), .. }) => self.answers.send(ticket, reply),
            // Offsets that came too late for their transaction are in the log, but have no effect.
            Some(Proposal::Transaction { ticket, transaction, .. }) if view.groups.is_over(&transaction) => {
                self.answers.refuse(ticket, GroupError::TransactionOver);
            }
            Some(Proposal::Transaction { ticket, .. } | Proposal::EndTransaction { ticket }) => {
                self.answers.send(ticket, GroupsReply::Done)
            }
            Some(Proposal::Offsets { answer: None, .. }) | None => {}
        }
        mem::take(&mut self.answers.actions)
    }

    /// A proposal was refused, because too much is under way. Nothing of it happens.
    pub fn refused(&mut self, view: &View<'_>, token: Token) -> Vec<Action> {
        match self.proposals.remove(&token) {
            Some(Proposal::Write { group, then }) => self.release(view, &group, |it| {
                it.with_group(view, &group, |group, turn| group.not_written(turn, then));
            }),
            Some(Proposal::Delete { group, ticket }) => {
                if let Some(ticket) = ticket {
                    self.answers.refuse(ticket, GroupError::Busy);
                }
                self.release(view, &group, |it| it.settle(&group));
            }
            Some(Proposal::Change { group, replies }) => {
                self.release(view, &group, |it| it.not_changed(view, &group, replies));
            }
            Some(Proposal::Offsets { answer: Some((ticket, _)), .. }) => self.answers.refuse(ticket, GroupError::Busy),
            Some(Proposal::Transaction { ticket, .. } | Proposal::EndTransaction { ticket }) => {
                self.answers.refuse(ticket, GroupError::Busy)
            }
            Some(Proposal::Offsets { answer: None, .. }) | None => {}
        }
        mem::take(&mut self.answers.actions)
    }

    /// Time has passed.
    pub fn tick(&mut self, view: &View<'_>) -> Vec<Action> {
        while let Some((at, name)) = self.timers.first().cloned()
            && at <= view.now.mono
        {
            self.timers.pop_first();
            if self.consumers.contains_key(&name) {
                self.tick_consumers(view, &name);
                continue;
            }
            if let Some(group) = self.groups.get_mut(&name) {
                group.wake_at = None;
            }
            self.with_group(view, &name, |group, turn| group.tick(turn));
        }
        self.expire(view);
        mem::take(&mut self.answers.actions)
    }

    /// When [`Coordinator::tick`] has something to do next.
    #[must_use]
    pub fn wake_at(&self) -> Option<Mono> {
        let group = self.timers.first().map(|(at, _)| *at);
        Some(group.map_or(self.expiry.next, |at| at.min(self.expiry.next)))
    }

    /// The leadership is over: whoever waits has to look for another coordinator.
    #[must_use]
    pub fn end(self) -> Vec<Ticket> {
        self.answers.open.into_iter().collect()
    }

    fn handle(&mut self, view: &View<'_>, ticket: Ticket, request: GroupsRequest) {
        // These can be decided together with others.
        let is_for_consumers = self.is_for_consumers(view, &request);
        if !is_for_consumers && !matches!(request, GroupsRequest::ConsumerHeartbeat(_)) {
            self.write_draft(view);
        }
        if let Some(held) = changes_group(&request).and_then(|group| self.held.get_mut(group)) {
            return held.push_back((ticket, request));
        }
        if is_for_consumers {
            return self.classic_request(view, ticket, request);
        }
        match request {
            // The job itself commits only in transactions.
            GroupsRequest::Commit(commit) if view.topics.has_running_job(&commit.member.group) => {
                self.answers.refuse(ticket, GroupError::UnknownMemberId);
            }
            GroupsRequest::Delete { group } | GroupsRequest::DeleteOffsets { group, .. }
                if view.topics.has_running_job(&group) =>
            {
                self.answers.refuse(ticket, GroupError::NonEmptyGroup);
            }
            GroupsRequest::Join(join) => self.join(view, ticket, join),
            GroupsRequest::Sync(sync) => {
                let group = sync.member.group.clone();
                self.with_group(view, &group, |group, turn| group.sync(turn, ticket, sync));
            }
            GroupsRequest::Heartbeat(member) => {
                self.with_group(view, &member.group, |group, turn| group.heartbeat(turn, ticket, &member));
            }
            GroupsRequest::Leave { group, members } => {
                self.with_group(view, &group, |group, turn| group.leave(turn, ticket, &members));
            }
            GroupsRequest::Commit(commit) => self.commit(view, ticket, commit, None),
            GroupsRequest::CommitInTransaction(commit, transaction) => {
                self.commit(view, ticket, commit, Some(transaction));
            }
            GroupsRequest::EndTransaction(marker) => self.end_transaction(view, ticket, marker),
            GroupsRequest::StableOffsets { group, topics } => {
                self.answers.send(ticket, transactional::stable_offsets(view, &group, topics));
            }
            GroupsRequest::Offsets { group, topics } => {
                self.answers.send(ticket, GroupsReply::Offsets(offsets::read(view, &group, topics)));
            }
            GroupsRequest::MemberOffsets { member, topics, stable } => {
                self.answers.send(ticket, offsets::of_member(view, &member, topics, stable));
            }
            // The engine passes these to the coordinator of share groups.
            GroupsRequest::Share(_) => self.answers.refuse(ticket, GroupError::GroupIdNotFound),
            GroupsRequest::List => self.answers.send(ticket, GroupsReply::Listed(self.list(view))),
            GroupsRequest::State => self.answers.send(ticket, GroupsReply::State(Box::new(view.groups.clone()))),
            GroupsRequest::Describe { group } => {
                let known = view.groups.group(&group).map(|record| Group::restored(Some(record), view.now.mono));
                let live = self.groups.get(&group).or(known.as_ref());
                let mut described = live.map(|group| Box::new(group.described()));
                if let Some(described) = &mut described {
                    described.state = shown_state(view, &group, described.state);
                }
                self.answers.send(ticket, GroupsReply::Described(described));
            }
            GroupsRequest::Delete { group } => self.delete(view, ticket, group),
            GroupsRequest::DeleteOffsets { group, topics } => self.delete_offsets(view, ticket, group, topics),
            GroupsRequest::ConsumerHeartbeat(heartbeat) => self.consumer_heartbeat(view, ticket, *heartbeat),
            GroupsRequest::ConsumerDescribe { group } => match view.groups.consumer_group(&group) {
                Some(group) => {
                    self.answers.send(ticket, GroupsReply::ConsumerDescribed(consumer::described(group)));
                }
                None => self.answers.refuse(ticket, GroupError::GroupIdNotFound),
            },
        }
    }

    /// Whether it makes sense by itself.
    fn check_join(join: &Join, settings: &Settings) -> Result<(), GroupError> {
        let timeout = millis(join.session_timeout_ms);
        if join.group.is_empty() || join.group.len() > GROUP_ID_BYTES_MAX {
            Err(GroupError::InvalidGroupId)
        } else if !(settings.session_timeout_min..=settings.session_timeout_max).contains(&timeout) {
            Err(GroupError::InvalidSessionTimeout)
        } else {
            Ok(())
        }
    }

    fn join(&mut self, view: &View<'_>, ticket: Ticket, join: Join) {
        let knows_member = self.groups.get(&join.group).is_some_and(|group| group.knows(&join));
        if let Err(error) = Coordinator::check_join(&join, &view.settings) {
            self.answers.refuse(ticket, error);
        } else if !knows_member && self.is_full(view) {
            self.answers.refuse(ticket, GroupError::Busy);
        } else {
            let group = join.group.clone();
            self.with_group(view, &group, |group, turn| group.join(turn, ticket, join));
        }
    }

    fn is_full(&self, view: &View<'_>) -> bool {
        self.bytes + view.groups.size() > COORDINATOR_BYTES_MAX
    }

    fn list(&self, view: &View<'_>) -> Vec<Listed> {
        let listed = |(name, group): (&str, &Group)| Listed {
            group: name.to_owned(),
            protocol_type: group.protocol_type.clone(),
            state: shown_state(view, name, group.state()),
            kind: GroupKind::Classic,
        };
        let consumers = view.groups.consumer_groups().filter(|(name, _)| !self.groups.contains_key(*name));
        let consumers = consumers.map(|(name, group)| consumer::listed(name, group));
        let written = view.groups.iter().filter(|(name, _)| !self.groups.contains_key(*name));
        let written = written.map(|(name, record)| listed((name, &Group::restored(Some(record), view.now.mono))));
        written.chain(self.groups.iter().map(|(name, group)| listed((name, group)))).chain(consumers).collect()
    }

    /// Does something with one group, and proposes what has to be written then.
    fn with_group(&mut self, view: &View<'_>, name: &str, act: impl FnOnce(&mut Group, &mut Turn<'_>)) {
        let emptied = view.groups.consumer_group(name).map(consumer::emptied);
        let applied = view.groups.group(name).or(emptied.as_ref());
        if !self.groups.contains_key(name) {
            self.groups.insert(name.to_owned(), Group::restored(applied, view.now.mono));
        }
        let Some(group) = self.groups.get_mut(name) else { return };
        let (answers, member_ids) = (&mut self.answers, &mut self.member_ids);
        let mut turn = Turn { now: view.now, settings: &view.settings, applied, answers, member_ids, write: None };
        act(group, &mut turn);
        if let Some(Write { record, then }) = turn.write {
            let put = GroupsCommand::Put { group: name.to_owned(), record };
            self.hold(name);
            self.propose(put, Proposal::Write { group: name.to_owned(), then });
        }
        self.settle(name);
    }

    fn propose(&mut self, command: GroupsCommand, proposal: Proposal) {
        self.proposed += 1;
        let token = Token(self.proposed);
        self.proposals.insert(token, proposal);
        self.answers.actions.push(Action::Propose(token, command));
    }

    /// From now on, requests about this group wait.
    fn hold(&mut self, group: &str) {
        self.held.insert(group.to_owned(), VecDeque::new());
    }

    /// The group goes on, and those who waited have their turns in order. One of them may make the rest wait again.
    fn release(&mut self, view: &View<'_>, name: &str, act: impl FnOnce(&mut Coordinator)) {
        let mut waiting = self.held.remove(name).unwrap_or_default();
        act(self);
        while let Some((ticket, request)) = waiting.pop_front() {
            self.handle(view, ticket, request);
        }
        self.write_draft(view);
    }

    /// Notes when to look at a group again, and forgets it if the tables say all.
    fn settle(&mut self, name: &str) {
        let held = self.held.contains_key(name);
        let Some(group) = self.groups.get_mut(name) else { return };
        let idle = group.is_idle() && !held;
        let wake_at = if held { None } else { group.deadline() };
        set_timer(&mut self.timers, name, &mut group.wake_at, wake_at);
        self.bytes -= mem::replace(&mut group.bytes, 0);
        if idle {
            self.groups.remove(name);
        } else {
            group.bytes = name.len() + group.size();
            self.bytes += group.bytes;
        }
    }
}

/// The group that a request may change, or whose members it depends on.
fn changes_group(request: &GroupsRequest) -> Option<&str> {
    match request {
        GroupsRequest::Join(join) => Some(&join.group),
        GroupsRequest::Sync(sync) => Some(&sync.member.group),
        GroupsRequest::Heartbeat(member) => Some(&member.group),
        GroupsRequest::Commit(commit) | GroupsRequest::CommitInTransaction(commit, _) => Some(&commit.member.group),
        GroupsRequest::Leave { group, .. }
        | GroupsRequest::Delete { group }
        | GroupsRequest::DeleteOffsets { group, .. } => Some(group),
        GroupsRequest::ConsumerHeartbeat(heartbeat) => Some(&heartbeat.group_id),
        GroupsRequest::Offsets { .. }
        | GroupsRequest::MemberOffsets { .. }
        | GroupsRequest::List
        | GroupsRequest::State
        | GroupsRequest::Share(_)
        | GroupsRequest::Describe { .. }
        | GroupsRequest::ConsumerDescribe { .. } => None,
        GroupsRequest::EndTransaction(_) | GroupsRequest::StableOffsets { .. } => None,
    }
}

/// Moves the timer of `name` to `at`, or cancels it. `armed` is where its owner keeps the time that is set.
pub(crate) fn set_timer(timers: &mut BTreeSet<(Mono, String)>, name: &str, armed: &mut Option<Mono>, at: Option<Mono>) {
    if *armed == at {
        return;
    }
    if let Some(earlier) = mem::replace(armed, at) {
        timers.remove(&(earlier, name.to_owned()));
    }
    if let Some(at) = at {
        timers.insert((at, name.to_owned()));
    }
}
