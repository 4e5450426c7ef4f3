//! What happens while the log is slow, takes no more, or gets another leader.

use super::*;

#[test]
fn a_next_leader_knows_who_may_still_own_what() {
    let mut world = World::new();
    let (mut ann, mut ben) = (reader("ann"), reader("ben"));
    world.settle(&mut [&mut ann]);
    world.beat(&mut ben).expect("joined");
    world.fail_over();
    world.beat(&mut ben).expect("well");
    assert_eq!(ben.owned(), "", "ann has not heard yet that she loses something");
    world.beat(&mut ann).expect("well");
    assert_eq!(ann.owned(), "1: 0 1 2 3");
    world.fail_over();
    world.beat(&mut ben).expect("well");
    assert_eq!(ben.owned(), "", "ann has not confirmed");
    world.beat(&mut ann).expect("well");
    world.beat(&mut ben).expect("well");
    assert_eq!(ben.owned(), "1: 4 5 6 7");
}

#[test]
fn nobody_hears_of_what_is_lost() {
    let mut world = World::new();
    let mut ann = reader("ann");
    world.log_is_slow = true;
    let ticket = world.ask(GroupsRequest::ConsumerHeartbeat(Box::new(ann.next_heartbeat())));
    assert!(world.waits(ticket));
    world.fail_over();
    assert_eq!(world.error(ticket), GroupError::NotCoordinator);
    world.log_is_slow = false;
    world.beat(&mut ann).expect("joined");
    assert_eq!(ann.epoch, 1);
}

#[test]
fn heartbeats_that_waited_are_written_together() {
    let mut world = World::new();
    world.log_is_slow = true;
    let readers: Vec<Consumer> = (0..100).map(|number| reader(&format!("reader {number}"))).collect();
    for reader in &readers {
        world.ask(GroupsRequest::ConsumerHeartbeat(Box::new(reader.next_heartbeat())));
    }
    world.apply_one();
    assert_eq!((world.answers.len(), world.log.len()), (1, 1));
    world.apply_one();
    assert_eq!((world.answers.len(), world.log.len()), (100, 0));
}

#[test]
fn a_repeated_leave_is_not_told_of_a_removal_that_the_log_refuses() {
    let mut world = World::new();
    let (mut ann, mut ben) = (reader("ann"), reader("ben"));
    world.settle(&mut [&mut ann, &mut ben]);
    world.log_is_slow = true;
    let leaves = [&ann, &ben, &ben].map(|it| ConsumerHeartbeat { member_epoch: -1, ..it.next_heartbeat() });
    let [_, _, repeated] = leaves.map(|leave| world.ask(GroupsRequest::ConsumerHeartbeat(Box::new(leave))));
    world.apply_one();
    world.refuse();
    assert_eq!(world.error(repeated), GroupError::Busy);
}

#[test]
fn what_the_log_refuses_has_not_happened() {
    let mut world = World::new();
    let (mut ann, mut ben) = (reader("ann"), reader("ben"));
    world.settle(&mut [&mut ann]);
    world.log_is_slow = true;
    let ticket = world.ask(GroupsRequest::ConsumerHeartbeat(Box::new(ben.next_heartbeat())));
    world.refuse();
    assert_eq!(world.error(ticket), GroupError::Busy);
    world.topics.insert("orders".into(), (topic_id(1), 9));
    world.pass(Millis(5_000));
    let ticket = world.ask(GroupsRequest::ConsumerHeartbeat(Box::new(ann.next_heartbeat())));
    world.refuse();
    assert_eq!(world.error(ticket), GroupError::Busy);
    world.log_is_slow = false;
    world.beat(&mut ann).expect("well");
    assert_eq!(ann.owned(), "1: 0 1 2 3 4 5 6 7 8", "the new partition is not forgotten");
    world.log_is_slow = true;
    world.pass(Millis(45_000));
    world.refuse();
    world.log_is_slow = false;
    world.pass(Millis(1_000));
    assert_eq!(world.beat(&mut ann), Err(GroupError::UnknownMemberId), "she was removed a little later");
    world.settle(&mut [&mut ben]);
}
