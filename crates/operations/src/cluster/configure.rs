//! `cluster.configure`: changes the settings of the whole cluster.

use std::collections::BTreeMap;

use metadata::{Command, Metadata, cluster_settings};
use ports::Ports;
use rpc::human::{self, count};
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stream::topic;

use crate::common::{command, not_valid};
use crate::topic::configure::DEFAULT;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Settings to change, under the names of Kafka's broker settings. The value `default` resets a setting.
    #[serde(deserialize_with = "crate::common::settings_with_units")]
    config: BTreeMap<String, String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    /// All settings that are set now.
    config: BTreeMap<String, String>,
    /// Consequences, and values that do not work as in Kafka.
    notes: Vec<String>,
}

pub(crate) fn operation() -> Operation<Ports> {
    let summary = "Change the defaults of topics and the other settings of the cluster";
    Operation::new("cluster.configure", summary, (Method::Put, "/v1/cluster/config"), run)
        .docs(
            "Applies to all nodes, without a restart. A default also applies to existing topics that have no value of their \
             own: shorter retention deletes their records, which is irreversible. `cluster settings` lists the settings.",
        )
        .examples(&[
            Example {
                command: "muster cluster configure --config log.retention.ms=-1 --config message.max.bytes=10485760",
                says: "keep records for ever, and allow batches of 10 MiB",
            },
            Example { command: "muster cluster configure --config log.level=debug", says: "all nodes log more" },
        ])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .audited(&["config"])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    if input.config.is_empty() {
        return Err(OpError::field("config", "is empty: name at least one setting"));
    }
    let changes = checked("config", input.config)?;
    let before = call.context.core.metadata();
    let (_, after) = command(&call, Command::ConfigureCluster { changes }).await?;
    let mut notes = caveats(&after);
    if let Some((loss, topics)) = data_loss(&before, &after) {
        notes.push(format!("{loss} ({})", count(topics, "topic")));
    }
    Ok(Output { config: after.cluster_settings.clone().into_iter().collect(), notes })
}

pub(super) fn checked(
    field: &str,
    config: impl IntoIterator<Item = (String, String)>,
) -> Result<Vec<(String, Option<String>)>, OpError> {
    let asked = config.into_iter().map(|(key, value)| (key, Some(value).filter(|value| value != DEFAULT)));
    cluster_settings::checked(asked).map_err(|error| not_valid(field, error))
}

/// The defaults of topics that do not work as in Kafka.
pub(super) fn caveats(metadata: &Metadata) -> Vec<String> {
    let caveat = |(key, value): (&String, &String)| {
        Some(format!("{key} {}", topic::caveat(topic::key_of_default(key)?, value)?))
    };
    metadata.cluster_settings.iter().filter_map(caveat).collect()
}

/// Which records the new defaults delete, and in how many topics.
pub(super) fn data_loss(before: &Metadata, after: &Metadata) -> Option<(&'static str, usize)> {
    let loss = |topic| crate::topic::declared::data_loss(&before.topic_config(topic), &after.topic_config(topic));
    let mut losses = after.topics.values().filter_map(loss);
    Some((losses.next()?, 1 + losses.count()))
}

fn text(output: Output) -> String {
    let text = if output.config.is_empty() {
        "the cluster has the default settings".to_owned()
    } else {
        format!("the cluster is configured: {}", human::pairs(&output.config))
    };
    text + &crate::common::notes_text(&output.notes)
}
