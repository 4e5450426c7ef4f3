//! What a survivor of a lost majority goes on with (docs/contribute/design/membership.md).

use std::collections::BTreeSet;

use base::limits::RECOVERY_IDS_SKIPPED;
use base::{ClusterId, Incarnation, NodeId, RecoveryId, TopicId, Wall};
use metadata::links::{LinkChange, LinkPhase, LinkStep, LinkedTopic};
use metadata::schemas::{Change, Digest, Format, Schema};
use metadata::{Command, CommandEnvelope, CommandResult, Metadata, Survival};
use serde_json::Value;
use wire::Member;

const RECOVERY: RecoveryId = RecoveryId([9; 16]);

/// A cluster of one node, whose events all wait.
fn survivor() -> Metadata {
    let member = Member { name: "one".into(), ..Member::default() };
    let mut state = Metadata::bootstrap(ClusterId([1; 16]), member, Wall(0));
    for (index, name) in [(2, "a"), (3, "b"), (4, "c")] {
        let command = Command::CreateTopic {
            name: name.into(),
            topic_id: TopicId([index as u8; 16]),
            partitions: 1,
            replication_factor: None,
            config: Vec::new(),
        };
        let result = state.apply(index, &CommandEnvelope::new(None, Wall(7), command));
        assert!(matches!(result, CommandResult::TopicCreated { .. }), "{result:?}");
    }
    state
}

/// As it goes on if its topic of events ends with that one.
fn recovered(state: &Metadata, published: u64) -> Metadata {
    let kept: BTreeSet<_> = state.partitions.keys().copied().collect();
    let survival = Survival {
        node: NodeId(1),
        store: 5,
        recovery: RECOVERY,
        kept: &kept,
        published,
        read_beyond: &[].into(),
        now: Wall(9),
    };
    state.recovered(survival).0
}

fn apply(state: &mut Metadata, now: Wall, command: Command) {
    state.apply(state.applied + 1, &CommandEnvelope::new(None, now, command));
}

/// The events that wait, without what they say of their number, which is the one under which they wait.
fn waiting(state: &Metadata) -> Vec<Value> {
    let events = state.outbox.iter().map(|(sequence, event)| {
        let mut told: Value = serde_json::from_str(&event.json).expect("JSON");
        assert_eq!((event.sequence, &told["sequence"]), (*sequence, &Value::from(*sequence)));
        told["sequence"] = Value::Null;
        told
    });
    events.collect()
}

#[test]
fn events_that_wait_follow_under_numbers_that_nobody_has_given_out() {
    let state = survivor();
    let next = state.outbox_next;
    assert_eq!(waiting(&state).len() as u64, next - 1, "none was published");
    // None of them, some, all, and more than this survivor has heard of.
    for published in [0, 2, next - 1, next + 10] {
        let after = recovered(&state, published);
        let numbers: Vec<u64> = after.outbox.keys().copied().collect();
        let first = next.max(published + 1) + RECOVERY_IDS_SKIPPED;
        assert_eq!((after.outbox_first, numbers.first()), (first, Some(&first)));
        assert_eq!(numbers, (first..after.outbox_next).collect::<Vec<_>>(), "without gaps");
        let rest = waiting(&state).split_off(published.min(next - 1) as usize);
        let (last, kept) = waiting(&after).split_last().map(|(last, kept)| (last.clone(), kept.to_vec())).expect("one");
        assert_eq!(kept, rest, "in order");
        assert_eq!(last["event"], "cluster.recovered");
        assert_eq!(last["recovery"], RECOVERY.to_string());
    }
}

