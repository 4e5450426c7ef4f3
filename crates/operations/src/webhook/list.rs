//! `webhook.list`: the webhooks, and whether their events arrive.

use ports::Ports;
use rpc::{Call, Column, Example, Method, NoInput, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::Serialize;

use super::Format;
use crate::common::{age_ms, latest};

#[derive(Serialize, JsonSchema)]
struct Output {
    webhooks: Vec<WebhookView>,
}

#[derive(Serialize, JsonSchema)]
struct WebhookView {
    name: String,
    /// Scheme, host and port of its URL.
    origin: String,
    /// Empty for all.
    events: Vec<String>,
    format: Format,
    /// Names of the secrets that it uses.
    secrets: Vec<String>,
    /// How long ago its receiver last accepted an event.
    delivered_ago_ms: Option<u64>,
    /// Why the last attempt failed.
    failure: Option<String>,
}

const COLUMNS: &[Column] = &[
    Column::plain("NAME", "/name"),
    Column::plain("SENDS TO", "/origin"),
    Column::plain("EVENTS", "/events"),
    Column::duration("LAST DELIVERY", "/delivered_ago_ms"),
    Column::plain("FAILURE", "/failure"),
];

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("webhook.list", "List the webhooks", (Method::Get, "/v1/webhooks"), run)
        .docs("Of each URL only scheme, host and port are shown.")
        .examples(&[Example { command: "muster webhook list", says: "all webhooks, and whether their events arrive" }])
        .permission(Permission::Admin)
        .reads_state()
        .aliases(&["ls"])
        .table("/webhooks", COLUMNS, "no webhooks; create one with `muster webhook create`")
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    let metadata = latest(&call).await?;
    let webhooks = metadata.webhooks.iter().map(|(name, hook)| WebhookView {
        name: name.clone(),
        origin: hook.target.origin.clone(),
        events: hook.target.events.clone(),
        format: hook.target.format.map_or(Format::Json, |metadata::WebhookFormat::Text| Format::Text),
        secrets: hook.target.secrets().map(str::to_owned).collect(),
        delivered_ago_ms: hook.delivered.map(|then| age_ms(&call, then)),
        failure: hook.failure.clone(),
    });
    Ok(Output { webhooks: webhooks.collect() })
}
