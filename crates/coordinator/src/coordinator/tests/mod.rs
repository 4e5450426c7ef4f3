//! Each rule of classic groups as a story. `World` is what surrounds a coordinator: tables, a log, a clock, and clients.

use std::collections::{BTreeMap, VecDeque};

use base::{Millis, Mono, Now, TopicId, Wall};
use bytes::Bytes;

use super::*;
use crate::subscription::encoded;
use crate::{Assigned, Commit, CommittedOffset, GroupState, Joined, Leaving, Member, Protocol, Sync, TopicCommit};

/// `world.view()` would borrow the coordinator as well.
macro_rules! view {
    ($world:expr) => {
        &View { settings: $world.settings, groups: &$world.groups, topics: &$world.topics, now: $world.now }
    };
}

mod consumers;
mod expiry;
mod invariants;
mod joining;
mod offsets;
mod owners;
mod random;
mod random_consumers;
mod sessions;
mod settings;
mod static_members;
mod syncing;
mod transactional;
mod writing;

const GROUP: &str = "readers";
const SESSION: Millis = Millis(10_000);
const REBALANCE: Millis = Millis(60_000);

struct World {
    settings: Settings,
    groups: Groups,
    topics: BTreeMap<String, (TopicId, u32)>,
    now: Now,
    coordinator: Coordinator,
    /// Proposed and not applied yet.
    log: VecDeque<(Token, GroupsCommand)>,
    /// Entries are applied only by [`World::apply`].
    log_is_slow: bool,
    answers: BTreeMap<Ticket, GroupsReply>,
    asked: u64,
    leaderships: u64,
    invariants: invariants::Invariants,
}

/// Each with its number of partitions.
impl Topics for BTreeMap<String, (TopicId, u32)> {
    fn topic(&self, name: &str) -> Option<(TopicId, u32)> {
        self.get(name).copied()
    }

    fn names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        Box::new(self.keys().map(String::as_str))
    }

    fn version(&self) -> u64 {
        let parts = self.values().flat_map(|(TopicId(id), count)| [u64::from(id[0]), u64::from(*count)]);
        base::hash64(&parts.collect::<Vec<_>>())
    }
}

impl World {
    fn new() -> World {
        let topics = BTreeMap::from([("orders".into(), (topic_id(1), 8)), ("bills".into(), (topic_id(2), 8))]);
        let now = Now { mono: Mono(1_000_000_000), wall: Wall(1_700_000_000_000) };
        let groups = Groups::default();
        let coordinator =
            Coordinator::begin(&View { settings: Settings::DEFAULT, groups: &groups, topics: &topics, now }, 1);
        World {
            settings: Settings::DEFAULT,
            groups,
            topics,
            now,
            coordinator,
            log: VecDeque::new(),
            log_is_slow: false,
            answers: BTreeMap::new(),
            asked: 0,
            leaderships: 1,
            invariants: invariants::Invariants::default(),
        }
    }

    fn ask(&mut self, request: GroupsRequest) -> Ticket {
        self.asked += 1;
        let ticket = Ticket(self.asked);
        self.invariants.asked(ticket, request.clone(), self.now.mono);
        let actions = self.coordinator.request(view!(self), ticket, request);
        self.carry_out(actions);
        ticket
    }

