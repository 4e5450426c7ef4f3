//! Groups are moved from one protocol to the other while they run.

use super::*;
use crate::GroupKind;
use crate::subscription::{NamedPartitions, assignment, encode_assignment};

/// A stable classic group that reads `orders`: ann the first half, ben the second.
fn classic_group(world: &mut World) -> [Member; 2] {
    let tickets = ["ann", "ben"].map(|name| world.join(consumer(name)));
    world.pass(Millis(6_000));
    let members = tickets.map(|ticket| member(&world.joined(ticket), None));
    let shares = members.iter().zip([0..4, 4..8]).map(|(member, partitions)| Assigned {
        member: member.member.clone(),
        assignment: encode_assignment(&NamedPartitions::from([("orders", partitions.collect())])),
    });
    let assignments: Vec<Assigned> = shares.collect();
    for member in &members {
        let sync = Sync { member: member.clone(), assignments: assignments.clone(), ..Sync::default() };
        let ticket = world.ask(GroupsRequest::Sync(sync));
        world.synced(ticket);
    }
    members
}

/// A classic member gives up everything, joins again, and fetches what it is to read.
fn rejoin(world: &mut World, name: &str, member: &mut Member) -> Vec<i32> {
    let ticket = world.join(again(&consumer(name), member));
    let joined = world.joined(ticket);
    assert_eq!((joined.leader.as_str(), joined.protocol.as_str()), ("", "range"), "the coordinator assigns");
    member.generation = joined.generation;
    fetch(world, member)
}

fn fetch(world: &mut World, member: &Member) -> Vec<i32> {
    let ticket = world.sync(member, &[]);
    let share = world.synced(ticket);
    let share = assignment(&share).expect("an assignment");
    share.get("orders").into_iter().flatten().copied().collect()
}

fn kind(world: &mut World) -> GroupKind {
    let ticket = world.ask(GroupsRequest::List);
    let GroupsReply::Listed(listed) = world.answer(ticket) else { panic!("no list") };
    assert_eq!(listed.len(), 1, "{listed:?}");
    listed[0].kind
}

#[test]
fn the_first_member_of_the_newer_protocol_moves_a_group() {
    let mut world = World::new();
    let [mut ann, mut ben] = classic_group(&mut world);
    let mut carl = reader("carl");
    world.beat(&mut carl).expect("joined");
    assert_eq!((kind(&mut world), carl.owned().as_str()), (GroupKind::Consumer, ""));
    assert_eq!(world.commit(&ann, "orders", 7), Ok(()), "they go on");
    assert_eq!(world.heartbeat(&ann), Err(GroupError::RebalanceInProgress));
    assert_eq!(rejoin(&mut world, "ann", &mut ann), [0, 1, 2]);
    assert_eq!(rejoin(&mut world, "ben", &mut ben), [4, 5, 6]);
    assert_eq!((world.heartbeat(&ann), world.heartbeat(&ben)), (Ok(()), Ok(())));
    world.settle(&mut [&mut carl]);
    assert_eq!(carl.owned(), "1: 3 7");
}

#[test]
fn the_last_one_moves_it_back() {
    let mut world = World::new();
    let [mut ann, mut ben] = classic_group(&mut world);
    let mut carl = reader("carl");
    world.beat(&mut carl).expect("joined");
    for (name, member) in [("ann", &mut ann), ("ben", &mut ben)] {
        rejoin(&mut world, name, member);
    }
    world.leave_with(&mut carl, -1).expect("left");
    assert_eq!((kind(&mut world), world.state()), (GroupKind::Classic, Some(GroupState::PreparingRebalance)));
    world.fail_over();
    assert_eq!(world.heartbeat(&ann), Err(GroupError::RebalanceInProgress), "a next leader knows it too");
    assert_eq!(world.commit(&ann, "orders", 7), Ok(()));
    let tickets = [("ann", &ann), ("ben", &ben)].map(|(name, member)| world.join(again(&consumer(name), member)));
    world.complete([consumer("ann"), consumer("ben")], tickets);
    assert_eq!(world.state(), Some(GroupState::Stable));
}

#[test]
fn a_member_that_is_never_heard_of_again_moves_it_back_too() {
    let mut world = World::new();
    let [ann, _] = classic_group(&mut world);
    world.beat(&mut reader("carl")).expect("joined");
    world.pass(Millis(9_000));
    assert_eq!(world.heartbeat(&ann), Err(GroupError::RebalanceInProgress));
    for _ in 0..6 {
        world.pass(Millis(6_000));
        let _ = world.heartbeat(&ann);
    }
    assert_eq!(kind(&mut world), GroupKind::Classic);
}

