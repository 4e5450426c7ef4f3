//! What happens while the log is slow, takes no more, or gets another leader.

use super::*;
use crate::limits::{COORDINATOR_REQUESTS_MAX, GROUP_BYTES_MAX};
use crate::{GroupRecord, MemberRecord};

#[test]
fn a_stable_group_goes_on_after_a_failover() {
    let mut world = World::new();
    let [ann, ben] = world.stable([consumer("ann"), consumer("ben")]);
    world.fail_over();
    world.pass(Millis(9_999));
    assert_eq!(world.heartbeat(&ann), Ok(()));
    assert_eq!(world.commit(&ann, "orders", 7), Ok(()));
    let ticket = world.sync(&ben, &[]);
    assert_eq!(world.synced(ticket), share_of(&ben));
}

#[test]
fn a_join_phase_starts_again_after_a_failover() {
    let mut world = World::new();
    let [ann] = world.stable([consumer("ann")]);
    let ben = world.join(consumer("ben"));
    world.fail_over();
    assert_eq!(world.error(ben), GroupError::NotCoordinator);
    let (ben, ann) = (world.join(consumer("ben")), world.join(again(&consumer("ann"), &ann)));
    world.complete([consumer("ann"), consumer("ben")], [ann, ben]);
}

#[test]
fn nobody_hears_of_an_assignment_that_is_lost() {
    let mut world = World::new();
    let [ann] = world.stable([consumer("ann")]);
    let ticket = world.join(again(&consumer("ann"), &ann));
    let next = member(&world.joined(ticket), None);
    world.log_is_slow = true;
    let ticket = world.sync(&next, &[&next]);
    world.fail_over();
    assert_eq!(world.error(ticket), GroupError::NotCoordinator);
    assert_eq!(world.heartbeat(&next), Err(GroupError::IllegalGeneration));
    assert_eq!(world.heartbeat(&ann), Ok(()));
}

#[test]
fn requests_wait_in_line_while_their_group_is_written() {
    let mut world = World::new();
    let [ann] = world.stable([consumer("ann")]);
    world.log_is_slow = true;
    let leaving = Leaving { member: ann.member.clone(), instance: None };
    let left = world.ask(GroupsRequest::Leave { group: GROUP.into(), members: vec![leaving] });
    let heartbeat = world.ask(GroupsRequest::Heartbeat(ann));
    let join = world.join(Join { needs_member_id: true, ..consumer("ben") });
    let other = world.join(Join { group: "others".into(), needs_member_id: true, ..consumer("ben") });
    assert!(world.waits(left) && world.waits(heartbeat) && world.waits(join));
    assert!(!world.waits(other), "other groups go on");
    world.apply();
    assert_eq!(world.answer(left), GroupsReply::Left(vec![None]));
    assert_eq!(world.error(heartbeat), GroupError::UnknownMemberId);
    assert!(matches!(world.error(join), GroupError::MemberIdRequired { .. }));
}

#[test]
fn a_refused_assignment_can_be_sent_again() {
    let mut world = World::new();
    let (ann, ben) = (world.join(consumer("ann")), world.join(consumer("ben")));
    world.pass(Millis(6_000));
    let (ann, ben) = (member(&world.joined(ann), None), member(&world.joined(ben), None));
    world.log_is_slow = true;
    let follower = world.sync(&ben, &[]);
    let leader = world.sync(&ann, &[&ann, &ben]);
    world.refuse();
    assert_eq!(world.error(leader), GroupError::Busy);
    assert!(world.waits(follower));
    let ticket = world.join(again(&consumer("ann"), &ann));
    assert_eq!(world.joined(ticket).generation, 1, "the same generation");
    let leader = world.sync(&ann, &[&ann, &ben]);
    world.apply();
    assert_eq!(world.synced(leader), share_of(&ann));
    assert_eq!(world.synced(follower), share_of(&ben));
}

