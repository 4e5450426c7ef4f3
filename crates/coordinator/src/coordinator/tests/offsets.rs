//! Who may commit, and what is kept.

use super::*;

#[test]
fn members_commit_with_their_generation() {
    let mut world = World::new();
    let [ann] = world.stable([consumer("ann")]);
    assert_eq!(world.commit(&ann, "orders", 7), Ok(()));
    assert_eq!(world.offset("orders"), Some(7));
    let earlier = Member { generation: 0, ..ann.clone() };
    assert_eq!(world.commit(&earlier, "orders", 8), Err(GroupError::IllegalGeneration));
    let stranger = Member { member: "ben".into(), ..ann.clone() };
    assert_eq!(world.commit(&stranger, "orders", 8), Err(GroupError::UnknownMemberId));
    let unknown = Member { group: "unknown".into(), ..ann };
    assert_eq!(world.commit(&unknown, "orders", 8), Err(GroupError::GroupIdNotFound));
    assert_eq!(world.offset("orders"), Some(7));
}

/// So do admin tools, and consumers that choose their partitions themselves.
#[test]
fn anybody_commits_while_a_group_has_no_members() {
    let mut world = World::new();
    assert_eq!(world.commit(&nobody(), "orders", 7), Ok(()));
    assert_eq!(world.state(), Some(GroupState::Empty));
    let [ann] = world.stable([consumer("ann")]);
    assert_eq!(world.commit(&nobody(), "orders", 8), Err(GroupError::UnknownMemberId));
    world.leave(&[&ann]);
    assert_eq!(world.commit(&nobody(), "orders", 9), Ok(()));
    assert_eq!(world.offset("orders"), Some(9));
}

/// Before they give up their partitions, members commit how far they have read.
#[test]
fn members_commit_while_others_join_and_not_while_they_sync() {
    let mut world = World::new();
    let [ann] = world.stable([consumer("ann")]);
    let ben = world.join(consumer("ben"));
    assert_eq!(world.commit(&ann, "orders", 7), Ok(()));
    let ticket = world.join(again(&consumer("ann"), &ann));
    let ann = member(&world.joined(ticket), None);
    world.joined(ben);
    assert_eq!(world.commit(&ann, "orders", 8), Err(GroupError::RebalanceInProgress));
}

#[test]
fn commits_keep_the_session_alive() {
    let mut world = World::new();
    let [ann] = world.stable([consumer("ann")]);
    for offset in 0..5 {
        world.pass(Millis(9_000));
        assert_eq!(world.commit(&ann, "orders", offset), Ok(()));
    }
}

#[test]
fn several_commits_are_under_way_at_once() {
    let mut world = World::new();
    let [ann] = world.stable([consumer("ann")]);
    world.log_is_slow = true;
    let tickets = [7, 8, 9].map(|offset| world.ask_commit(&ann, "orders", offset));
    assert_eq!(world.log.len(), 3);
    assert_eq!(world.offset("orders"), None, "nothing is told before it is applied");
    world.apply();
    for ticket in tickets {
        assert_eq!(done(world.answer(ticket)), Ok(()));
    }
    assert_eq!(world.offset("orders"), Some(9));
}

#[test]
fn offsets_of_an_earlier_topic_are_not_told() {
    let mut world = World::new();
    world.commit(&nobody(), "orders", 7).expect("committed");
    world.topics.insert("orders".into(), (topic_id(3), 8));
    assert_eq!(world.offset("orders"), None);
    let ticket = world.ask(GroupsRequest::Offsets { group: GROUP.into(), topics: None });
    assert_eq!(world.answer(ticket), GroupsReply::Offsets(BTreeMap::new()));
    world.commit(&nobody(), "orders", 1).expect("committed");
    assert_eq!(world.offset("orders"), Some(1));
}

#[test]
fn a_group_is_deleted_with_its_offsets() {
    let mut world = World::new();
    assert_eq!(world.delete(), Err(GroupError::GroupIdNotFound));
    let [ann] = world.stable([consumer("ann")]);
    world.commit(&ann, "orders", 7).expect("committed");
    assert_eq!(world.delete(), Err(GroupError::NonEmptyGroup));
    world.leave(&[&ann]);
    assert_eq!(world.delete(), Ok(()));
    assert_eq!((world.state(), world.offset("orders")), (None, None));
    assert_eq!(world.groups.size(), 0);
}

fn delete_offsets(world: &mut World, topics: &[&str]) -> Result<Vec<String>, GroupError> {
    let topics = topics.iter().map(|topic| ((*topic).to_owned(), vec![0])).collect();
    let ticket = world.ask(GroupsRequest::DeleteOffsets { group: GROUP.into(), topics });
    match world.answer(ticket) {
        GroupsReply::OffsetsDeleted(kept) => Ok(kept.into_keys().collect()),
        GroupsReply::Refused(error) => Err(error),
        reply => panic!("{reply:?}"),
    }
}

#[test]
fn offsets_of_subscribed_topics_are_not_deleted() {
    let mut world = World::new();
    assert_eq!(delete_offsets(&mut world, &["orders"]), Err(GroupError::GroupIdNotFound));
    let [ann] = world.stable([consumer("ann")]);
    world.commit(&ann, "orders", 7).expect("committed");
    world.commit(&ann, "bills", 7).expect("committed");
    assert_eq!(delete_offsets(&mut world, &["orders", "bills"]), Ok(vec!["orders".into()]));
    assert_eq!((world.offset("orders"), world.offset("bills")), (Some(7), None));
    world.leave(&[&ann]);
    assert_eq!(delete_offsets(&mut world, &["orders"]), Ok(vec![]));
    assert_eq!(world.offset("orders"), None);
}

#[test]
fn of_other_kinds_of_groups_nothing_is_known() {
    let mut world = World::new();
    world.stable([Join { protocol_type: "connect".into(), ..consumer("ann") }]);
    assert_eq!(delete_offsets(&mut world, &["bills"]), Err(GroupError::NonEmptyGroup));
}

#[test]
fn groups_are_listed_with_their_states() {
    let mut world = World::new();
    world.stable([consumer("ann")]);
    world.commit(&Member { group: "admin".into(), ..nobody() }, "orders", 7).expect("committed");
    world.join(Join { group: "workers".into(), protocol_type: "connect".into(), ..consumer("ben") });
    let ticket = world.ask(GroupsRequest::List);
    let GroupsReply::Listed(mut groups) = world.answer(ticket) else { panic!("no list") };
    groups.sort_by(|a, b| a.group.cmp(&b.group));
    let groups: Vec<_> = groups.iter().map(|it| (it.group.as_str(), it.protocol_type.as_str(), it.state)).collect();
    let expected = [
        ("admin", "", GroupState::Empty),
        (GROUP, "consumer", GroupState::Stable),
        ("workers", "connect", GroupState::PreparingRebalance),
    ];
    assert_eq!(groups, expected);
}
