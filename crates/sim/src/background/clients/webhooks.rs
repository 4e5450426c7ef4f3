//! Creates two webhooks: one for all events, and one with a secret for the events of backups.

use metadata::{Command, SecretChange, WebhookChange, WebhookTarget};

use super::Client;
use crate::background::twins::sealed;
use crate::check::background::webhooks::IN_ORDER;

const SECRET: &str = "signing-key";
const NAMES: [&str; 2] = ["all", "backup"];

pub async fn run(client: Client) {
    let put = Command::ChangeSecrets { change: SecretChange::Put(SECRET.into(), sealed(b"key")) };
    client.reach(|state| (!state.secrets.contains_key(SECRET)).then(|| put.clone())).await;
    for name in NAMES {
        // The name doubles as the URL.
        let mut target = WebhookTarget { url: sealed(name.as_bytes()), ..WebhookTarget::default() };
        if name != "all" {
            target.events = vec![name.to_owned()];
            target.signing_secret = Some(SECRET.to_owned());
        }
        let create = Command::ChangeWebhook { name: name.into(), change: WebhookChange::Create(Box::new(target)) };
        client.reach(|state| (!state.webhooks.contains_key(name)).then(|| create.clone())).await;
    }
    while !client.is_closing() {
        client.pause(100, 200).await;
    }
    let end = client.state().outbox_next;
    for name in NAMES {
        client
            .eventually(IN_ORDER, |outside| {
                let sequence = outside.webhooks.first_missing(name).filter(|sequence| *sequence < end)?;
                Some(format!("webhook {name} never gets event {sequence}: {:?}", outside.state.webhooks.get(name)))
            })
            .await;
        let delete = Command::ChangeWebhook { name: name.into(), change: WebhookChange::Delete };
        client.reach(|state| state.webhooks.contains_key(name).then(|| delete.clone())).await;
    }
}
