//! `topic.create`: creates a topic.

use std::collections::BTreeMap;

use base::TopicId;
use metadata::Command;
use metadata::cluster_settings::NUM_PARTITIONS;
use ports::Ports;
use rpc::human::{self, count};
use rpc::{Call, Example, Guard, Idempotency, Method, OpError, Operation, Permission, Role};
use schemars::JsonSchema;
use serde::Deserialize;

use super::TopicView;
use crate::common::{command, not_valid, notes_text, random};
use crate::rights;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The topic's name: letters, digits, `.`, `_` and `-`. `muster.events`, `muster.audit` and `vm.*.console` are reserved.
    #[schemars(length(min = 1, max = 249))]
    name: String,
    /// How many partitions. By default 1, or the cluster's `num.partitions`.
    #[schemars(range(min = 1, max = 1024))]
    partitions: Option<u32>,
    /// How many nodes store each partition. By default up to three, growing as nodes join, or the cluster's `default.replication.factor`.
    #[schemars(range(min = 1, max = 512))]
    replication_factor: Option<u16>,
    /// Topic settings, under the names that Kafka uses. Times and sizes may have a unit: `retention.ms=1d`.
    #[serde(default)]
    #[serde(deserialize_with = "crate::common::settings_with_units")]
    config: BTreeMap<String, String>,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("topic.create", "Create a topic", (Method::Post, "/v1/topics"), run)
        .docs(
            "Each partition is replicated by its own Raft group. Without a replication factor, partitions get up to three \
             replicas as nodes join.",
        )
        .examples(&[
            Example { command: "muster topic create orders --partitions 3", says: "three partitions, up to three replicas each" },
            Example {
                command: "muster topic create scratch --replication-factor 1 --config compression.type=producer",
                says: "always one replica",
            },
        ])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .guard(Guard::Handler)
        .audited(&["name"])
        .positional(&["name"])
        .short(&[("partitions", 'p'), ("replication_factor", 'r')])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<TopicView, OpError> {
    rights::topic(&call, Role::Operator, &input.name)?;
    stream::topic::check_name(&input.name).map_err(|error| not_valid("name", error))?;
    let known = call.context.core.metadata();
    known
        .check_new_name(&input.name)
        .map_err(|reason| OpError::field("name", format!("is not available: {reason}")))?;
    for (key, value) in &input.config {
        stream::topic::check_config(key, value).map_err(|error| not_valid("config", error))?;
    }
    let create = Command::CreateTopic {
        name: input.name.clone(),
        topic_id: TopicId(random(&call)?),
        partitions: input.partitions.or(known.cluster_setting(NUM_PARTITIONS.key)).unwrap_or(1),
        replication_factor: input.replication_factor.or(known.default_replication_factor()),
        config: input.config.into_iter().collect(),
    };
    let (_, metadata) = command(&call, create).await?;
    let topic = super::find(&metadata, &input.name)?;
    Ok(super::view(&metadata, topic, 0))
}

fn text(topic: TopicView) -> String {
    let name = human::one_line(&topic.name);
    format!("topic {name} is created: {}{}", count(topic.partitions, "partition"), notes_text(&topic.notes))
}