    fn carry_out(&mut self, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Propose(token, command) => self.log.push_back((token, command)),
                Action::Answer(ticket, reply) => self.answered(ticket, reply),
            }
        }
        if !self.log_is_slow {
            self.apply();
        }
    }

    fn answered(&mut self, ticket: Ticket, reply: GroupsReply) {
        self.invariants.answered(&self.groups, self.leaderships, ticket, &reply);
        self.answers.insert(ticket, reply);
    }

    /// The log takes everything that was proposed.
    fn apply(&mut self) {
        while !self.log.is_empty() {
            self.apply_one();
        }
    }

    fn apply_one(&mut self) {
        let Some((token, command)) = self.log.pop_front() else { return };
        self.invariants.applies(&self.groups, &command);
        self.groups.apply(command);
        let actions = self.coordinator.applied(view!(self), token);
        self.carry_out(actions);
    }

    /// The log refuses what was proposed.
    fn refuse(&mut self) {
        for (token, _) in std::mem::take(&mut self.log) {
            let actions = self.coordinator.refused(view!(self), token);
            self.carry_out(actions);
        }
    }

    /// Time passes, and the coordinator is woken whenever it wants to be.
    fn pass(&mut self, span: Millis) {
        let end = self.now.mono.plus(span);
        while let Some(at) = self.coordinator.wake_at()
            && at <= end
        {
            self.set_time(at.max(self.now.mono));
            let actions = self.coordinator.tick(view!(self));
            self.carry_out(actions);
            assert!(self.coordinator.wake_at().is_none_or(|next| next > at), "it wakes up for nothing");
        }
        self.set_time(end);
    }

    fn set_time(&mut self, mono: Mono) {
        self.now.wall = self.now.wall.plus(mono.since(self.now.mono));
        self.now.mono = mono;
    }

    /// Another node leads. What was not in the log by then is lost.
    fn fail_over(&mut self) {
        self.log.clear();
        self.leaderships += 1;
        let next = Coordinator::begin(view!(self), self.leaderships);
        for ticket in std::mem::replace(&mut self.coordinator, next).end() {
            self.answered(ticket, GroupsReply::Refused(GroupError::NotCoordinator));
        }
    }

    fn waits(&self, ticket: Ticket) -> bool {
        !self.answers.contains_key(&ticket)
    }

    #[track_caller]
    fn answer(&mut self, ticket: Ticket) -> GroupsReply {
        self.answers.remove(&ticket).expect("an answer")
    }

    #[track_caller]
    fn error(&mut self, ticket: Ticket) -> GroupError {
        match self.answer(ticket) {
            GroupsReply::Refused(error) => error,
            reply => panic!("{reply:?}"),
        }
    }

    #[track_caller]
    fn joined(&mut self, ticket: Ticket) -> Joined {
        match self.answer(ticket) {
            GroupsReply::Joined(joined) => joined,
            reply => panic!("{reply:?}"),
        }
    }

    /// What the member is told to read.
    #[track_caller]
    fn synced(&mut self, ticket: Ticket) -> Bytes {
        match self.answer(ticket) {
            GroupsReply::Synced(synced) => synced.assignment,
            reply => panic!("{reply:?}"),
        }
    }

    fn join(&mut self, join: Join) -> Ticket {
        self.ask(GroupsRequest::Join(join))
    }

    /// The leader names a share for each member; others send none.
    fn sync(&mut self, member: &Member, shares: &[&Member]) -> Ticket {
        let share = |of: &&Member| Assigned { member: of.member.clone(), assignment: share_of(of) };
        let assignments = shares.iter().map(share).collect();
        self.ask(GroupsRequest::Sync(Sync { member: member.clone(), assignments, ..Sync::default() }))
    }

    fn heartbeat(&mut self, member: &Member) -> Result<(), GroupError> {
        let ticket = self.ask(GroupsRequest::Heartbeat(member.clone()));
        done(self.answer(ticket))
    }

    fn leave(&mut self, members: &[&Member]) -> Vec<Option<GroupError>> {
        let leaving = |member: &&Member| Leaving { member: member.member.clone(), instance: member.instance.clone() };
        let members = members.iter().map(leaving).collect();
        let ticket = self.ask(GroupsRequest::Leave { group: GROUP.into(), members });
        match self.answer(ticket) {
            GroupsReply::Left(results) => results,
            reply => panic!("{reply:?}"),
        }
    }

    fn ask_commit(&mut self, member: &Member, topic: &str, offset: i64) -> Ticket {
        let offset = CommittedOffset {
            offset,
            leader_epoch: -1,
            metadata: String::new(),
            committed: self.now.wall.0,
            expires: None,
        };
        let topic_id = self.topics.get(topic).map_or(topic_id(99), |(id, _)| *id);
        let topics = vec![TopicCommit { topic: topic.into(), topic_id, partitions: BTreeMap::from([(0, offset)]) }];
        self.ask(GroupsRequest::Commit(Commit { member: member.clone(), topics }))
    }

    fn commit(&mut self, member: &Member, topic: &str, offset: i64) -> Result<(), GroupError> {
        let ticket = self.ask_commit(member, topic, offset);
        done(self.answer(ticket))
    }

    /// What is committed of partition 0.
    fn offset(&mut self, topic: &str) -> Option<i64> {
        let topics = Some(BTreeMap::from([(topic.to_owned(), vec![0])]));
        let ticket = self.ask(GroupsRequest::Offsets { group: GROUP.into(), topics });
        match self.answer(ticket) {
            GroupsReply::Offsets(topics) => topics.get(topic)?.partitions.get(&0).map(|committed| committed.offset),
            reply => panic!("{reply:?}"),
        }
    }

    fn state(&mut self) -> Option<GroupState> {
        let ticket = self.ask(GroupsRequest::Describe { group: GROUP.into() });
        match self.answer(ticket) {
            GroupsReply::Described(group) => group.map(|group| group.state),
            reply => panic!("{reply:?}"),
        }
    }

    fn delete(&mut self) -> Result<(), GroupError> {
        let ticket = self.ask(GroupsRequest::Delete { group: GROUP.into() });
        done(self.answer(ticket))
    }

    /// A stable group of these members. The first one leads.
    fn stable<const N: usize>(&mut self, joins: [Join; N]) -> [Member; N] {
        let tickets = joins.clone().map(|join| self.join(join));
        self.pass(Millis(6_000));
        self.complete(joins, tickets)
    }

    /// The join phase is over: everybody gets a share.
    #[track_caller]
    fn complete<const N: usize>(&mut self, joins: [Join; N], tickets: [Ticket; N]) -> [Member; N] {
        let joined = tickets.map(|ticket| self.joined(ticket));
        let mut instances = joins.into_iter().map(|join| join.instance);
        let leads = joined.each_ref().map(|joined| joined.leader == joined.member);
        let members = joined.map(|joined| member(&joined, instances.next().flatten().as_deref()));
        let shares: Vec<&Member> = members.iter().collect();
        let tickets: Vec<Ticket> = members
            .iter()
            .zip(leads)
            .map(|(member, leads)| self.sync(member, if leads { &shares } else { &[] }))
            .collect();
        for (member, ticket) in members.iter().zip(tickets) {
            assert_eq!(self.synced(ticket), share_of(member));
        }
        members
    }
}

