//! Topics in a manifest.

use std::collections::BTreeMap;

use base::TopicId;
use metadata::cluster_settings::NUM_PARTITIONS;
use metadata::{Command, Metadata, TopicRecord};
use ports::Ports;
use rpc::{Call, OpError, Role};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use stream::topic::{Compaction, Retention, check_config, check_name, is_throttle};

use super::configure::DEFAULT;
use crate::common::not_valid;
use crate::declaration::change::Change;
use crate::declaration::{Kind, Planner, concise, items, typed};
use crate::rights;

pub(crate) const KIND: Kind =
    Kind { list: "topics", noun: "topic", schema: rpc::schema_of::<Entry>, present, absent, export };

#[derive(Serialize, Deserialize, JsonSchema)]
struct Entry {
    name: String,
    #[schemars(range(min = 1, max = 1024))]
    partitions: Option<u32>,
    #[schemars(range(min = 1, max = 512))]
    replication_factor: Option<u16>,
    #[serde(default)]
    #[serde(deserialize_with = "crate::common::settings_with_units")]
    config: BTreeMap<String, String>,
}

impl Entry {
    /// Without throttles: they belong to a reassignment in progress.
    fn of(topic: &TopicRecord) -> Entry {
        Entry {
            name: topic.name.clone(),
            partitions: Some(topic.partitions.len() as u32),
            replication_factor: topic.replication_factor,
            config: topic.config.iter().filter(|(key, _)| !is_throttle(key)).cloned().collect(),
        }
    }
}

fn export(call: &Call<Ports>, metadata: &Metadata) -> Vec<Value> {
    let is_shown = |name: &str| {
        metadata.check_writable(name).is_ok() && metadata.link_of(name).is_none() && rights::sees_topic(call, name)
    };
    metadata.topics.values().filter(|it| is_shown(&it.name)).map(|topic| concise(json!(Entry::of(topic)))).collect()
}

fn present(planner: &mut Planner<'_>, change: &mut Change, entry: &Value) -> Result<(), OpError> {
    let mut entry: Entry = typed(entry)?;
    rights::topic(planner.call, Role::Operator, &entry.name)?;
    check_name(&entry.name).map_err(|error| not_valid("name", error))?;
    planner.state.check_writable(&entry.name).map_err(|reason| not_valid("name", reason))?;
    for (key, value) in &entry.config {
        let field = format!("config.{key}");
        check_config(key, value).map_err(|error| not_valid(&field, error))?;
        if is_throttle(key) {
            return Err(OpError::field(field, "is temporary: set it with `muster topic configure`"));
        }
    }
    change.add_notes(super::caveats(&Vec::from_iter(entry.config.clone())));
    if let Some(topic) = planner.state.topics.get(&entry.name).cloned() {
        return update(planner, change, &topic, entry);
    }
    planner.state.check_collision(&entry.name).map_err(|error| not_valid("name", error))?;
    entry.partitions.get_or_insert(planner.state.cluster_setting(NUM_PARTITIONS.key).unwrap_or(1));
    entry.replication_factor = entry.replication_factor.or(planner.state.default_replication_factor());
    let input = concise(json!(entry));
    change.compare(&Value::Null, &input);
    change.step("topic.create", input);
    // The schema has checked their number, and one partition is much cheaper to rehearse.
    let (name, replication_factor, config) = (entry.name, entry.replication_factor, Vec::from_iter(entry.config));
    planner.rehearse(Command::CreateTopic {
        name,
        topic_id: TopicId([0; 16]),
        partitions: 1,
        replication_factor,
        config,
    })
}

/// Adds the steps that go before a change of the cluster's defaults, from those of `before` to the planner's.
///
/// Old settings with new defaults, or the reverse, can delete records that both the old and the new state keep. So a topic
/// whose settings change too gets the old defaults as its own, and [`update`] replaces all its settings in one step.
pub(crate) fn hold_defaults(planner: &mut Planner<'_>, change: &mut Change, before: &Metadata) -> Result<(), OpError> {
    let manifest = planner.manifest;
    let entries = items(&manifest[KIND.list]).filter(|entry| entry["state"] != "absent");
    // A wrong entry is reported when its turn comes, with its own line.
    for Entry { name, config, .. } in entries.filter_map(|entry| typed(entry).ok()) {
        let Some(topic) = before.topics.get(&name) else { continue };
        if config == Entry::of(topic).config || before.check_writable(&name).is_err() {
            continue;
        }
        let with_old_defaults = planner.state.config_to_restore(before, topic, false);
        let held: BTreeMap<_, _> = with_old_defaults.into_iter().filter(|it| !topic.config.contains(it)).collect();
        if !held.is_empty() {
            let changes = held.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect();
            planner.rehearse(Command::ConfigureTopic { name: name.clone(), changes, replace: false })?;
            change.step("topic.configure", json!({ "name": name, "config": held }));
            planner.held_defaults.insert(name, held);
        }
    }
    Ok(())
}

