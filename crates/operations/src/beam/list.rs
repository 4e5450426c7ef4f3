//! `beam.list`: the attached Erlang clusters.

use metadata::{Attachment, Metadata, samples_topic};
use ports::{Ports, node_name};
use rpc::{Call, Example, Guard, Method, OpError, Operation, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::holder::HOW_TO_ATTACH;
use crate::common::age_ms;
use crate::listing::ReadInput;

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    clusters: Vec<AttachmentView>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct AttachmentView {
    pub name: String,
    /// The muster node that holds the connections.
    pub holder: String,
    /// The Erlang nodes that it was attached with.
    seeds: Vec<String>,
    /// All known Erlang nodes.
    pub nodes: Vec<String>,
    /// How many of them answered the last sample.
    answering: usize,
    /// Whether the connections use TLS.
    tls: bool,
    /// Time between samples.
    interval_ms: u64,
    /// The topic with the samples.
    topic: String,
    /// How long ago it was attached.
    age_ms: u64,
}

impl AttachmentView {
    pub fn new(call: &Call<Ports>, metadata: &Metadata, name: &str, attachment: &Attachment) -> Self {
        AttachmentView {
            name: name.to_owned(),
            holder: node_name(metadata, attachment.holder),
            seeds: attachment.settings.seeds.clone(),
            nodes: attachment.nodes.keys().cloned().collect(),
            answering: attachment.nodes.values().filter(|answers| **answers).count(),
            tls: attachment.settings.tls.is_some(),
            interval_ms: attachment.settings.interval_ms,
            topic: samples_topic(name),
            age_ms: age_ms(call, attachment.attached),
        }
    }
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("beam.list", "List the attached Erlang clusters", (Method::Get, "/v1/beam/clusters"), run)
        .docs("Shows how many nodes answered the last sample, and which muster node holds the connections.")
        .examples(&[Example { command: "muster beam list", says: "every attached cluster" }])
        .guard(Guard::Handler)
        .reads_state()
        .aliases(&["ls"])
        .escaped_text(render)
}

async fn run(call: Call<Ports>, input: ReadInput) -> Result<Output, OpError> {
    let metadata = input.read(&call).await?;
    let visible = metadata.attachments.iter().filter(|(name, _)| call.principal.sees(name));
    Ok(Output { clusters: visible.map(|(name, it)| AttachmentView::new(&call, &metadata, name, it)).collect() })
}

fn render(Output { clusters }: Output) -> String {
    if clusters.is_empty() {
        return format!("no Erlang clusters; {HOW_TO_ATTACH}");
    }
    let row = |it: AttachmentView| {
        let (up, tls) = (format!("{}/{}", it.answering, it.nodes.len()), if it.tls { "yes" } else { "no" });
        vec![it.name, up, it.holder, tls.to_owned(), human::duration(it.age_ms), it.seeds.join(",")]
    };
    human::table(
        &["CLUSTER", "NODES UP", "HOLDER", "TLS", "AGE", "SEEDS"],
        &clusters.into_iter().map(row).collect::<Vec<_>>(),
    )
}