fn topic_id(number: u8) -> TopicId {
    TopicId([number; 16])
}

fn share_of(member: &Member) -> Bytes {
    format!("share of {}", member.member).into()
}

/// A consumer of `orders` that wants to join.
fn consumer(name: &str) -> Join {
    Join {
        group: GROUP.into(),
        client_id: name.into(),
        client_host: "10.0.0.1".into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: "consumer".into(),
        protocols: vec![protocol("range", &["orders"])],
        can_skip_assignment: true,
        ..Join::default()
    }
}

fn protocol(name: &str, topics: &[&str]) -> Protocol {
    Protocol { name: name.into(), metadata: encoded(topics) }
}

/// The same one, with the id that it has been given.
fn again(join: &Join, member: &Member) -> Join {
    Join { member: member.member.clone(), ..join.clone() }
}

fn member(joined: &Joined, instance: Option<&str>) -> Member {
    Member {
        group: GROUP.into(),
        generation: joined.generation,
        member: joined.member.clone(),
        instance: instance.map(str::to_owned),
    }
}

/// Somebody who commits without being in the group.
fn nobody() -> Member {
    Member { group: GROUP.into(), generation: -1, ..Member::default() }
}

fn done(reply: GroupsReply) -> Result<(), GroupError> {
    match reply {
        GroupsReply::Done => Ok(()),
        GroupsReply::Refused(error) => Err(error),
        reply => panic!("{reply:?}"),
    }
}