#[test]
fn an_empty_group_is_written_later_if_the_log_is_full() {
    let mut world = World::new();
    world.stable([consumer("ann")]);
    world.log_is_slow = true;
    world.pass(SESSION);
    world.refuse();
    assert_eq!(world.groups.group(GROUP).expect("written").members.len(), 1);
    world.pass(Millis(1_000));
    world.apply();
    assert_eq!(world.groups.group(GROUP).expect("written").members.len(), 0);
    assert_eq!(world.state(), Some(GroupState::Empty));
}

#[test]
fn other_refusals_are_told() {
    let mut world = World::new();
    let ben = Join { instance: Some("ben's machine".into()), ..consumer("ben") };
    let [ann, back] = world.stable([consumer("ann"), ben.clone()]);
    world.log_is_slow = true;
    let commit = world.ask_commit(&ann, "orders", 7);
    let join = world.join(ben);
    world.refuse();
    assert_eq!(world.error(commit), GroupError::Busy);
    assert_eq!(world.error(join), GroupError::Busy);
    assert_eq!(world.heartbeat(&back), Ok(()), "its place is still its own");
    assert_eq!(world.offset("orders"), None);
}

#[test]
fn too_many_waiting_requests_are_refused() {
    let mut world = World::new();
    world.log_is_slow = true;
    for _ in 0..COORDINATOR_REQUESTS_MAX {
        world.ask_commit(&nobody(), "orders", 7);
    }
    assert_eq!(world.commit(&nobody(), "orders", 7), Err(GroupError::Busy));
    world.apply();
    world.log_is_slow = false;
    assert_eq!(world.commit(&nobody(), "orders", 7), Ok(()));
}

#[test]
fn member_ids_are_never_given_twice() {
    let mut world = World::new();
    let mut ids = BTreeSet::new();
    for _ in 0..3 {
        for _ in 0..3 {
            let ticket = world.join(Join { needs_member_id: true, ..consumer("ann") });
            let GroupError::MemberIdRequired { member } = world.error(ticket) else { panic!("no id") };
            assert!(ids.insert(member));
        }
        world.fail_over();
    }
}

#[test]
fn what_is_too_large_for_the_log_is_refused() {
    let mut world = World::new();
    let large = |size| Bytes::from(vec![0; size]);
    let protocols = vec![Protocol { name: "range".into(), metadata: large(GROUP_BYTES_MAX) }];
    let ticket = world.join(Join { protocols, ..consumer("ann") });
    assert_eq!(world.error(ticket), GroupError::GroupMaxSizeReached);

    let ticket = world.join(consumer("ann"));
    world.pass(Millis(3_000));
    let ann = member(&world.joined(ticket), None);
    let assignments = vec![Assigned { member: ann.member.clone(), assignment: large(GROUP_BYTES_MAX) }];
    let ticket = world.ask(GroupsRequest::Sync(Sync { member: ann.clone(), assignments, ..Sync::default() }));
    assert_eq!(world.error(ticket), GroupError::GroupMaxSizeReached);
    let ticket = world.sync(&ann, &[&ann]);
    assert_eq!(world.synced(ticket), share_of(&ann), "a smaller one is taken");
}

#[test]
fn a_full_coordinator_takes_nothing_new() {
    let mut world = World::new();
    let [ann] = world.stable([consumer("ann")]);
    world.commit(&ann, "orders", 7).expect("committed");
    for number in 0..=COORDINATOR_BYTES_MAX / GROUP_BYTES_MAX {
        let member = MemberRecord { metadata: Bytes::from(vec![0; GROUP_BYTES_MAX]), ..MemberRecord::default() };
        let record = GroupRecord { members: BTreeMap::from([("member".into(), member)]), ..GroupRecord::default() };
        world.groups.apply(GroupsCommand::Put { group: format!("group {number}"), record });
    }
    let ticket = world.join(consumer("ben"));
    assert_eq!(world.error(ticket), GroupError::Busy);
    assert_eq!(world.commit(&ann, "bills", 7), Err(GroupError::Busy));
    assert_eq!(world.commit(&ann, "orders", 8), Ok(()), "what is there already goes on");
    let ticket = world.join(again(&consumer("ann"), &ann));
    assert_eq!(world.joined(ticket).generation, 2);
}
