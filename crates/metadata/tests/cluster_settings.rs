//! Settings of the cluster: what is accepted, and which topics they apply to.

use base::{ClusterId, ClusterVersion, TopicId, VersionRange, Wall};
use metadata::{Command, CommandEnvelope, CommandResult, EVENTS_TOPIC, Metadata, OFFSETS_TOPIC, cluster_settings};
use wire::Member;

fn accepts(state: &mut Metadata, command: Command) -> bool {
    let result = state.apply(state.applied + 1, &CommandEnvelope::new(None, Wall(0), command));
    !matches!(result, CommandResult::Refused { .. })
}

fn pairs(text: &str) -> Vec<(String, String)> {
    text.split(' ').filter_map(|pair| pair.split_once('=')).map(|(key, value)| (key.into(), value.into())).collect()
}

fn changes(text: &str) -> Vec<(String, Option<String>)> {
    pairs(text).into_iter().map(|(key, value)| (key, Some(value))).collect()
}

fn create(name: &str, config: &str) -> Command {
    let topic_id = TopicId([name.len() as u8; 16]);
    Command::CreateTopic { name: name.into(), topic_id, partitions: 1, replication_factor: None, config: pairs(config) }
}

/// A cluster that got these settings after its topic `orders` was created.
fn cluster(settings: &str) -> Metadata {
    let member = Member { versions: VersionRange::BINARY, ..Member::default() };
    let mut state = Metadata::bootstrap(ClusterId([1; 16]), member, Wall(0));
    assert!(accepts(&mut state, create("orders", "segment.ms=5")));
    assert!(accepts(&mut state, Command::ConfigureCluster { changes: changes(settings) }));
    state
}

#[test]
fn values_are_read_as_in_server_properties() {
    for (given, stored) in [
        ("log.retention.hours=2", "log.retention.ms=7200000"),
        ("log.retention.hours=-1", "log.retention.ms=-1"),
        ("log.retention.hours=2 log.retention.ms=5 log.retention.minutes=1", "log.retention.ms=5"),
        ("log.level=DEBUG", "log.level=debug"),
    ] {
        assert_eq!(cluster_settings::checked(changes(given)), Ok(changes(stored)));
    }
    for (given, says) in [
        ("max.message.bytes=5", "did you mean 'message.max.bytes'?"),
        ("offset.retention.minutes=5", "did you mean 'offsets.retention.minutes'?"),
        ("num.io.threads=8", "`muster cluster settings` lists them"),
        ("log.retention.hours=9223372036854775807", "cannot be"),
        ("transaction.max.timeout.ms=0", "whole numbers from 1"),
    ] {
        let refusal = cluster_settings::checked(changes(given)).unwrap_err().to_string();
        assert!(refusal.contains(says), "{refusal}");
    }
    assert!(cluster_settings::checked(cluster_settings::all().map(|it| (it.key.into(), Some(it.default)))).is_ok());
}

#[test]
fn settings_must_fit_each_other_and_the_cluster() {
    let mut state = cluster("group.max.session.timeout.ms=9000");
    for refused in [
        "group.min.session.timeout.ms=9001",
        "group.consumer.session.timeout.ms=5000",
        "default.replication.factor=2",
        "min.insync.replicas=2",
    ] {
        assert!(!accepts(&mut state, Command::ConfigureCluster { changes: changes(refused) }), "{refused}");
    }
    state.cluster_version = ClusterVersion::V3;
    assert!(!accepts(&mut state, Command::ConfigureCluster { changes: changes("log.level=warn") }));
}

#[test]
fn defaults_apply_to_users_topics_without_an_own_value() {
    let state = cluster("log.cleanup.policy=compact log.roll.ms=7 log.level=warn");
    assert_eq!(*state.topic_config(&state.topics["orders"]), pairs("segment.ms=5 cleanup.policy=compact"));
    assert_eq!(*state.topic_config(&state.topics[EVENTS_TOPIC]), state.topics[EVENTS_TOPIC].config);
}

#[test]
fn a_restored_topic_keeps_the_settings_that_were_in_force() {
    for (saved, here, whole, own) in [
        ("log.retention.ms=-1", "", true, ""),
        ("log.retention.ms=-1", "", false, "retention.ms=-1"),
        ("log.retention.ms=-1", "log.retention.ms=-1 log.roll.ms=7", false, ""),
        ("", "log.cleanup.policy=compact", true, "cleanup.policy=delete"),
    ] {
        let saved = cluster(saved);
        let config = cluster(here).config_to_restore(&saved, &saved.topics["orders"], whole);
        assert_eq!(config, pairs(&format!("segment.ms=5 {own}")));
    }
}

#[test]
fn a_users_history_topic_stays_theirs() {
    let mut state = cluster("");
    let name = metadata::HISTORY_TOPIC;
    for (command, is_own) in [
        (create(name, ""), false),
        (Command::CreateHistoryTopic, false),
        (Command::DeleteTopic { name: name.into() }, false),
        (Command::CreateHistoryTopic, true),
    ] {
        assert!(accepts(&mut state, command));
        assert_eq!([state.history_topic().is_some(), state.check_writable(name).is_err()], [is_own; 2]);
    }
    assert_eq!(state.topics[name].config, pairs("retention.ms=604800000 retention.bytes=536870912"));
}

#[test]
fn a_users_consumer_offsets_topic_stays_theirs() {
    let mut state = cluster("");
    let delete = || Command::DeleteTopic { name: OFFSETS_TOPIC.into() };
    for (command, is_own) in [
        (create(OFFSETS_TOPIC, ""), false),
        (Command::CreateOffsetsTopic, false),
        (delete(), false),
        (Command::CreateOffsetsTopic, true),
        (delete(), false),
        (create(OFFSETS_TOPIC, ""), false),
    ] {
        assert!(accepts(&mut state, command));
        assert_eq!([state.offsets_topic().is_some(), state.check_writable(OFFSETS_TOPIC).is_err()], [is_own; 2]);
    }
}
