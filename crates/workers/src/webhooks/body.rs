//! The body of a webhook's request.

use metadata::WebhookFormat;
use serde_json::{Value, json};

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

/// The event with a line of `text` for chat services, or that line alone.
pub(super) fn body(event: &Value, format: Option<WebhookFormat>) -> String {
    let mut text = text(event);
    let mut body = match format {
        None => event.clone(),
        Some(WebhookFormat::Text) => {
            if let (Some(severity), Some(remedy)) = (event["severity"].as_str(), event["remedy"].as_str()) {
                text += &format!(" ({severity}): {remedy}");
            }
            json!({})
        }
    };
    body["text"] = without_markup(&text).into();
    body.to_string()
}

/// Names the event and its subject, and adds the summary of an alert.
fn text(event: &Value) -> String {
    let names: Vec<&str> = NAMES.iter().filter_map(|field| event[field].as_str()).collect();
    let mut text = names.join(" ");
    if let Some(partition) = event["partition"].as_u64() {
        text += &format!(" partition {partition}");
        if let Some(node) = event["node_name"].as_str() {
            text += &format!(" on {node}");
        }
    }
    if let Some(summary) = event["summary"].as_str() {
        text += &format!(": {summary}");
    }
    text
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
