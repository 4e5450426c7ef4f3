//! `topic.list`: all topics.

use ports::Ports;
use rpc::{Call, Column, Example, Guard, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::TopicView;
use crate::common::age_ms;
use crate::listing::ListInput;
use crate::rights;

#[derive(Deserialize, JsonSchema)]
struct Input {
    #[serde(flatten)]
    list: ListInput,
    /// Leave out the topics that muster itself writes.
    #[serde(default)]
    hide_system: bool,
    /// Do not ask the nodes for sizes, or whether they are down. This is faster.
    #[serde(default)]
    without_sizes: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    topics: Vec<ListedTopic>,
    /// Pass this as `after` to get the next topics; null at the end of the list.
    next: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct ListedTopic {
    #[serde(flatten)]
    topic: TopicView,
    #[serde(flatten)]
    kept: super::Kept,
    /// How many of its replicas are on nodes that do not answer.
    replicas_down: usize,
}

const COLUMNS: &[Column] = &[
    Column::plain("TOPIC", "/name"),
    Column::plain("PARTITIONS", "/partitions"),
    Column::plain("FACTOR", "/replication_factor"),
    Column::plain("MIN VOTERS", "/voters_min"),
    Column::plain("RECORDS", "/records_kept"),
    Column::bytes("SIZE", "/size_bytes"),
    Column::duration("AGE", "/age_ms"),
    Column::plain("CONFIG", "/config"),
];

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("topic.list", "List the topics", (Method::Get, "/v1/topics"), run)
        .docs(
            "An empty replication factor means that the topic gets up to three replicas as nodes join. The number of voters is \
             that of the partition with the fewest. The size is that of one replica, as compressed.",
        )
        .examples(&[Example { command: "muster topic list", says: "all topics" }])
        .guard(Guard::Handler)
        .reads_state()
        .pages("topics", "name")
        .aliases(&["ls"])
        .table("/topics", COLUMNS, "no topics").text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let metadata = input.list.read(&call).await?;
    let asked = if input.without_sizes { Vec::new() } else { crate::common::ask_heard_nodes(&call, &metadata).await };
    let replicas = super::Replicas::new(&asked);
    let listed = |topic: TopicView| {
        let groups = &metadata.topics[&topic.name].partitions;
        let replicas_down = groups.iter().map(|group| super::down(&metadata, &asked, *group).len()).sum();
        ListedTopic { kept: replicas.kept(groups), replicas_down, topic }
    };
    let (topics, next) = input.list.page(
        metadata.topics.range(input.list.range()),
        |name| rights::sees_topic(&call, name) && !(input.hide_system && metadata.own_topic(name).is_some()),
        |_, topic| Some(listed(super::view(&metadata, topic, age_ms(&call, topic.created)))),
    );
    Ok(Output { topics, next })
}

fn text(output: Output) -> String {
    let row = |it: &ListedTopic| {
        let mut row = serde_json::json!(it);
        row["records_kept"] = it.kept.records_text(&it.topic).into();
        row
    };
    let rows: Vec<_> = output.topics.iter().map(row).collect();
    if rows.is_empty() { "no topics".to_owned() } else { rpc::human::json_table(COLUMNS, &rows) }
}