fn update(planner: &mut Planner<'_>, change: &mut Change, topic: &TopicRecord, entry: Entry) -> Result<(), OpError> {
    let name = &topic.name;
    let replication_factor = topic.replication_factor;
    let held = planner.held_defaults.remove(name).unwrap_or_default();
    let mut before = Entry::of(topic);
    before.config.retain(|key, _| !held.contains_key(key));
    let voters = super::view(&planner.state, topic, 0).voters_min;
    if entry
        .replication_factor
        .is_some_and(|wanted| Some(wanted) != replication_factor && usize::from(wanted) != voters)
    {
        return Err(OpError::field("replication_factor", format!("cannot be changed by a file; it is {voters}"))
            .hint("remove the line, or move the partitions with `muster topic reassign`"));
    }
    if let Some(partitions) = entry.partitions.filter(|wanted| Some(*wanted) != before.partitions) {
        topic.check_growth(partitions).map_err(|reason| not_valid("partitions", reason))?;
        let one_more = topic.partitions.len() as u32 + 1;
        planner.rehearse(Command::GrowTopic { name: name.clone(), partitions: one_more, replication_factor })?;
        change.step("topic.grow", json!({ "name": name, "partitions": partitions }));
        change.add_notes(["new records with the same key may go to another partition".into()]);
    }
    if entry.config != before.config {
        let keys = before.config.keys().chain(held.keys()).chain(entry.config.keys());
        let changes: Vec<_> = keys.map(|key| (key.clone(), entry.config.get(key).cloned())).collect();
        let config: Value = changes.iter().map(|(key, value)| (key, value.as_deref().unwrap_or(DEFAULT))).collect();
        planner.rehearse(Command::ConfigureTopic { name: name.clone(), changes, replace: false })?;
        change.step("topic.configure", json!({ "name": name, "config": config }));
        let state = &planner.state;
        change.data_loss =
            data_loss(&state.topic_config(topic), &state.topic_config(&state.topics[name])).map(String::from);
    }
    let after = Entry { partitions: entry.partitions.or(before.partitions), replication_factor, ..entry };
    change.compare(&json!(before), &json!(after));
    Ok(())
}

/// What the topic has kept so far, and would not keep any longer.
pub(crate) fn data_loss(before: &[(String, String)], after: &[(String, String)]) -> Option<&'static str> {
    if stream::topic::Tiering::of(before).is_some() && stream::topic::Tiering::of(after).is_none() {
        return Some("tiering ends, so the records that are only in the store are deleted");
    }
    let [old, new] = [before, after].map(Retention::of);
    let shrinks = |old: Option<u64>, new: Option<u64>| new.unwrap_or(u64::MAX) < old.unwrap_or(u64::MAX);
    if shrinks(old.ms, new.ms) || shrinks(old.bytes, new.bytes) {
        return Some("retention gets shorter, so older records are deleted");
    }
    let new = Compaction::of(after)?;
    Compaction::of(before)
        .is_none_or(|old| new.lag_min_ms < old.lag_min_ms || new.delete_retention_ms < old.delete_retention_ms)
        .then_some("compaction deletes records that were kept so far")
}

fn absent(planner: &mut Planner<'_>, change: &mut Change, _: &Value) -> Result<(), OpError> {
    rights::topic(planner.call, Role::Operator, &change.name)?;
    if planner.state.topics.contains_key(&change.name) {
        planner.rehearse(Command::DeleteTopic { name: change.name.clone() })?;
        change.step("topic.delete", json!({ "name": change.name }));
        change.data_loss = Some("all its records are deleted".into());
    }
    Ok(())
}
