//! A receiver gets an event only after all earlier events that it wants, and gets each of them in the end.

use std::collections::BTreeMap;

use metadata::Metadata;
use serde_json::Value;

pub const IN_ORDER: &str = "each event reaches a webhook in order, at least once";

#[derive(Default)]
pub struct Webhooks {
    /// By sequence.
    events: BTreeMap<u64, Value>,
    /// By URL.
    receivers: BTreeMap<String, Receiver>,
}

struct Receiver {
    /// The sequence of its first event. If that announces its webhook, it always gets it.
    first: u64,
    /// It wants only the events whose names begin so.
    subject: String,
    /// It has accepted all events that it wants below this sequence.
    next: u64,
}

impl Webhooks {
    pub fn happened(&mut self, sequence: u64, event: &Value) {
        self.events.insert(sequence, event.clone());
    }

    pub fn committed(&mut self, state: &Metadata) {
        for hook in state.webhooks.values() {
            let url = String::from_utf8_lossy(&hook.target.url.bytes).into_owned();
            let subject = hook.target.events.first().map(|subject| format!("{subject}.")).unwrap_or_default();
            self.receivers.entry(url).or_insert(Receiver { first: hook.next, subject, next: hook.next });
        }
    }

    /// The sequence of the first event that the receiver at `url` wants and lacks.
    #[must_use]
    pub fn first_missing(&self, url: &str) -> Option<u64> {
        let receiver = self.receivers.get(url)?;
        let is_wanted = |sequence: u64, event: &Value| {
            sequence == receiver.first && event["event"] == "webhook.created"
                || event["event"].as_str().is_some_and(|name| name.starts_with(&receiver.subject))
        };
        self.events
            .range(receiver.next..)
            .find(|(sequence, event)| is_wanted(**sequence, event))
            .map(|(sequence, _)| *sequence)
    }

    /// The receiver at `url` has accepted a request.
    ///
    /// # Errors
    /// If the body is no event that happened, or the receiver lacks an earlier one.
    pub fn accepted(&mut self, url: &str, body: &str) -> Result<(), String> {
        let mut event: Value = serde_json::from_str(body).map_err(|error| format!("{url} got {body}: {error}"))?;
        event.as_object_mut().and_then(|fields| fields.remove("text"));
        let sequence = event["sequence"].as_u64().filter(|sequence| self.events.get(sequence) == Some(&event));
        let sequence = sequence.ok_or_else(|| format!("{url} got {body}, which did not happen"))?;
        let missing = self.first_missing(url);
        let receiver = self.receivers.get_mut(url).ok_or_else(|| format!("{url} is the URL of no webhook"))?;
        if sequence >= receiver.next && missing != Some(sequence) {
            return Err(format!("{url} got event {sequence}; the next that it wants is {missing:?}"));
        }
        receiver.next = receiver.next.max(sequence + 1);
        Ok(())
    }
}
