//! How long offsets are kept (KIP-211).

use super::*;

const DAY: Millis = Millis(24 * 3_600_000);

/// Days pass, and the member sends its heartbeats.
fn days(world: &mut World, days: u64, member: Option<&Member>) {
    for _ in 0..days * DAY.0 / 1_200_000 {
        world.pass(Millis(1_200_000));
        if let Some(member) = member {
            assert_eq!(world.heartbeat(member), Ok(()));
        }
    }
}

fn patient(name: &str) -> Join {
    Join { session_timeout_ms: 1_800_000, ..consumer(name) }
}

#[test]
fn subscribed_topics_keep_theirs_while_the_group_lives() {
    let mut world = World::new();
    let [ann] = world.stable([patient("ann")]);
    world.commit(&ann, "orders", 7).expect("committed");
    world.commit(&ann, "bills", 7).expect("committed");
    days(&mut world, 6, Some(&ann));
    assert_eq!(world.offset("bills"), Some(7));
    days(&mut world, 2, Some(&ann));
    assert_eq!((world.offset("orders"), world.offset("bills")), (Some(7), None), "nobody reads the bills any more");
}

#[test]
fn an_unreadable_subscription_keeps_everything() {
    let mut world = World::new();
    let protocols = vec![Protocol { name: "own".into(), metadata: Bytes::from_static(b"my own format") }];
    let [ann] = world.stable([Join { protocols, ..patient("ann") }]);
    world.commit(&ann, "bills", 7).expect("committed");
    days(&mut world, 8, Some(&ann));
    assert_eq!(world.offset("bills"), Some(7));
}

#[test]
fn a_group_that_became_empty_keeps_them_for_seven_days() {
    let mut world = World::new();
    let [ann] = world.stable([patient("ann")]);
    world.commit(&ann, "orders", 7).expect("committed");
    days(&mut world, 8, Some(&ann));
    world.leave(&[&ann]);
    days(&mut world, 6, None);
    assert_eq!(world.offset("orders"), Some(7));
    days(&mut world, 2, None);
    assert_eq!((world.offset("orders"), world.state()), (None, None), "the group is gone as well");
}

#[test]
fn without_members_each_offset_has_its_own_seven_days() {
    let mut world = World::new();
    world.commit(&nobody(), "orders", 7).expect("committed");
    days(&mut world, 4, None);
    world.commit(&nobody(), "bills", 7).expect("committed");
    days(&mut world, 4, None);
    assert_eq!((world.offset("orders"), world.offset("bills")), (None, Some(7)));
}

#[test]
fn old_clients_say_how_long_theirs_are_kept() {
    let mut world = World::new();
    let expires = Some(world.now.wall.plus(DAY).0);
    let offset = CommittedOffset { offset: 7, leader_epoch: -1, metadata: String::new(), committed: 0, expires };
    let topics =
        vec![TopicCommit { topic: "orders".into(), topic_id: topic_id(1), partitions: BTreeMap::from([(0, offset)]) }];
    world.ask(GroupsRequest::Commit(Commit { member: nobody(), topics }));
    world.pass(Millis(DAY.0 - 1));
    assert_eq!(world.offset("orders"), Some(7));
    world.pass(Millis(1_200_000));
    assert_eq!(world.offset("orders"), None);
}

#[test]
fn topics_that_are_gone_lose_theirs() {
    let mut world = World::new();
    let [ann] = world.stable([patient("ann")]);
    world.commit(&ann, "orders", 7).expect("committed");
    world.topics.clear();
    world.pass(Millis(1_200_000));
    assert!(world.groups.topic_offsets(GROUP, "orders").is_none());
    assert_eq!(world.state(), Some(GroupState::Stable));
}

#[test]
fn a_topic_is_not_gone_for_a_node_whose_tables_may_be_old() {
    struct Uninformed;

    impl Topics for Uninformed {
        fn topic(&self, _: &str) -> Option<(TopicId, u32)> {
            None
        }

        fn is_informed(&self) -> bool {
            false
        }

        fn names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
            Box::new(std::iter::empty())
        }

        fn version(&self) -> u64 {
            0
        }
    }

    let mut world = World::new();
    world.commit(&nobody(), "orders", 7).expect("committed");
    let now = Now { mono: world.now.mono.plus(DAY), wall: world.now.wall.plus(DAY) };
    assert!(world.coordinator.tick(&View { topics: &Uninformed, now, ..*view!(world) }).is_empty());
}

/// Otherwise the deletion would come after the commit in the log.
#[test]
fn an_offset_that_is_just_committed_does_not_expire() {
    let mut world = World::new();
    world.commit(&nobody(), "orders", 7).expect("committed");
    days(&mut world, 6, None);
    world.pass(Millis(DAY.0 - 600_000));
    world.log_is_slow = true;
    world.ask_commit(&nobody(), "orders", 8);
    world.pass(Millis(1_200_000));
    world.apply();
    assert_eq!(world.offset("orders"), Some(8));
}

#[test]
fn a_large_check_is_done_in_steps() {
    let mut world = World::new();
    let topics: Vec<String> = (0..600).map(|number| format!("topic {number:03}")).collect();
    for topic in &topics {
        world.topics.insert(topic.clone(), (topic_id(5), 8));
        world.commit(&nobody(), topic, 7).expect("committed");
        world.commit(&Member { group: topic.clone(), ..nobody() }, topic, 7).expect("committed");
    }
    world.pass(Millis(7 * DAY.0 - 600_000));
    world.log_is_slow = true;
    let mut largest = 0;
    for _ in 0..1_300_000 / 50 {
        world.pass(Millis(50));
        largest = largest.max(world.log.len());
        world.apply();
    }
    assert!((1..=256).contains(&largest), "{largest}");
    world.pass(Millis(1_200_000));
    world.apply();
    assert_eq!(world.groups.iter().count(), 0);
    assert_eq!(world.groups.size(), 0);
}