#[test]
fn a_recovered_state_gives_nothing_out_again_and_says_of_which_recovery_it_is() {
    let state = survivor();
    assert_eq!(state.recovery, None);
    let after = recovered(&state, 0);
    assert_eq!((after.cluster_incarnation, after.recovery), (Incarnation(1), Some(RECOVERY)));
    assert_eq!((after.gives_out_again(&state), state.gives_out_again(&after)), (None, Some("ids of nodes")));
    assert_eq!(Metadata::decode(&after.encode()).expect("readable"), after);
    // Another survivor of the same.
    let kept = state.partitions.keys().copied().collect();
    let recovery = RecoveryId([8; 16]);
    let survival = Survival {
        node: NodeId(1),
        store: 6,
        recovery,
        kept: &kept,
        published: 0,
        read_beyond: &[].into(),
        now: Wall(9),
    };
    let other = state.recovered(survival).0;
    assert_eq!((other.cluster_incarnation, other.recovery), (Incarnation(1), Some(recovery)));
}

#[test]
fn schema_ids_that_others_may_have_given_out_are_skipped() {
    let (mut state, digest) = (survivor(), Digest::default());
    state.cluster_version = base::ClusterVersion::V3;
    let schema = Box::new(Schema {
        format: Format::Json,
        text: "{}".into(),
        descriptor: bytes::Bytes::new(),
        references: Vec::new(),
        metadata: None,
        rule_set: None,
        digest,
        canonical: digest,
        normalized: digest,
    });
    let result =
        recovered(&state, 0).schemas.apply(0, &Change::Register { subject: "s".into(), version: 1, id: None, schema });
    assert_eq!(result, CommandResult::SchemaRegistered { id: RECOVERY_IDS_SKIPPED as u32 + 1 });
}

#[test]
fn the_furthest_position_counts_unless_nobody_can_have_read_so_far() {
    let state = survivor();
    let topic = &state.topics["a"];
    let positions = [500, i64::MAX, 400].map(|offset| ("a", topic.topic_id, 0, offset));
    let of_a_namesake = ("a", TopicId([99; 16]), 0, 900);
    assert_eq!(state.furthest(positions.into_iter().chain([of_a_namesake])), [(topic.partitions[0], 500)].into());
}

#[test]
fn groups_may_have_had_positions_before_a_recovery_until_those_would_have_expired() {
    let (mut state, kind) = (survivor(), metadata::CoordinatorKind::ConsumerGroups);
    state.cluster_version = base::ClusterVersion::V6;
    state.apply(5, &CommandEnvelope::new(None, Wall(7), Command::CreateCoordinators { kind, partitions: 3 }));
    // These names have three different coordinators.
    let [lost, learner, whole] = ["a", "b", "c"].map(|name| state.coordinator(kind, name).expect("they exist"));
    assert_eq!(BTreeSet::from([lost, learner, whole]).len(), 3);
    state.partitions[&learner].replicas[0].voter = false;
    let gone = [lost, state.topics["b"].partitions[0]];
    let kept: BTreeSet<_> = state.partitions.keys().copied().filter(|group| !gone.contains(group)).collect();
    let survival = Survival {
        node: NodeId(1),
        store: 5,
        recovery: RECOVERY,
        kept: &kept,
        published: 0,
        read_beyond: &[].into(),
        now: Wall(9),
    };
    assert_eq!(state.coordinators_lost(NodeId(1), &kept).len(), 2);
    let mut after = state.recovered(survival).0;
    let (name, topic_id) = ("later".into(), TopicId([77; 16]));
    let create = Command::CreateTopic { name, topic_id, partitions: 1, replication_factor: None, config: Vec::new() };
    apply(&mut after, Wall(10), create);

    let may = |group, topic: &str, now| after.may_have_lost_position(group, after.topics[topic].partitions[0], now);
    assert_eq!(["a", "b", "c"].map(|group| may(group, "a", Wall(10))), [true; 3], "a voter may have been behind");
    assert_eq!(["b", "later"].map(|topic| may("a", topic, Wall(10))), [true, false]);
    assert!(!may("a", "a", Wall(9).plus(state.offsets_retention())));
    // A queue's positions would not have expired.
    let (partition, late) = (after.topics["a"].partitions[0], Wall(9).plus(after.offsets_retention()));
    assert!(after.queue_may_have_lost_position("a", partition, late));
    let mut grown = after.clone();
    grown.topics["a"].lost_positions.as_mut().unwrap().partitions = 0;
    assert!(
        grown.queue_may_have_lost_position("a", partition, Wall(10)),
        "it would skip the records of an added partition"
    );
    assert!(!grown.may_have_lost_position("a", partition, Wall(10)));
    after.group_settings.insert("a".into(), [("share.auto.offset.reset".into(), "latest".into())].into());
    assert_eq!([Wall(10), late].map(|now| after.queue_may_have_lost_position("a", partition, now)), [true, false]);
    // The time that a topic spends in a backup does not count, but a doubt that had ended does not come back.
    let much_later = late.plus(after.offsets_retention());
    let restored = |saved_at| after.lost_positions_of_copy(&after.topics["a"], saved_at, much_later).unwrap().at;
    assert_eq!([Wall(10), late].map(restored), [much_later, Wall(9)]);
    let behind = after.lost_positions_of_copy(&after.topics["a"], Wall(10), Wall(3));
    assert_eq!(behind.unwrap().at, Wall(9), "a clock that is behind shortens the doubt");
    // Links read this text, also those of other releases.
    let lost = after.topics["a"].lost_positions.clone().unwrap();
    assert_eq!(metadata::LostPositions::parse(&lost.to_string()), Some(lost));
    let parsed = ["9;2;0,15", "9;2;", "9;2;16", "9;-2;0", "9;2;0;1"].map(metadata::LostPositions::parse);
    assert_eq!(
        parsed.map(|it| it.map(|it| (it.at.0, it.partitions, it.coordinators.len()))),
        [Some((9, 2, 2)), None, None, None, None]
    );
    state.cluster_version = base::ClusterVersion::V5;
    assert!(state.recovered(survival).0.topics.values().all(|topic| topic.lost_positions.is_none()));
}

