//! Webhooks: where events are sent, and how far each has got.

use auth::Sealed;
use base::{ErrorCode, Wall};
use minicbor::{Decode, Encode};
use serde_json::json;

use crate::apply::{Applied, Context, refuse};
use crate::limits::WEBHOOKS_MAX;
use crate::{CommandResult, Metadata};

/// What the URL of a webhook is sealed for. With chat services, the URL is the credential.
pub const WEBHOOK_URL_PURPOSE: &str = "webhook-url";

/// Which events go where.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct WebhookTarget {
    #[n(0)]
    pub url: Sealed,
    /// Its scheme, host and port, which may be shown.
    #[n(1)]
    pub origin: String,
    /// See [`is_event_of`]; empty for all.
    #[n(2)]
    pub events: Vec<String>,
    /// Name of the secret with which bodies are signed.
    #[n(3)]
    pub signing_secret: Option<String>,
    /// Name of the secret that is sent as a bearer token.
    #[n(4)]
    pub bearer_secret: Option<String>,
    /// `None`: the whole event. Any other needs cluster version 4.
    #[n(5)]
    pub format: Option<WebhookFormat>,
}

/// The body of a webhook's requests, if it is not the whole event.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum WebhookFormat {
    /// An object with the single field `text`.
    #[n(0)]
    Text,
}

/// A webhook.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct WebhookRecord {
    /// The index of the entry that created it.
    #[n(0)]
    pub id: u64,
    #[n(1)]
    pub target: WebhookTarget,
    /// Sequence of the first event that may still have to be sent.
    #[n(2)]
    pub next: u64,
    /// When the receiver last accepted an event.
    #[n(3)]
    pub delivered: Option<Wall>,
    /// Why the last attempt failed.
    #[n(4)]
    pub failure: Option<String>,
}

/// A change to a webhook.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum WebhookChange {
    #[n(0)]
    Create(#[n(0)] Box<WebhookTarget>),
    #[n(1)]
    Delete,
    /// The outcome of an attempt to send the event with this sequence.
    #[n(2)]
    Report {
        #[n(0)]
        id: u64,
        #[n(1)]
        sequence: u64,
        #[n(2)]
        failure: Option<String>,
    },
}

/// Whether `selector` is the name of the event, or the subject before its dot.
#[must_use]
pub fn is_event_of(selector: &str, event: &str) -> bool {
    event.strip_prefix(selector).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

impl WebhookTarget {
    /// The names of its secrets.
    pub fn secrets(&self) -> impl Iterator<Item = &str> {
        self.signing_secret.iter().chain(&self.bearer_secret).map(String::as_str)
    }
}

impl WebhookRecord {
    /// Whether it is to get this event. It always gets that of its own creation, which shows that it works.
    #[must_use]
    pub fn wants(&self, event: &serde_json::Value) -> bool {
        let (name, events) = (event["event"].as_str().unwrap_or_default(), &self.target.events);
        event["meta_index"] == self.id || events.is_empty() || events.iter().any(|it| is_event_of(it, name))
    }
}

impl Metadata {
    pub(crate) fn change_webhook(&mut self, context: Context, name: &str, change: &WebhookChange) -> Applied {
        match (change, self.webhooks.get_mut(name)) {
            (WebhookChange::Create(target), None) => return self.create_webhook(context, name, target),
            (WebhookChange::Create(_), Some(_)) => {
                return refuse(ErrorCode::AlreadyExists, format!("there is a webhook {name} already"));
            }
            (_, None) => return refuse(ErrorCode::NotFound, format!("there is no webhook {name:?}")),
            (WebhookChange::Delete, Some(_)) => _ = self.webhooks.remove(name),
            // A former leader's report may arrive late.
            (WebhookChange::Report { id, sequence, .. }, Some(hook)) if *id != hook.id || *sequence < hook.next => {}
            (WebhookChange::Report { sequence, failure, .. }, Some(hook)) => {
                hook.failure.clone_from(failure);
                if failure.is_none() {
                    (hook.next, hook.delivered) = (sequence.saturating_add(1), Some(context.now));
                }
            }
        }
        Ok(CommandResult::Done)
    }

    fn create_webhook(&mut self, context: Context, name: &str, target: &WebhookTarget) -> Applied {
        self.check_secrets(target.secrets())?;
        if self.webhooks.len() >= WEBHOOKS_MAX {
            let message = format!("the cluster has {WEBHOOKS_MAX} webhooks, its maximum; delete some");
            return refuse(ErrorCode::FailedPrecondition, message);
        }
        let (id, next) = (context.index, self.outbox_next);
        let hook = WebhookRecord { id, target: target.clone(), next, delivered: None, failure: None };
        self.webhooks.insert(name.to_owned(), hook);
        self.publish(context, name, json!({ "event": "webhook.created", "webhook": name }));
        Ok(CommandResult::Done)
    }
}
