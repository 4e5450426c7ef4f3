//! docs/reference/events.md

use std::collections::BTreeMap;
use std::fmt::Write as _;

use metadata::links::{LinkChange, LinkStep, TopicCopy};
use metadata::{Command, CommandEnvelope, EVENTS, FIELDS, Metadata};
use serde_json::Value;

#[path = "../../../metadata/tests/story/mod.rs"]
pub(super) mod story;

/// The first event of each kind that a small cluster publishes.
fn examples() -> BTreeMap<String, Value> {
    let mut found = BTreeMap::new();
    let mut note = |state: &Metadata| {
        for event in state.outbox.values() {
            let event: Value = serde_json::from_str(&event.json).expect("events are JSON");
            let name = event["event"].as_str().expect("events have names").to_owned();
            found.entry(name).or_insert(event);
        }
    };
    let state = story::tell(|_, _, _| {});
    note(&state);
    note(&story::recovered(&state));
    note(&story::later(&state));
    note(&story::version_4::tell(&state, |_, _, _| {}));
    note(&story::version_4::with_version_5(&state));
    note(&after_a_revival(state.clone()));
    note(&after_a_link(state));
    found
}

/// A partition has had two further voters on a node that is being removed.
fn after_a_revival(mut state: Metadata) -> Metadata {
    state.cluster_version = base::ClusterVersion::V6;
    let group = state.topics[metadata::EVENTS_TOPIC].partitions[0];
    let survivor = metadata::ReplicaRecord { voter: true, ..state.partitions[&group].replicas[0] };
    let mut dead = state.nodes[&survivor.node].clone();
    dead.lifecycle = metadata::NodeLifecycle::Removing;
    let node = base::NodeId(99);
    state.nodes.insert(node, dead);
    let lost = |id| metadata::ReplicaRecord { replica: base::ReplicaId(id), node, ..survivor };
    state.partitions[&group].replicas = vec![survivor, lost(98), lost(99)];
    let command = Command::ReviveGroup { group, survivor: survivor.replica, resumes_at: None };
    state.apply(state.applied + 1, &CommandEnvelope::new(None, base::Wall(1_767_225_700_000), command));
    state
}

fn after_a_link(mut state: Metadata) -> Metadata {
    state.cluster_version = base::ClusterVersion::V5;
    let group = base::GroupId(state.groups_given_out() + 1);
    let mut apply = |change| {
        let command = Command::ChangeLink { name: "old".into(), change };
        state.apply(state.applied + 1, &CommandEnvelope::new(None, base::Wall(1_767_225_700_000), command));
        state.applied
    };
    let revision = apply(LinkChange::Create(Box::default(), String::new()));
    let copy = TopicCopy {
        name: "clicks".into(),
        source_id: base::TopicId([1; 16]),
        partitions: 1,
        replication_factor: None,
        epoch_base: 0,
        settings: Vec::new(),
        lost_positions: None,
    };
    apply(LinkChange::Step(revision, LinkStep::Topic(Box::new(copy))));
    apply(LinkChange::Step(revision, LinkStep::Missed(group, 5, 10)));
    let revision = apply(LinkChange::Promote { force: true });
    apply(LinkChange::Step(revision, LinkStep::Promoted));
    state
}

#[test]
fn every_event_with_its_fields() {
    let examples = examples();
    let mut table = "| event | written when | fields |\n|---|---|---|\n".to_owned();
    let mut lines = String::new();
    for (name, when) in EVENTS {
        let event = examples.get(*name).unwrap_or_else(|| panic!("{name} does not occur in the story"));
        let common = ["event", "time_ms", "meta_index", "sequence"];
        let fields = event.as_object().into_iter().flat_map(|fields| fields.keys());
        let own: Vec<_> =
            fields.filter(|field| !common.contains(&field.as_str())).map(|it| format!("`{it}`")).collect();
        writeln!(table, "| `{name}` | {when} | {} |", own.join(", ")).expect("memory");
        writeln!(lines, "{event}").expect("memory");
    }
    super::check("events", "events", &table);
    super::check("events", "examples", &format!("```json\n{lines}```"));
}

#[test]
fn every_field_of_events() {
    let mut table = "| field | meaning |\n|---|---|\n".to_owned();
    for (name, meaning) in FIELDS {
        writeln!(table, "| `{name}` | {meaning} |").expect("memory");
    }
    super::check("events", "fields", &table);
}
