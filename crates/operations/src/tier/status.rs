//! `tier.status`: shows the store, and how much of each tiered topic is where.

use engine::GroupView;
use futures::future::join_all;
use metadata::TopicRecord;
use ports::{GetTierReport, Ports, node_name};
use rpc::{Call, Column, Example, Method, NoInput, OpError, Operation, Scope, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::configure::TierSettings;
use crate::common::{ask_heard_nodes, fan_out_deadline, latest, statuses};
use crate::topic::Replicas;

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    /// It is null until `tier configure` has set a store.
    settings: Option<TierSettings>,
    topics: Vec<TieredTopic>,
    /// The partitions of deleted topics whose objects are still to be deleted.
    deleting: usize,
    /// Each line names a node that cannot use the store, or an object that is lost.
    problems: Vec<String>,
}

/// Sizes are those of one copy. They are null if no replica of some partition answers.
#[derive(Serialize, Deserialize, JsonSchema)]
struct TieredTopic {
    name: String,
    /// The records on the disks, whether or not they are uploaded.
    local_bytes: Option<u64>,
    /// The records in the store, before its compression.
    stored_bytes: Option<u64>,
    /// The records that are not uploaded.
    pending_bytes: Option<u64>,
    /// The number of offsets that are only in the store.
    offloaded_records: Option<u64>,
}

const COLUMNS: &[Column] = &[
    Column::plain("TOPIC", "/name"),
    Column::bytes("ON DISK", "/local_bytes"),
    Column::bytes("IN STORE", "/stored_bytes"),
    Column::bytes("NOT UPLOADED", "/pending_bytes"),
    Column::plain("RECORDS ONLY IN STORE", "/offloaded_records"),
];

pub(super) fn operation() -> Operation<Ports> {
    Operation::new(
        "tier.status",
        "Show the tiered topics and the problems of their store",
        (Method::Get, "/v1/tier"),
        run,
    )
    .docs("Sizes are those of one copy. Records that are uploaded and still on the disks count for both.")
    .examples(&[Example { command: "muster tier status", says: "how much is on the disks, and how much in the store" }])
    .reads_state()
    .scope(Scope::EveryNode)
    .text(text)
}

fn view(topic: &TopicRecord, replicas: &Replicas<'_>) -> TieredTopic {
    let sum = |of: fn(&GroupView) -> Option<u64>| {
        topic.partitions.iter().map(|group| Some(of(replicas.of(*group)?).unwrap_or(0))).sum()
    };
    TieredTopic {
        name: topic.name.clone(),
        local_bytes: sum(|it| it.bytes),
        stored_bytes: sum(|it| Some(it.tier.as_ref()?.bytes)),
        pending_bytes: sum(|it| it.tier.as_ref().map(|tier| tier.pending_bytes).or(it.bytes)),
        offloaded_records: sum(|it| Some(it.tier.as_ref()?.local_start_offset.abs_diff(it.log_start_offset?))),
    }
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    let metadata = latest(&call).await?;
    let asked = ask_heard_nodes(&call, &metadata).await;
    let nodes = Vec::from_iter(statuses(&asked).map(|it| it.node).filter(|_| metadata.tiers.store.is_some()));
    let deadline = fan_out_deadline(&call);
    let reports =
        join_all(nodes.iter().copied().map(|node| call.context.hosts.call(node, deadline, GetTierReport))).await;
    let mut problems = Vec::new();
    for (node, report) in nodes.into_iter().zip(reports) {
        let (problem, losses) =
            report.map_or_else(|error| (Some(error.message), Default::default()), |it| (it.problem, it.losses));
        problems.extend(
            problem
                .map(|problem| format!("{}: {problem}", node_name(&metadata, node)))
                .into_iter()
                .chain(losses.into_values()),
        );
    }
    let replicas = Replicas::new(&asked);
    Ok(Output {
        settings: metadata.tiers.store.as_ref().map(TierSettings::of),
        topics: metadata.topics_in_store().map(|topic| view(topic, &replicas)).collect(),
        deleting: metadata.tiers.deleted.values().filter(|is_purged| !**is_purged).count(),
        problems,
    })
}

fn text(output: Output) -> String {
    let Some(settings) = output.settings else {
        return "there is no store; set one with `muster tier configure`".to_owned();
    };
    let encryption = if settings.passphrase_secret.is_some() { "encrypted" } else { "not encrypted" };
    let mut text = format!("store: {} ({encryption})\n\n", human::one_line(&settings.store));
    text += &if output.topics.is_empty() {
        "no topic has remote.storage.enable=true".to_owned()
    } else {
        human::table_of(COLUMNS, &output.topics)
    };
    if output.deleting > 0 {
        text += &format!("\nthe objects of {} are being removed", human::count(output.deleting, "deleted partition"));
    }
    output.problems.iter().fold(text, |text, problem| format!("{text}\nproblem: {}", human::one_line(problem)))
}
