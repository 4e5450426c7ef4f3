//! Sends events to webhooks, in order and at least once. The leader of `__meta` does it.

mod body;

use base::Millis;
use base::limits::REQUEST_DEADLINE_DEFAULT;
use base::simulation::{Plant, planted};
use data_encoding::HEXLOWER;
use engine::ReadPartition;
use metadata::{Command, EVENTS_TOPIC, PartitionRecord, WEBHOOK_URL_PURPOSE, WebhookChange, WebhookRecord};
use ring::hmac;
use serde_json::Value;

use crate::ports::{Ports, Post, Response};
use crate::retry::Retry;
use crate::runners::{for_each_assigned, while_leading};
use crate::{Context, Result};

/// Between two reads while an event has not reached its topic yet.
const READ_PAUSE: Millis = Millis(200);
const READ_BYTES: u32 = 1 << 20;
const RETRY: Retry = Retry::every(Millis(500)).doubling_to(Millis(60_000));
/// The longest pause that a receiver can ask for.
const RETRY_AFTER_MAX: Millis = Millis(600_000);

/// Each webhook has a sender of its own, so that a slow receiver holds up no other.
pub(crate) async fn run(context: Context, ports: Ports) {
    let send = |name, _, hook| Sender { context: &context, ports: &ports, name, hook, offset: 0, revivals: 0 }.run();
    let send_all = || for_each_assigned(&context, |metadata| &metadata.webhooks, |hook| Some(hook.id), &send);
    while_leading(&context, send_all).await;
}

struct Sender<'a> {
    context: &'a Context,
    ports: &'a Ports,
    name: String,
    /// Its `next` runs ahead of the stored one: events that the webhook does not want are not worth a command.
    hook: WebhookRecord,
    /// The position in the topic of events. It is not stored, because offsets may begin again after a recovery.
    offset: i64,
    /// Those of that topic. Each may give the offsets below `offset` to new events.
    revivals: u32,
}

impl Sender<'_> {
    async fn run(mut self) {
        if planted(Plant::WebhookResumesAtEnd) {
            self.hook.next = self.context.metadata().outbox_next;
        }
        loop {
            self.context.until(|metadata| metadata.outbox_next > self.hook.next).await;
            let events = self.read_events().await.unwrap_or_default();
            if events.is_empty() {
                self.context.sleep(READ_PAUSE).await;
            }
            for event in events {
                let Some(sequence) = event["sequence"].as_u64() else { continue };
                if sequence < self.hook.next {
                    continue;
                }
                if self.hook.wants(&event) {
                    self.deliver(sequence, &event).await;
                }
                self.hook.next = sequence + 1;
            }
        }
    }

    async fn read_events(&mut self) -> Result<Vec<Value>> {
        let group = self.context.only_partition(EVENTS_TOPIC)?;
        let revivals = self.context.metadata().partitions.get(&group).map_or(0, PartitionRecord::revivals);
        if std::mem::replace(&mut self.revivals, revivals) != revivals {
            self.offset = 0;
        }
        let read = ReadPartition::at(group, self.offset, READ_BYTES);
        let read = self.context.read_partition(REQUEST_DEADLINE_DEFAULT, read).await?;
        self.offset = self.offset.max(read.log_start_offset);
        let mut events = Vec::new();
        for (offset, record) in read.batches.iter().flat_map(stream::record::decode_batch).flatten() {
            self.offset = offset + 1;
            if let Some(event) = record.value.and_then(|value| serde_json::from_slice(&value).ok()) {
                events.push(event);
            }
        }
        Ok(events)
    }

    /// Posts the event, and retries with backoff until the receiver answers 2xx.
    async fn deliver(&mut self, sequence: u64, event: &Value) {
        let mut backoff = RETRY.begin(self.context.now().mono);
        loop {
            let mut asked_pause = Millis(0);
            let reason = match self.post(event).await {
                Ok(Response { status: 200..300, .. }) => break,
                Ok(response) => {
                    let asked_ms = response.retry_after.unwrap_or_default().as_millis();
                    asked_pause = Millis(asked_ms.min(RETRY_AFTER_MAX.0.into()) as u64);
                    self.describe_refusal(&response)
                }
                Err(_) if planted(Plant::WebhookTimeoutCounts) => break,
                Err(failure) => failure.message,
            };
            if self.hook.failure.as_ref() != Some(&reason) {
                tracing::warn!(webhook = self.name, reason, "cannot send an event; trying again");
                self.report(sequence, Some(reason)).await;
            }
            let pause = backoff.next_pause(self.context.now().mono).unwrap_or_default();
            self.context.sleep(pause.max(asked_pause)).await;
        }
        self.report(sequence, None).await;
    }

    async fn post(&self, event: &Value) -> Result<Response> {
        let target = &self.hook.target;
        let secrets = &self.ports.secrets;
        let url = String::from_utf8_lossy(&secrets.open(WEBHOOK_URL_PURPOSE, &target.url)?).into_owned();
        let mut post = Post { url, body: body::body(event, target.format), signature: None, bearer_token: None };
        if let Some(name) = &target.signing_secret {
            let key = hmac::Key::new(hmac::HMAC_SHA256, secrets.text(name).await?.as_bytes());
            let signature = hmac::sign(&key, post.body.as_bytes());
            post.signature = Some(format!("sha256={}", HEXLOWER.encode(signature.as_ref())));
        }
        if let Some(name) = &target.bearer_secret {
            post.bearer_token = Some(secrets.text(name).await?);
        }
        self.ports.receivers.post(post).await
    }

    fn describe_refusal(&self, response: &Response) -> String {
        let mut reason = format!("the receiver answered {}", response.status_text);
        if response.status == 400 && self.hook.target.format.is_none() {
            reason += "; for a chat service, create the webhook with `--format text`";
        }
        reason
    }

    /// Records the outcome of an attempt. If the report is lost, the next leader sends the event again.
    async fn report(&mut self, sequence: u64, failure: Option<String>) {
        let change = WebhookChange::Report { id: self.hook.id, sequence, failure: failure.clone() };
        let command = Command::ChangeWebhook { name: self.name.clone(), change };
        if self.context.commit(REQUEST_DEADLINE_DEFAULT, command).await.is_ok() {
            self.hook.failure = failure;
        }
    }
}
