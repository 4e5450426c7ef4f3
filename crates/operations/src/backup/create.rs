//! `backup.create`: saves the cluster while it runs.

use ports::{BackupAction, BackupOptions, BackupStep, BackupView, Ports, StoreAccess};
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Typed};
use schemars::JsonSchema;
use serde::Deserialize;

use super::progress::{contents, size, text};
use super::store::{Store, duration_ms, on_store};

#[derive(Deserialize, JsonSchema)]
struct Input {
    #[serde(flatten)]
    store: StoreAccess,
    /// Afterwards, keep only so many of this cluster's backups. Scheduled ones are neither counted nor deleted.
    #[schemars(range(min = 1))]
    keep: Option<u32>,
    /// Afterwards, keep only those that are younger than this, such as 30d. With `keep`, either rule keeps a backup.
    keep_for: Option<String>,
    /// Read and write everything again, also what the store has already.
    #[serde(default)]
    full: bool,
    /// Leave out volumes, for example while the node of one is down.
    #[serde(default)]
    without_volumes: bool,
    /// Allow the cluster's secrets to be written to a store that has no passphrase.
    #[serde(default)]
    unencrypted_secrets: bool,
}

pub(super) fn operation() -> Operation<Ports> {
    on_store(Operation::streaming("backup.create", "Back up the cluster", (Method::Post, "/v1/backups"), run))
        .docs(
            "Saves the cluster's state, topics with the offsets of their groups, volumes and images while everything \
             runs. Only data that the store lacks is written. A passphrase given with the first backup encrypts the \
             store for good. The call reports its progress; ending it earlier cancels the backup.",
        )
        .examples(&[
            Example {
                command: "muster backup create --store /var/backups/muster",
                says: "to a directory of this node",
            },
            Example { command: "muster backup create", says: "to the store of the schedule" },
        ])
        .idempotency(Idempotency::Keyed)
        .audited(&["keep", "keep_for", "unencrypted_secrets"])
        .text(|step| text(step, details))
}

async fn run(call: Call<Ports>, input: Input) -> Result<Typed<BackupStep>, OpError> {
    let Input { store, keep, keep_for, full, without_volumes, unencrypted_secrets } = input;
    let keep_for_ms = keep_for.map(|text| duration_ms("keep_for", &text)).transpose()?;
    let options = BackupOptions { keep, keep_for_ms, full, without_volumes, unencrypted_secrets };
    Ok(Store::find(&call, store).await?.follow(&call, BackupAction::Create(options)))
}

fn details(backup: &BackupView) -> String {
    format!(": {}; {}, {} added", contents(backup), size(backup.size_bytes), size(backup.added_bytes))
}
