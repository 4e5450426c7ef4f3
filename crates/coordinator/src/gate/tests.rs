use std::collections::BTreeMap;

use base::{Millis, Now, Wall};

use super::*;
use crate::share::{Progress, ShareGroup, SharePartition};
use crate::{CommittedOffset, Groups, GroupsCommand, Settings, TopicCommit, Topics};

const OLD: TopicId = TopicId([1; 16]);
const NEW: TopicId = TopicId([2; 16]);

/// The tables know one topic, `t`.
struct Tables(TopicId);

impl Topics for Tables {
    fn topic(&self, name: &str) -> Option<(TopicId, u32)> {
        (name == "t").then_some((self.0, 1))
    }

    fn names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        Box::new(["t"].into_iter())
    }

    fn version(&self) -> u64 {
        0
    }
}

fn offsets_in(topic_id: TopicId) -> Vec<TopicCommit> {
    let offset = CommittedOffset { offset: 5, leader_epoch: -1, metadata: String::new(), committed: 0, expires: None };
    vec![TopicCommit { topic: "t".into(), topic_id, partitions: BTreeMap::from([(0, offset)]) }]
}

fn commit(group: &str, topic_id: TopicId) -> GroupsRequest {
    let member = Member { group: group.into(), ..Member::default() };
    GroupsRequest::Commit(Commit { member, topics: offsets_in(topic_id) })
}

fn read(group: &str) -> GroupsRequest {
    GroupsRequest::Offsets { group: group.into(), topics: None }
}

/// A new leader with the consumer group `g` and the share group `q`.
struct World {
    gate: Gate,
    tables: Tables,
    groups: Groups,
    shares: ShareGroups,
    now: Mono,
}

impl World {
    fn new(stored: TopicId, known: TopicId) -> World {
        let mut groups = Groups::default();
        groups.apply(GroupsCommand::Commit { group: "g".into(), topics: offsets_in(stored) });
        let place =
            (SharePartition { topic_id: stored, index: 0 }, Progress { topic: "t".into(), ..Progress::default() });
        let mut shares = ShareGroups::default();
        shares
            .groups
            .insert("q".into(), ShareGroup { partitions: [place].into_iter().collect(), ..ShareGroup::default() });
        World { gate: Gate::begin(Mono(5)), tables: Tables(known), groups, shares, now: Mono(5) }
    }

    /// Takes a step a second later, and names its actions.
    fn step(&mut self, step: impl FnOnce(&mut Gate, &View<'_>, &ShareGroups) -> Vec<GateAction>) -> Vec<&'static str> {
        self.now = self.now.plus(Millis(1_000));
        let now = Now { mono: self.now, wall: Wall(0) };
        let view = View { settings: Settings::DEFAULT, groups: &self.groups, topics: &self.tables, now };
        let name = |action| match action {
            GateAction::Pass(..) => "pass",
            GateAction::Refuse(_) => "refuse",
            GateAction::CatchUp => "catch up",
        };
        step(&mut self.gate, &view, &self.shares).into_iter().map(name).collect()
    }

    fn ask(&mut self, request: GroupsRequest) -> Vec<&'static str> {
        self.step(|gate, view, shares| gate.request(view, shares, Ticket(1), request))
    }

    fn caught_up(&mut self, time: Option<Mono>) -> Vec<&'static str> {
        self.step(|gate, view, _| gate.caught_up(view, time))
    }
}

#[test]
fn requests_about_known_topics_do_not_wait() {
    let mut world = World::new(OLD, OLD);
    for request in [read("g"), read("q"), commit("g", OLD), ShareCall::Describe.to("q")] {
        assert_eq!(world.ask(request), ["pass"]);
    }
}

#[test]
fn positions_in_an_unknown_topic_are_read_only_with_current_tables() {
    for request in [read("g"), read("q"), ShareCall::Describe.to("q")] {
        let mut world = World::new(NEW, OLD);
        assert_eq!(world.ask(request.clone()), ["catch up"]);
        assert_eq!(world.caught_up(None), ["refuse"]);
        assert_eq!(world.ask(request.clone()), ["catch up"]);
        assert_eq!(world.caught_up(Some(world.now)), ["pass"]);
        assert_eq!(world.ask(request), ["pass"], "the topic is known to be gone");
    }
}

#[test]
fn a_commit_by_old_tables_does_not_replace_the_offsets_in_the_new_topic() {
    let mut world = World::new(NEW, OLD);
    assert_eq!(world.ask(commit("g", OLD)), ["catch up"]);
    world.tables = Tables(NEW);
    assert_eq!(world.caught_up(Some(world.now)), ["refuse"]);
    assert_eq!(world.ask(commit("g", NEW)), ["pass"]);
}

#[test]
fn a_commit_in_the_new_topic_replaces_the_offsets_in_the_deleted_one() {
    let mut world = World::new(OLD, NEW);
    assert_eq!(world.ask(commit("g", NEW)), ["catch up"]);
    assert_eq!(world.caught_up(Some(world.now)), ["pass"]);
}

#[test]
fn an_unknown_id_waits_for_tables_that_are_newer_than_its_request_and_changes_keep_their_order() {
    let mut world = World::new(OLD, OLD);
    assert!(world.caught_up(Some(world.now)).is_empty());
    assert_eq!(world.ask(commit("other", NEW)), ["catch up"]);
    let asked = world.now;
    assert_eq!(world.ask(GroupsRequest::Delete { group: "other".into() }), ["catch up"]);
    assert_eq!(world.ask(ShareCall::Reset(offsets_in(NEW)).to("q")), ["catch up"]);
    assert_eq!(world.ask(commit("g", OLD)), ["pass"]);
    world.tables = Tables(NEW);
    assert_eq!(world.caught_up(Some(asked)), ["pass", "catch up"]);
    assert_eq!(world.gate.end().len(), 2);
}

#[test]
fn a_request_does_not_wait_long_for_tables_that_cannot_be_had() {
    let mut world = World::new(NEW, OLD);
    world.ask(read("g"));
    let due = world.now.plus(GATE_WAIT_MAX);
    assert_eq!(world.gate.wake_at(), Some(due));
    assert_eq!(world.gate.tick(due), [GateAction::Refuse(Ticket(1))]);
}

#[test]
fn an_idle_leader_informs_itself_and_ignores_the_answer_to_its_predecessor() {
    let mut world = World::new(OLD, NEW);
    world.caught_up(Some(Mono(4)));
    assert!(!world.gate.is_informed());
    let due = world.gate.wake_at().expect("a check is planned");
    assert_eq!(world.gate.tick(due), [GateAction::CatchUp]);
    world.caught_up(Some(due));
    assert!(world.gate.is_informed() && world.gate.wake_at().is_none());
}
