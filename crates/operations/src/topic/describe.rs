//! `topic.describe`: shows a topic and its partitions.

use metadata::{Metadata, TopicRecord};
use rpc::{Call, Column, Example, Guard, Human, Method, OpError, Operation, Role, Scope};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use stream::topic::Setting;

use super::TopicView;
use crate::Ports;
use crate::common::{READ_ERRORS, age_ms, ask_every_node, node_name, read};
use crate::rights;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The topic's name.
    #[schemars(length(min = 1, max = 249))]
    name: String,
    /// Answer from this node's own copy, which may be behind, without asking the leader.
    #[serde(default)]
    stale: bool,
}

#[derive(Serialize, JsonSchema)]
struct Output {
    topic: TopicView,
    partitions: Vec<PartitionView>,
    /// The settings in force: all that have an effect, and those without one that the topic sets.
    settings: Vec<SettingView>,
    /// Nodes that did not answer, as `name: reason`.
    unreachable: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
struct PartitionView {
    partition: usize,
    /// The id of its Raft group.
    group: u64,
    /// The node that leads it; null if none of the nodes that answered does.
    leader: Option<String>,
    /// Raft term; null while unknown.
    term: Option<u64>,
    /// Offset of the first record that is kept; null while unknown.
    log_start_offset: Option<i64>,
    /// Offset after the last committed record; null while unknown.
    high_watermark: Option<i64>,
    /// The nodes that store it.
    replicas: Vec<String>,
    /// Those of them that count towards a majority.
    voters: Vec<String>,
    /// The nodes that an operator has assigned it to; null if muster chooses them.
    assigned: Option<Vec<String>>,
}

#[derive(Serialize, JsonSchema)]
struct SettingView {
    name: &'static str,
    value: String,
    /// `topic` if the topic sets it, `cluster` if the cluster does, otherwise `default`.
    source: &'static str,
}

const LINES: &[Column] = &[
    Column::plain("name", "/name"),
    Column::plain("topic id", "/topic_id"),
    Column::plain("partitions", "/partitions"),
    Column::plain("replication factor", "/replication_factor"),
    Column::plain("voters min", "/voters_min"),
    Column::duration("age", "/age_ms"),
];

const SETTINGS: &[Column] =
    &[Column::plain("SETTING", "/name"), Column::plain("VALUE", "/value"), Column::plain("SOURCE", "/source")];

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new(
        "topic.describe",
        "Show a topic with its partitions and settings",
        (Method::Get, "/v1/topics/{name}"),
        run,
    )
    .docs("Leaders and offsets come from the nodes themselves. What no node reports is shown as unknown.")
    .examples(&[Example {
        command: "muster topic describe muster.events",
        says: "its leaders, replicas, offsets and settings",
    }])
    .guard(Guard::Handler)
    .scope(Scope::EveryNode)
    .errors(READ_ERRORS)
    .positional(&["name"])
    .aliases(&["inspect", "show"])
    .human(Human::Text(text))
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    rights::topic(&call, Role::Viewer, &input.name)?;
    let metadata = read(&call, input.stale).await?;
    let topic = super::find(&metadata, &input.name)?;
    let asked = ask_every_node(&call, &metadata).await;
    let leaders = super::leaders(&asked);
    let partitions = topic.partitions.iter().enumerate().map(|(partition, group)| {
        let leader = leaders.get(group);
        let (replicas, voters) = super::replica_names(&metadata, *group);
        PartitionView {
            partition,
            group: group.0,
            leader: leader.map(|(node, _)| node_name(&metadata, *node)),
            term: leader.map(|(_, view)| view.term),
            log_start_offset: leader.and_then(|(_, view)| view.log_start_offset),
            high_watermark: leader.and_then(|(_, view)| view.high_watermark),
            replicas,
            voters,
            assigned: super::assigned_names(&metadata, *group),
        }
    });
    let silent = asked.iter().filter_map(|one| {
        let error = one.answer.as_ref().err()?;
        Some(format!("{}: {}", one.record.member.name, error.message))
    });
    Ok(Output {
        topic: super::view(&metadata, topic, age_ms(&call, topic.created)),
        partitions: partitions.collect(),
        settings: settings(&metadata, topic),
        unreachable: silent.collect(),
    })
}

fn settings(metadata: &Metadata, topic: &TopicRecord) -> Vec<SettingView> {
    let own =
        |setting: &Setting| topic.config.iter().find(|(key, _)| key == setting.key).map(|(_, value)| value.clone());
    let effective = stream::topic::effective_settings().map(|(setting, _)| setting);
    let others = stream::topic::settings().filter(|setting| setting.effect().is_none() && own(setting).is_some());
    let view = |setting: &'static Setting| match (own(setting), metadata.topic_default(&topic.name, setting)) {
        (Some(value), _) => SettingView { name: setting.key, value, source: "topic" },
        (None, Some(value)) => SettingView { name: setting.key, value: value.to_owned(), source: "cluster" },
        (None, None) => SettingView { name: setting.key, value: setting.default.to_owned(), source: "default" },
    };
    effective.chain(others).map(view).collect()
}

fn text(output: &Value) -> String {
    let mut text = rpc::human::record(LINES, &output["topic"]);
    let rows: Vec<Vec<String>> = output["partitions"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|row| {
            let cell = |name: &str| match &row[name] {
                Value::Null => "unknown".to_owned(),
                value => rpc::human::text(value),
            };
            ["partition", "group", "leader", "term", "high_watermark", "replicas", "voters"].map(cell).to_vec()
        })
        .collect();
    let header = ["PARTITION", "GROUP", "LEADER", "TERM", "HIGH WATERMARK", "REPLICAS", "VOTERS"];
    text.push_str("\n\n");
    text.push_str(&rpc::human::table(&header, &rows));
    for row in output["partitions"].as_array().into_iter().flatten().filter(|row| !row["assigned"].is_null()) {
        text.push_str(&format!(
            "\npartition {} is assigned to {}",
            row["partition"],
            rpc::human::text(&row["assigned"])
        ));
    }
    text.push_str("\n\n");
    text.push_str(&rpc::human::json_table(SETTINGS, output["settings"].as_array().map_or(&[], Vec::as_slice)));
    text.push_str(&super::notes_text(&output["topic"]));
    for silent in output["unreachable"].as_array().into_iter().flatten() {
        text.push_str("\nno answer from ");
        text.push_str(&rpc::human::text(silent));
    }
    text
}
