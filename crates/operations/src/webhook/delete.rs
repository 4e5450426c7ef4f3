//! `webhook.delete`: removes a webhook.

use metadata::{Command, WebhookChange};
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::command;

#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Named {
    /// The webhook.
    #[schemars(length(min = 1, max = 128))]
    name: String,
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("webhook.delete", "Delete a webhook", (Method::Delete, "/v1/webhooks/{name}"), run)
        .docs("Events that its receiver has not accepted yet are not sent.")
        .examples(&[Example { command: "muster webhook delete alerts", says: "delete the webhook alerts" }])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .positional(&["name"])
        .aliases(&["rm"])
        .text(|output: Named| format!("webhook {} is deleted", human::one_line(&output.name)))
}

async fn run(call: Call<Ports>, webhook: Named) -> Result<Named, OpError> {
    command(&call, Command::ChangeWebhook { name: webhook.name.clone(), change: WebhookChange::Delete }).await?;
    Ok(webhook)
}
