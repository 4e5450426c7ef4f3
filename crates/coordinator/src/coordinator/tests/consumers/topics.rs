//! What members are subscribed to, and who assigns it.

use super::*;

#[test]
fn new_partitions_and_topics_are_noticed() {
    let mut world = World::new();
    let mut ann = reader("ann");
    ann.subscription.subscribed_topic_names = Some(BTreeSet::from(["orders".into(), "later".into()]));
    world.settle(&mut [&mut ann]);
    world.topics.insert("orders".into(), (topic_id(1), 9));
    world.topics.insert("later".into(), (topic_id(3), 2));
    world.topics.insert("others".into(), (topic_id(4), 2));
    world.pass(Millis(5_000));
    world.settle(&mut [&mut ann]);
    assert_eq!(ann.owned(), "1: 0 1 2 3 4 5 6 7 8, 3: 0 1");
    world.topics.remove("orders");
    world.pass(Millis(5_000));
    world.settle(&mut [&mut ann]);
    assert_eq!(ann.owned(), "3: 0 1");
}

#[test]
fn topics_that_change_unnoticed_by_the_former_leader_are_noticed() {
    let mut world = World::new();
    let mut ann = reader("ann");
    world.settle(&mut [&mut ann]);
    world.topics.insert("orders".into(), (topic_id(1), 9));
    world.fail_over();
    world.settle(&mut [&mut ann]);
    assert_eq!(ann.owned(), "1: 0 1 2 3 4 5 6 7 8");
}

#[test]
fn patterns_have_to_match_whole_names() {
    let mut world = World::new();
    world.topics.insert("orders-eu".into(), (topic_id(3), 1));
    world.topics.insert("my-orders".into(), (topic_id(4), 1));
    let mut ann = reader("ann");
    ann.subscription.subscribed_topic_names = None;
    ann.subscription.subscribed_topic_regex = Some("orders.*".into());
    world.settle(&mut [&mut ann]);
    assert_eq!(ann.owned(), "1: 0 1 2 3 4 5 6 7, 3: 0");
    world.topics.insert("orders-us".into(), (topic_id(5), 1));
    world.pass(Millis(5_000));
    world.settle(&mut [&mut ann]);
    assert_eq!(ann.owned(), "1: 0 1 2 3 4 5 6 7, 3: 0, 5: 0");
}

#[test]
fn broken_patterns_are_refused() {
    let mut world = World::new();
    let mut ann = reader("ann");
    ann.subscription.subscribed_topic_regex = Some("orders(".into());
    assert_eq!(world.beat(&mut ann), Err(GroupError::InvalidRegularExpression));
    assert!(!world.groups.exists(GROUP));
    for number in 0..=crate::limits::GROUP_PATTERNS_MAX {
        let mut member = reader(&format!("reader {number}"));
        member.subscription.subscribed_topic_regex = Some(format!("orders{number}"));
        let many = number == crate::limits::GROUP_PATTERNS_MAX;
        assert_eq!(world.beat(&mut member), if many { Err(GroupError::GroupMaxSizeReached) } else { Ok(()) });
    }
}

#[test]
fn members_elect_the_assignor() {
    let mut world = World::new();
    world.topics.insert("orders".into(), (topic_id(1), 3));
    world.topics.insert("bills".into(), (topic_id(2), 3));
    let [mut ann, mut ben] = ["ann", "ben"].map(reader);
    for reader in [&mut ann, &mut ben] {
        reader.subscription.subscribed_topic_names = Some(BTreeSet::from(["orders".into(), "bills".into()]));
        reader.subscription.server_assignor = Some("range".into());
    }
    world.settle(&mut [&mut ann, &mut ben]);
    assert_eq!((ann.owned().as_str(), ben.owned().as_str()), ("1: 0 1, 2: 0 1", "1: 2, 2: 2"));
    ann.subscription.server_assignor = Some("my own".into());
    assert_eq!(world.refused(&ann.subscription), GroupError::UnsupportedAssignor);
}
