//! docs/reference/events.md

use std::collections::BTreeMap;
use std::fmt::Write as _;

use metadata::{EVENTS, FIELDS, Metadata};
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
    found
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
