//! `webhook.create`: has events sent to a URL.

use metadata::{Command, EVENTS, WEBHOOK_URL_PURPOSE, WebhookChange, WebhookFormat, WebhookTarget, is_event_of};
use ports::{Ports, failure};
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use url::Url;

use super::Format;
use crate::common::{check_secret_name, command};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The webhook's name.
    name: String,
    /// Where to post events. It is stored as a secret. On the command line `-` reads it from standard input.
    #[schemars(length(max = 4_096))]
    url: String,
    /// Only these events, each a name such as `node.lost` or a subject such as `vm`.
    #[serde(default)]
    #[schemars(length(max = 64))]
    event: Vec<String>,
    /// Name of the secret with which bodies are signed, in the header X-Muster-Signature-256.
    signing_secret: Option<String>,
    /// Name of the secret to send as a bearer token.
    bearer_secret: Option<String>,
    /// What is posted: `json` is the whole event, `text` only a line about it, as chat services want it.
    #[serde(default)]
    format: Format,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    name: String,
    /// Scheme, host and port of its URL.
    origin: String,
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("webhook.create", "Send the cluster's events to a URL", (Method::Post, "/v1/webhooks"), run)
        .docs("Each event is posted as JSON, in order, until the receiver accepts it. The first is `webhook.created`.")
        .examples(&[Example {
            command: "muster webhook create alerts https://hooks.example.org/muster --event node.lost --event vm.failed",
            says: "be told of lost nodes and failed VMs",
        }])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .audited(&["name"])
        .positional(&["name", "url"])
        .stdin("url")
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let Input { name, url, event: events, signing_secret, bearer_secret, format } = input;
    check_secret_name("name", &name)?;
    for (field, secret) in [("signing_secret", &signing_secret), ("bearer_secret", &bearer_secret)] {
        secret.iter().try_for_each(|secret| check_secret_name(field, secret))?;
    }
    events.iter().try_for_each(|selector| check_event(selector))?;
    let url =
        Url::parse(url.trim_start_matches('\u{feff}')).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let url = url.ok_or_else(|| OpError::field("url", "must be a URL that begins with https:// or http://"))?;
    let origin = url.origin().ascii_serialization();
    let url =
        call.context.vault.seal(WEBHOOK_URL_PURPOSE, url.as_str().as_bytes(), call.deadline).await.map_err(failure)?;
    let format = (format == Format::Text).then_some(WebhookFormat::Text);
    let target = Box::new(WebhookTarget { url, origin: origin.clone(), events, signing_secret, bearer_secret, format });
    command(&call, Command::ChangeWebhook { name: name.clone(), change: WebhookChange::Create(target) }).await?;
    Ok(Output { name, origin })
}

fn check_event(selector: &str) -> Result<(), OpError> {
    let names = || EVENTS.iter().map(|(name, _)| *name);
    if names().any(|name| is_event_of(selector, name)) {
        return Ok(());
    }
    let selector = human::shorten(selector, 80);
    let error = OpError::field("event", format!("must name an event or its subject, is {selector:?}"));
    Err(error.hint("for example `node.lost` or `vm`; docs/reference/events.md lists all").suggest(&selector, names()))
}

fn text(output: Output) -> String {
    let name = human::one_line(&output.name);
    let origin = human::one_line(&output.origin);
    format!("webhook {name} sends to {origin}; `muster webhook list` shows whether events arrive")
}
