//! `topic.configure`: changes the settings of a topic.

use std::collections::BTreeMap;

use metadata::Command;
use ports::Ports;
use rpc::{Call, Example, Guard, Idempotency, Method, OpError, Operation, Permission, Role, human};
use schemars::JsonSchema;
use serde::Deserialize;

use super::TopicView;
use crate::common::{age_ms, command, not_valid};
use crate::rights;

/// The value that resets a setting.
pub(crate) const DEFAULT: &str = "default";

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The topic's name.
    #[schemars(length(min = 1, max = 249))]
    name: String,
    /// Settings to change, under the names that Kafka uses. Times and sizes may have a unit. The value `default` resets a setting.
    #[serde(deserialize_with = "crate::common::settings_with_units")]
    config: BTreeMap<String, String>,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("topic.configure", "Change the settings of a topic", (Method::Put, "/v1/topics/{name}/config"), run)
        .docs(
            "Settings that are not named stay as they are. Shorter retention deletes records within seconds, which is \
             irreversible. Of `muster.events` and the consoles of VMs, only retention and throttles can be changed.",
        )
        .examples(&[
            Example {
                command: "muster topic configure orders --config retention.ms=1d",
                says: "keep records for a day",
            },
            Example {
                command: "muster topic configure orders --config retention.ms=default",
                says: "use the cluster's default: 7 days unless it was changed",
            },
        ])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .audited(&["config"])
        .guard(Guard::Handler)
        .positional(&["name"])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<TopicView, OpError> {
    rights::topic(&call, Role::Operator, &input.name)?;
    if input.config.is_empty() {
        return Err(OpError::field("config", "is empty: name at least one setting"));
    }
    let value = |value: String| (value != DEFAULT).then_some(value);
    let changes: Vec<_> = input.config.into_iter().map(|(key, text)| (key, value(text))).collect();
    metadata::check_topic_changes(&input.name, &changes).map_err(|error| not_valid("config", error))?;
    let configure = Command::ConfigureTopic { name: input.name.clone(), changes, replace: false };
    let (_, metadata) =
        command(&call, configure).await.map_err(|failed| super::with_nearest(&call, &input.name, failed))?;
    let topic = super::find(&metadata, &input.name)?;
    Ok(super::view(&metadata, topic, age_ms(&call, topic.created)))
}

fn text(topic: TopicView) -> String {
    let name = human::one_line(&topic.name);
    let text = if topic.config.is_empty() {
        format!("topic {name} has the default settings")
    } else {
        format!("topic {name} is configured: {}", human::pairs(&topic.config))
    };
    text + &crate::common::notes_text(&topic.notes)
}
