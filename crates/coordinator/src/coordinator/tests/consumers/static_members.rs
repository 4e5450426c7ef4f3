//! Members with an instance id, which keep their partitions while they restart.

use super::*;

fn machine(member: &str) -> Consumer {
    let mut reader = reader(member);
    reader.subscription.instance_id = Some("ann's machine".into());
    reader
}

#[test]
fn its_partitions_wait_for_it() {
    let mut world = World::new();
    let (mut ann, mut ben) = (machine("ann"), reader("ben"));
    world.settle(&mut [&mut ann, &mut ben]);
    let before = ann.owned();
    world.leave_with(&mut ann, STATIC_MEMBER_AWAY).expect("away");
    let epoch = ben.epoch;
    world.settle(&mut [&mut ben]);
    let mut back = machine("ann again");
    world.beat(&mut back).expect("back");
    world.settle(&mut [&mut back, &mut ben]);
    assert_eq!((back.owned(), ben.epoch), (before, epoch), "nothing has changed for anybody");
    assert_eq!(world.beat(&mut ann), Err(GroupError::FencedInstanceId));
}

#[test]
fn a_heartbeat_that_has_waited_does_not_undo_its_leaving() {
    let mut world = World::new();
    let mut ann = machine("ann");
    world.settle(&mut [&mut ann]);
    world.log_is_slow = true;
    let leave = ConsumerHeartbeat { member_epoch: STATIC_MEMBER_AWAY, ..ann.next_heartbeat() };
    let rejoin = ConsumerHeartbeat { member_epoch: 0, ..machine("ann").next_heartbeat() };
    for heartbeat in [reader("ben").next_heartbeat(), rejoin, leave] {
        world.ask(GroupsRequest::ConsumerHeartbeat(Box::new(heartbeat)));
    }
    world.log_is_slow = false;
    world.apply();
    world.beat(&mut machine("ann again")).expect("its place is free");
}

#[test]
fn its_partitions_wait_no_longer_than_a_session() {
    let mut world = World::new();
    let (mut ann, mut ben) = (machine("ann"), reader("ben"));
    world.settle(&mut [&mut ann, &mut ben]);
    world.leave_with(&mut ann, STATIC_MEMBER_AWAY).expect("away");
    world.pass(Millis(44_000));
    world.beat(&mut ben).expect("well");
    assert_eq!(ben.owned.values().flatten().count(), 4);
    world.pass(Millis(1_000));
    world.settle(&mut [&mut ben]);
    assert_eq!(ben.owned.values().flatten().count(), 8);
}

#[test]
fn leaving_for_a_while_gives_up_what_was_to_be_given_up() {
    let mut world = World::new();
    let (mut ann, mut ben) = (machine("ann"), reader("ben"));
    ann.subscription.rebalance_timeout_ms = Some(10_000);
    world.settle(&mut [&mut ann]);
    world.beat(&mut ben).expect("joined");
    world.beat(&mut ann).expect("well");
    assert_eq!(ann.owned(), "1: 0 1 2 3");
    world.leave_with(&mut ann, STATIC_MEMBER_AWAY).expect("away");
    world.settle(&mut [&mut ben]);
    assert_eq!(ben.owned(), "1: 4 5 6 7");
    world.pass(Millis(40_000));
    let mut back = machine("ann again");
    world.settle(&mut [&mut back, &mut ben]);
    assert_eq!(back.owned(), "1: 0 1 2 3", "its session was not over");
}

#[test]
fn a_second_one_has_to_wait_until_the_first_has_left() {
    let mut world = World::new();
    let (mut ann, mut second) = (machine("ann"), machine("somebody else"));
    world.settle(&mut [&mut ann]);
    assert_eq!(world.beat(&mut second), Err(GroupError::UnreleasedInstanceId));
    let heartbeat = ConsumerHeartbeat { member_epoch: 1, ..second.subscription.clone() };
    assert_eq!(world.refused(&heartbeat), GroupError::FencedInstanceId);
    world.leave_with(&mut ann, STATIC_MEMBER_AWAY).expect("away");
    world.beat(&mut second).expect("joined");
    assert_eq!(second.owned(), "1: 0 1 2 3 4 5 6 7");
}
