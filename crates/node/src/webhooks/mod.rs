//! Sends events to webhooks, in order and at least once. The leader of `__meta` does it.

mod request;

use std::collections::BTreeMap;
use std::time::Duration;

use base::limits::REQUEST_DEADLINE_DEFAULT;
use base::{GroupId, Mono};
use metadata::{Command, EVENTS_TOPIC, WebhookChange, WebhookRecord};
use serde_json::Value;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use crate::handle::NodeHandle;
use crate::ports::{READ_BYTES, batches};
use crate::vault::Vault;

const LOOK_PAUSE: Duration = Duration::from_millis(200);
const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(60);
/// The longest pause that a receiver can ask for.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(600);

/// Keeps one task for each webhook while this node leads, so that a slow receiver holds up no other.
pub(crate) async fn run(handle: NodeHandle, vault: Vault) {
    let (mut changes, mut senders) = (handle.views.changes.subscribe(), BTreeMap::new());
    while changes.changed().await.is_ok() {
        let leads = handle.leader(GroupId::META).is_some_and(|info| info.leader == Some(handle.me()));
        let hooks = if leads { handle.metadata().webhooks.clone() } else { Default::default() };
        senders.retain(|id, _| hooks.values().any(|hook| hook.id == *id));
        for (name, hook) in hooks {
            senders.entry(hook.id).or_insert_with(|| {
                let sender = Sender { handle: handle.clone(), vault: vault.clone(), name, hook, offset: 0 };
                AbortOnDropHandle::new(tokio::spawn(sender.run()))
            });
        }
        sleep(LOOK_PAUSE).await;
    }
}

struct Sender {
    handle: NodeHandle,
    vault: Vault,
    name: String,
    /// Its `next` runs ahead of the stored one: events that it does not want are not worth a command.
    hook: WebhookRecord,
    /// In the topic of events. It is not stored, because offsets may begin again after a recovery.
    offset: i64,
}

fn deadline() -> Mono {
    runtime::Clock.now().mono.plus(REQUEST_DEADLINE_DEFAULT)
}

impl Sender {
    async fn run(mut self) {
        let mut states = self.handle.metadata.clone();
        while states.wait_for(|state| state.outbox_next > self.hook.next).await.is_ok() {
            let events = self.read().await.unwrap_or_default();
            if events.is_empty() {
                sleep(LOOK_PAUSE).await;
            }
            for event in events {
                let Some(sequence) = event["sequence"].as_u64().filter(|it| *it >= self.hook.next) else { continue };
                if self.hook.wants(&event) {
                    self.deliver(sequence, &event).await;
                }
                self.hook.next = sequence + 1;
            }
        }
    }

    /// None while the topic cannot be read.
    async fn read(&mut self) -> Option<Vec<Value>> {
        let group = crate::console::partition(&self.handle, EVENTS_TOPIC)?;
        let read = batches(&self.handle, group, self.offset, READ_BYTES, deadline()).await.ok()?;
        self.offset = self.offset.max(read.log_start_offset);
        let mut events = Vec::new();
        for (offset, record) in read.batches.iter().flat_map(stream::record::decode_batch).flatten() {
            self.offset = offset + 1;
            events.extend(record.value.and_then(|value| serde_json::from_slice::<Value>(&value).ok()));
        }
        Some(events)
    }

    /// Until the receiver has accepted it.
    async fn deliver(&mut self, sequence: u64, event: &Value) {
        let mut pause = RETRY_FIRST;
        while let Err(request::Failure { reason, retry_after }) =
            request::post(&self.vault, &self.hook.target, event).await
        {
            if self.hook.failure.as_ref() != Some(&reason) {
                tracing::warn!(webhook = self.name, reason, "cannot send an event; trying again");
                self.report(sequence, Some(reason)).await;
            }
            sleep(retry_after.unwrap_or_default().clamp(pause, RETRY_AFTER_MAX)).await;
            pause = (pause * 2).min(RETRY_MAX);
        }
        self.report(sequence, None).await;
    }

    /// If the report is lost, the next leader sends the event again.
    async fn report(&mut self, sequence: u64, failure: Option<String>) {
        let change = WebhookChange::Report { id: self.hook.id, sequence, failure: failure.clone() };
        if self.handle.commit(deadline(), Command::ChangeWebhook { name: self.name.clone(), change }).await.is_ok() {
            self.hook.failure = failure;
        }
    }
}