#[test]
fn static_members_are_restarted_one_by_one() {
    let mut world = World::new();
    let join = |name: &str| Join { instance: Some(format!("{name}'s machine")), ..consumer(name) };
    let tickets = ["ann", "ben"].map(|name| world.join(join(name)));
    world.pass(Millis(6_000));
    for (ticket, name) in tickets.into_iter().zip(["ann", "ben"]) {
        let member = member(&world.joined(ticket), Some(&format!("{name}'s machine")));
        world.sync(&member, &[]);
    }
    let mut ann = reader("ann");
    ann.subscription.instance_id = Some("ann's machine".into());
    world.beat(&mut ann).expect("it takes the place of its former self");
    assert_eq!(world.groups.consumer_group(GROUP).expect("moved").members().len(), 2);
    // And back again.
    let ticket = world.join(join("ann"));
    assert_eq!(world.error(ticket), GroupError::UnknownMemberId, "the group is moved first");
    assert_eq!(kind(&mut world), GroupKind::Classic);
    let tickets = ["ann", "ben"].map(|name| world.join(join(name)));
    world.complete([join("ann"), join("ben")], tickets);
}

#[test]
fn a_classic_member_joins_a_moved_group() {
    let mut world = World::new();
    let mut ann = reader("ann");
    world.settle(&mut [&mut ann]);
    let ticket = world.join(Join { needs_member_id: true, ..consumer("ben") });
    let GroupError::MemberIdRequired { member } = world.error(ticket) else { panic!("no id") };
    let mut ben = Member { group: GROUP.into(), member, ..Member::default() };
    assert_eq!(rejoin(&mut world, "ben", &mut ben), [0; 0]);
    world.settle(&mut [&mut ann]);
    assert_eq!(world.heartbeat(&ben), Err(GroupError::RebalanceInProgress), "there is more for him");
    assert_eq!(rejoin(&mut world, "ben", &mut ben), [4, 5, 6, 7]);
    let ticket = world.join(Join { protocols: vec![protocol("other", &["orders"])], ..consumer("carl") });
    assert_eq!(world.error(ticket), GroupError::InconsistentGroupProtocol);
    let stale = Member { generation: ben.generation - 1, ..ben.clone() };
    assert_eq!(world.commit(&stale, "orders", 7), Err(GroupError::IllegalGeneration));
    let unknown = Member { member: "carl".into(), ..ben.clone() };
    assert_eq!(world.leave(&[&ben, &ann.member(), &unknown]), [None, None, Some(GroupError::UnknownMemberId)]);
}

#[test]
fn a_classic_member_has_to_join_in_time() {
    let mut world = World::new();
    let [ann, _] = classic_group(&mut world);
    let mut carl = reader("carl");
    world.beat(&mut carl).expect("joined");
    for _ in 0..12 {
        assert_eq!(world.heartbeat(&ann), Err(GroupError::RebalanceInProgress));
        world.pass(Millis(5_000));
        world.beat(&mut carl).expect("well");
    }
    assert_eq!(world.heartbeat(&ann), Err(GroupError::UnknownMemberId), "60 s were over");
    world.settle(&mut [&mut carl]);
    assert_eq!(carl.owned(), "1: 0 1 2 3 4 5 6 7");
}

#[test]
fn a_group_that_cannot_be_moved_goes_on() {
    let mut world = World::new();
    let [ann, _] = classic_group(&mut world);
    world.log_is_slow = true;
    let ticket = world.ask(GroupsRequest::ConsumerHeartbeat(Box::new(reader("carl").next_heartbeat())));
    world.refuse();
    assert_eq!(world.error(ticket), GroupError::Busy);
    world.log_is_slow = false;
    assert_eq!((world.heartbeat(&ann), kind(&mut world)), (Ok(()), GroupKind::Classic));

    let mut broken = reader("carl").subscription;
    broken.subscribed_topic_regex = Some("(".into());
    assert_eq!(world.refused(&broken), GroupError::InvalidRegularExpression);
    world.pass(Millis(10_000));
    assert_eq!(world.heartbeat(&ann), Err(GroupError::UnknownMemberId), "sessions end as ever");

    let mut world = World::new();
    let connect = Join { protocol_type: "connect".into(), ..consumer("ann") };
    world.stable([connect]);
    assert_eq!(world.beat(&mut reader("carl")), Err(GroupError::GroupIdNotFound));
    assert_eq!(world.state(), Some(GroupState::Stable));
}

#[test]
fn members_that_wait_for_others_join_the_moved_group() {
    let mut world = World::new();
    let [ann, _] = classic_group(&mut world);
    let (old, new) = (world.join(again(&consumer("ann"), &ann)), world.join(consumer("dan")));
    let mut carl = reader("carl");
    world.beat(&mut carl).expect("joined");
    assert_eq!(world.error(old), GroupError::RebalanceInProgress);
    assert_eq!(world.error(new), GroupError::UnknownMemberId, "he joins again as a new one");
}

#[test]
fn classic_members_take_over_after_the_last_member_has_left_twice() {
    let mut world = World::new();
    let mut carl = reader("carl");
    world.beat(&mut carl).expect("joined");
    world.leave_with(&mut carl, -1).expect("left");
    assert_eq!(world.leave_with(&mut carl, -1), Err(GroupError::UnknownMemberId));
    world.stable([consumer("ann"), consumer("ben")]);
    assert_eq!((kind(&mut world), world.state()), (GroupKind::Classic, Some(GroupState::Stable)));
}
