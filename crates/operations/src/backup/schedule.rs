//! `backup.schedule`: has the cluster make backups by itself.

use base::{Millis, Wall};
use metadata::limits::BACKUP_EVERY_MIN;
use metadata::{BACKUP_STORE_PURPOSE, BackupChange, BackupSchedule, Command};
use ports::{BackupAction, Ports, StoreAccess, failure};
use rpc::{Call, Example, Idempotency, Local, Method, OpError, Operation, human};
use schemars::JsonSchema;
use serde::Deserialize;

use super::status::{Status, text, view};
use super::store::{Store, duration_ms, on_store};
use crate::common::{command, moment};

const DAY: Millis = Millis(24 * 3_600_000);

#[derive(Deserialize, JsonSchema)]
struct Input {
    #[serde(flatten)]
    store: StoreAccess,
    /// The time between two backups, such as 6h; by default 24h.
    every: Option<String>,
    /// When a backup is due, such as 03:00; the others follow from `every`. By default the first is made now.
    at: Option<String>,
    /// How many scheduled backups are kept; by default 7, or 1 with `keep_for`.
    #[schemars(range(min = 1))]
    keep: Option<u32>,
    /// Also keep all that are younger than this, such as 30d.
    keep_for: Option<String>,
    /// Leave out volumes.
    #[serde(default)]
    without_volumes: bool,
    /// Allow the cluster's secrets to be written to a store that has no passphrase.
    #[serde(default)]
    unencrypted_secrets: bool,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Put, "/v1/backups/schedule");
    on_store(Operation::new("backup.schedule", "Make backups regularly", route, run))
        .docs(
            "Checks that the store can be written, and replaces the cluster's one schedule. Passphrase and secret key \
             are stored as secrets, and never shown; keep a copy of them outside the cluster. Backups to a directory \
             are always made by the same node, backups to S3 by any.",
        )
        .examples(&[Example {
            command: "muster backup schedule --store /var/backups/muster --at 03:00 --keep 14",
            says: "every night, to a directory of this node",
        }])
        .local(&[
            ("passphrase", Local::Secret),
            ("secret_access_key", Local::Secret),
            ("session_token", Local::Secret),
            ("at", Local::Time),
        ])
        .idempotency(Idempotency::Idempotent)
        .audited(&["every", "keep", "keep_for", "unencrypted_secrets"])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Status, OpError> {
    let Input { store, every, at, keep, keep_for, without_volumes, unencrypted_secrets } = input;
    let every = every.map_or(Ok(DAY), |text| duration_ms("every", &text).map(Millis))?;
    if every < BACKUP_EVERY_MIN {
        return Err(OpError::field("every", format!("must be at least {}", human::duration(BACKUP_EVERY_MIN.0))));
    }
    let keep_for = keep_for.map(|text| duration_ms("keep_for", &text).map(Millis)).transpose()?;
    let now = call.clock.now().wall;
    let at = at.map_or(Ok(now.0), |text| moment("at", &text, now))?;
    let first = if at < now.0 { Wall(now.0 + (at - now.0).rem_euclid(every.0.cast_signed())) } else { Wall(at) };
    let store = Store::find(&call, store).await?;
    store.ask(&call, BackupAction::Prepare { unencrypted_secrets }).await?;
    let json = serde_json::to_vec(&store.access).expect("it has only texts");
    let schedule = BackupSchedule {
        store: store.name,
        access: call.context.vault.seal(BACKUP_STORE_PURPOSE, &json, call.deadline).await.map_err(failure)?,
        encrypted: store.access.passphrase.is_some(),
        node: store.tied.then_some(store.node),
        every,
        keep: keep.unwrap_or(if keep_for.is_some() { 1 } else { 7 }),
        keep_for,
        unencrypted_secrets,
        without_volumes,
        first,
        due: first,
    };
    let change = BackupChange::Schedule(Some(Box::new(schedule)));
    Ok(view(&call, &command(&call, Command::ChangeBackups { change }).await?.1))
}