#[test]
fn the_doubt_of_a_standby_lasts_in_its_copies_and_after_its_promotion() {
    let mut state = survivor();
    state.cluster_version = base::ClusterVersion::V6;
    let (name, topic_id) = ("copy".into(), TopicId([77; 16]));
    let create = Command::CreateTopic { name, topic_id, partitions: 1, replication_factor: None, config: Vec::new() };
    apply(&mut state, Wall(10), create);
    let lost = metadata::LostPositions { at: Wall(9), partitions: 1, coordinators: [0].into() };
    state.topics["copy"].lost_positions = Some(lost);
    let day = |count: i64| Wall(count * 86_400_000);
    let exported = |state: &Metadata, now| {
        let saved = state.lost_positions_for_backup(&state.topics["copy"], &[].into(), now);
        [saved, state.lost_positions_for_link(&state.topics["copy"], now)].map(|it| it.unwrap().at)
    };
    assert_eq!(exported(&state, Wall(day(3).0 + 5)), [Wall(day(3).0 + 5), day(3)]);
    assert_eq!(exported(&state, day(30)), [Wall(9); 2], "the doubt has ended");
    let incomplete = state.lost_positions_for_backup(&state.topics["copy"], &[5].into(), day(30)).unwrap();
    assert_eq!((incomplete.at, incomplete.coordinators), (day(30), [0, 5].into()));

    let change = |change| Command::ChangeLink { name: "old".into(), change };
    apply(&mut state, Wall(10), change(LinkChange::Create(Box::default(), String::new())));
    let linked = LinkedTopic { source_id: topic_id, stopped: None, missed: None, older_partitions: None };
    state.links["old"].topics.insert("copy".into(), linked);
    assert_eq!(exported(&state, day(30)), [day(30); 2]);

    state.links["old"].phase = LinkPhase::Promoting;
    let promoted = LinkChange::Step(state.links["old"].revision, LinkStep::Promoted);
    apply(&mut state, day(40), change(promoted));
    assert_eq!(state.topics["copy"].lost_positions.as_ref().unwrap().at, day(40));
}
