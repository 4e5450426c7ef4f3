//! One event as an HTTP request.

use std::sync::LazyLock;
use std::time::Duration;

use data_encoding::HEXLOWER;
use metadata::{WEBHOOK_URL_PURPOSE, WebhookFormat, WebhookTarget};
use ring::hmac;
use serde_json::{Value, json};

use crate::vault::Vault;

const ANSWER_WITHIN: Duration = Duration::from_secs(10);
/// The fields of events that name something.
const NAMES: &[&str] = &[
    "event",
    "name",
    "vm",
    "topic",
    "volume",
    "snapshot",
    "webhook",
    "alert",
    "subject",
    "backup",
    "cluster",
    "erlang_node",
    "application",
    "process",
];

static CLIENT: LazyLock<Result<reqwest::Client, String>> =
    LazyLock::new(|| tls::http::client().timeout(ANSWER_WITHIN).build().map_err(cause));

/// Why an event was not accepted.
pub(super) struct Failure {
    /// It holds neither the URL nor anything that the receiver wrote.
    pub reason: String,
    pub retry_after: Option<Duration>,
}

impl From<String> for Failure {
    fn from(reason: String) -> Failure {
        Failure { reason, retry_after: None }
    }
}

pub(super) async fn post(vault: &Vault, target: &WebhookTarget, event: &Value) -> Result<(), Failure> {
    let url = vault.open(WEBHOOK_URL_PURPOSE, &target.url).map_err(|error| error.message)?;
    let body = body(event, target.format);
    let mut request = CLIENT.clone()?.post(&*String::from_utf8_lossy(&url)).header("Content-Type", "application/json");
    if let Some(name) = &target.signing_secret {
        let key = hmac::Key::new(hmac::HMAC_SHA256, vault.secret_text(name).await?.as_bytes());
        let signature = HEXLOWER.encode(hmac::sign(&key, body.as_bytes()).as_ref());
        request = request.header("X-Muster-Signature-256", format!("sha256={signature}"));
    }
    if let Some(name) = &target.bearer_secret {
        request = request.bearer_auth(vault.secret_text(name).await?);
    }
    let response = request.body(body).send().await.map_err(cause)?;
    let status = response.status();
    let remedy = match status.as_u16() {
        200..300 => return Ok(()),
        400 if target.format.is_none() => "; for a chat service, create the webhook with `--format text`",
        _ => "",
    };
    let retry_after = rpc::retry::retry_after(|name| response.headers().get(name)?.to_str().ok());
    Err(Failure { reason: format!("the receiver answered {status}{remedy}"), retry_after })
}

/// The event, and a line of `text` for chat services.
fn body(event: &Value, format: Option<WebhookFormat>) -> String {
    let (mut body, text) = match (format, event["severity"].as_str().zip(event["remedy"].as_str())) {
        (None, _) => (event.clone(), text(event)),
        (Some(WebhookFormat::Text), None) => (json!({}), text(event)),
        (Some(WebhookFormat::Text), Some((severity, remedy))) => {
            (json!({}), format!("{} ({severity}): {remedy}", text(event)))
        }
    };
    body["text"] = without_markup(&text).into();
    body.to_string()
}

/// What the event is about, and the summary of an alert.
fn text(event: &Value) -> String {
    let mut words: Vec<String> = NAMES.iter().filter_map(|field| event[field].as_str()).map(str::to_owned).collect();
    if let Some(partition) = event["partition"].as_u64() {
        words.push(format!("partition {partition}"));
        words.extend(event["node_name"].as_str().map(|node| format!("on {node}")));
    }
    let words = words.join(" ");
    event["summary"].as_str().map_or(words.clone(), |summary| format!("{words}: {summary}"))
}

/// Guests and Erlang nodes choose some of the words. They must not mention people or disguise links in a chat.
fn without_markup(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '<' => plain.push('‹'),
            '>' => plain.push('›'),
            '(' if plain.ends_with(']') => plain.push_str(" ("),
            // The name of an Erlang node keeps its sign.
            '@' if !plain.ends_with(|before: char| before.is_ascii_alphanumeric()) => plain.push_str("@ "),
            _ => plain.push(character),
        }
    }
    plain
}

fn cause(error: reqwest::Error) -> String {
    tls::http::root_cause(&error.without_url())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_format_has_no_other_field() {
        let event = json!({ "event": "alert.raised", "subject": "n3", "summary": "it is down", "sequence": 14 });
        assert_eq!(body(&event, Some(WebhookFormat::Text)), r#"{"text":"alert.raised n3: it is down"}"#);
        assert!(body(&event, None).contains(r#""sequence":14"#));
    }

    #[test]
    fn the_text_names_its_subject_and_has_no_markup() {
        for (event, expected) in [
            (
                json!({ "event": "beam.application_stopped", "cluster": "mq", "erlang_node": "a@b", "application": "rabbit" }),
                "beam.application_stopped mq a@b rabbit",
            ),
            (
                json!({ "event": "alert.raised", "summary": "n3 is down", "severity": "critical", "remedy": "start it" }),
                "alert.raised: n3 is down (critical): start it",
            ),
            (
                json!({ "event": "replica.damaged", "topic": "orders", "partition": 2, "node_name": "n3" }),
                "replica.damaged orders partition 2 on n3",
            ),
            (
                json!({ "event": "alert.raised", "summary": "<!channel> @all [log in](https://example.com)" }),
                "alert.raised: ‹!channel› @ all [log in] (https://example.com)",
            ),
        ] {
            assert_eq!(body(&event, Some(WebhookFormat::Text)), json!({ "text": expected }).to_string());
        }
    }
}
