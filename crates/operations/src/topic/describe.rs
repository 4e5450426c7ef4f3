//! `topic.describe`: shows a topic and its partitions.

use metadata::{Metadata, TopicRecord};
use ports::{Ports, node_name};
use rpc::{Call, Column, Example, Guard, Method, OpError, Operation, READ_ERRORS, Role, Scope, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stream::topic::Setting;

use super::TopicView;
use crate::common::{age_ms, ask_heard_nodes};
use crate::listing::ReadInput;
use crate::rights;

#[derive(Deserialize, JsonSchema)]
struct Input {
    /// The topic's name.
    #[schemars(length(min = 1, max = 249))]
    name: String,
    #[serde(flatten)]
    state: ReadInput,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    topic: TopicView,
    #[serde(flatten)]
    kept: super::Kept,
    partitions: Vec<PartitionView>,
    /// The settings in force: all that have an effect, and those without one that the topic sets.
    settings: Vec<SettingView>,
    /// Nodes that did not answer, as `name: reason`.
    unreachable: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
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
    /// The nodes with a replica that do not answer.
    down: Vec<String>,
    #[serde(flatten)]
    kept: super::Kept,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct SettingView {
    name: String,
    value: String,
    /// `topic` if the topic sets it, `cluster` if the cluster does, otherwise `default`.
    source: String,
}

const LINES: &[Column] = &[
    Column::plain("name", "/topic/name"),
    Column::plain("topic id", "/topic/topic_id"),
    Column::plain("partitions", "/topic/partitions"),
    Column::plain("replication factor", "/topic/replication_factor"),
    Column::plain("voters min", "/topic/voters_min"),
    Column::plain("offsets kept", "/records_kept"),
    Column::bytes("size", "/size_bytes"),
    Column::duration("age", "/topic/age_ms"),
];

const SETTINGS: &[Column] =
    &[Column::plain("SETTING", "/name"), Column::plain("VALUE", "/value"), Column::plain("SOURCE", "/source")];

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/topics/{name}");
    Operation::new("topic.describe", "Show a topic with its partitions and settings", route, run)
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
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    rights::topic(&call, Role::Viewer, &input.name)?;
    let metadata = input.state.read(&call).await?;
    let topic = super::find(&metadata, &input.name)?;
    let asked = ask_heard_nodes(&call, &metadata).await;
    let leaders = crate::common::leaders(&asked);
    let sizes = super::Replicas::new(&asked);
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
            down: super::down(&metadata, &asked, *group),
            kept: sizes.kept(&[*group]),
        }
    });
    let silent = asked.iter().filter_map(|one| {
        let error = one.answer.as_ref().err()?;
        Some(format!("{}: {}", one.record.member.name, error.message))
    });
    Ok(Output {
        topic: super::view(&metadata, topic, age_ms(&call, topic.created)),
        partitions: partitions.collect(),
        kept: sizes.kept(&topic.partitions),
        settings: settings(&metadata, topic),
        unreachable: silent.collect(),
    })
}

fn settings(metadata: &Metadata, topic: &TopicRecord) -> Vec<SettingView> {
    let own =
        |setting: &Setting| topic.config.iter().find(|(key, _)| key == setting.key).map(|(_, value)| value.clone());
    let effective = stream::topic::effective_settings().map(|(setting, _)| setting);
    let others = stream::topic::settings().filter(|setting| setting.effect().is_none() && own(setting).is_some());
    let view = |setting: &'static Setting| {
        let (value, source) = match (own(setting), metadata.topic_default(&topic.name, setting)) {
            (Some(value), _) => (value, "topic"),
            (None, Some(value)) => (value.to_owned(), "cluster"),
            (None, None) => (setting.default.to_owned(), "default"),
        };
        SettingView { name: setting.key.into(), value, source: source.into() }
    };
    effective.chain(others).map(view).collect()
}

fn text(output: Output) -> String {
    let row = |it: &PartitionView| {
        let marked = |node: &String| if it.down.contains(node) { format!("{node}(down)") } else { node.clone() };
        let replicas: Vec<_> = it.replicas.iter().map(marked).collect();
        vec![
            it.partition.to_string(),
            it.group.to_string(),
            human::optional(it.leader.as_ref(), "unknown"),
            human::optional(it.term, "unknown"),
            human::optional(it.high_watermark, "unknown"),
            human::list(&replicas),
            human::list(&it.voters),
            it.kept.records_text(&output.topic),
            human::optional(it.kept.size_bytes.map(human::size), "unknown"),
        ]
    };
    let rows: Vec<_> = output.partitions.iter().map(row).collect();
    let header = ["PARTITION", "GROUP", "LEADER", "TERM", "HIGH WATERMARK", "REPLICAS", "VOTERS", "RECORDS", "SIZE"];
    let mut text = format!("{}\n\n{}", human::record_of(LINES, &output), human::table(&header, &rows));
    for partition in &output.partitions {
        if let Some(assigned) = &partition.assigned {
            text += &format!("\npartition {} is assigned to {}", partition.partition, human::list(assigned));
        }
    }
    text += "\n\n";
    text += &human::table_of(SETTINGS, &output.settings);
    text += &crate::common::notes_text(&output.topic.notes);
    for node in &output.unreachable {
        text += &format!("\nno answer from {}", human::one_line(node));
    }
    text
}
