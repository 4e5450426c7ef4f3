//! Who is a member, and what it gets.

use super::*;

#[test]
fn one_heartbeat_joins_and_gets_everything() {
    let mut world = World::new();
    let mut ann = reader("ann");
    assert_eq!(world.beat(&mut ann), Ok(()));
    assert_eq!((ann.epoch, ann.owned().as_str()), (1, "1: 0 1 2 3 4 5 6 7"));
}

#[test]
fn a_member_gets_partitions_only_once_they_are_given_up() {
    let mut world = World::new();
    let (mut ann, mut ben) = (reader("ann"), reader("ben"));
    world.beat(&mut ann).expect("joined");
    world.beat(&mut ben).expect("joined");
    assert_eq!((ben.epoch, ben.owned().as_str()), (2, ""), "ann still has them all");
    world.beat(&mut ann).expect("well");
    assert_eq!((ann.epoch, ann.owned().as_str()), (1, "1: 0 1 2 3"), "she is told to give some up");
    world.beat(&mut ben).expect("well");
    assert_eq!(ben.owned(), "", "she has not said yet that she did");
    world.beat(&mut ann).expect("well");
    assert_eq!(ann.epoch, 2);
    world.beat(&mut ben).expect("well");
    assert_eq!(ben.owned(), "1: 4 5 6 7");
}

#[test]
fn what_a_member_had_is_free_once_it_leaves() {
    let mut world = World::new();
    let (mut ann, mut ben) = (reader("ann"), reader("ben"));
    world.settle(&mut [&mut ann, &mut ben]);
    world.leave_with(&mut ann, -1).expect("left");
    world.beat(&mut ben).expect("well");
    assert_eq!(ben.owned(), "1: 0 1 2 3 4 5 6 7");
    world.leave_with(&mut ben, -1).expect("left");
    assert!(world.groups.consumer_group(GROUP).expect("written").members().is_empty());
}

#[test]
fn a_heartbeat_without_news_writes_nothing() {
    let mut world = World::new();
    let (mut ann, mut ben) = (reader("ann"), reader("ben"));
    world.settle(&mut [&mut ann, &mut ben]);
    world.log_is_slow = true;
    world.beat(&mut ann).expect("well");
    world.beat(&mut ben).expect("well");
    assert!(world.log.is_empty());
}

#[test]
fn the_assignment_is_told_if_it_changed_or_everything_was_said() {
    let mut world = World::new();
    let mut ann = reader("ann");
    world.settle(&mut [&mut ann]);
    assert_eq!(world.told(&ann.next_heartbeat()).assignment, None);
    let in_full = ConsumerHeartbeat { topic_partitions: Some(ann.owned.clone()), ..ann.subscription.clone() };
    let reply = world.told(&ConsumerHeartbeat { member_epoch: ann.epoch, ..in_full });
    assert_eq!(reply.assignment, Some(ann.owned.clone()));
    assert_eq!(reply.heartbeat_interval_ms, 5_000);
}

#[test]
fn who_joins_has_to_say_everything() {
    let mut world = World::new();
    let ann = reader("ann").subscription;
    for incomplete in [
        ConsumerHeartbeat { rebalance_timeout_ms: None, ..ann.clone() },
        ConsumerHeartbeat { subscribed_topic_names: None, ..ann.clone() },
        ConsumerHeartbeat { topic_partitions: None, ..ann.clone() },
        ConsumerHeartbeat { topic_partitions: Some(partitions(1, &[0])), ..ann.clone() },
        ConsumerHeartbeat { member_epoch: 3, member_id: String::new(), ..ann.clone() },
        ConsumerHeartbeat { member_epoch: -2, ..ann.clone() },
        ConsumerHeartbeat { member_epoch: -3, ..ann.clone() },
    ] {
        assert!(matches!(world.refused(&incomplete), GroupError::InvalidRequest { .. }), "{incomplete:?}");
    }
    let unnamed = ConsumerHeartbeat { group_id: String::new(), ..ann.clone() };
    assert_eq!(world.refused(&unnamed), GroupError::InvalidGroupId);
    let unknown = ConsumerHeartbeat { member_epoch: 3, ..ann.clone() };
    assert_eq!(world.refused(&unknown), GroupError::UnknownMemberId);
    world.told(&ann);
    let unknown = ConsumerHeartbeat { member_id: "ben".into(), ..unknown };
    assert_eq!(world.refused(&unknown), GroupError::UnknownMemberId);
}

#[test]
fn older_clients_are_given_an_id() {
    let mut world = World::new();
    let mut ann = reader("");
    world.beat(&mut ann).expect("joined");
    let id = ann.subscription.member_id.clone();
    assert!(!id.is_empty());
    world.beat(&mut ann).expect("well");
    assert_eq!(ann.subscription.member_id, id);
}

#[test]
fn members_can_change_their_minds() {
    let mut world = World::new();
    let mut ann = reader("ann");
    world.settle(&mut [&mut ann]);
    let names = Some(BTreeSet::from(["bills".into()]));
    let reply = world.told(&ConsumerHeartbeat { subscribed_topic_names: names, ..ann.next_heartbeat() });
    ann.on_reply(reply);
    assert_eq!(ann.owned(), "", "first it gives up the orders");
    world.settle(&mut [&mut ann]);
    assert_eq!(ann.owned(), "2: 0 1 2 3 4 5 6 7");
}

#[test]
fn a_group_is_full_at_some_point() {
    let mut world = World::new();
    for number in 0..base::limits::GROUP_MEMBERS_MAX {
        world.beat(&mut reader(&format!("reader {number}"))).expect("joined");
    }
    assert_eq!(world.beat(&mut reader("ann")), Err(GroupError::GroupMaxSizeReached));
    let known = reader("reader 5").subscription;
    assert!(world.told(&known).member_epoch > 0, "whoever is in it can join again");
}
