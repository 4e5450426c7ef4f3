//! `backup.verify`: reads all of a backup.

use ports::{BackupAction, BackupStep, Ports, StoreAccess};
use rpc::{Call, Example, Method, OpError, Operation, Typed};
use schemars::JsonSchema;
use serde::Deserialize;

use super::progress::{contents, size, text};
use super::store::{Store, backup_name, on_store};

#[derive(Deserialize, JsonSchema)]
struct Input {
    /// The backup's name; by default `latest`.
    #[schemars(length(min = 1, max = 64))]
    name: Option<String>,
    #[serde(flatten)]
    store: StoreAccess,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/backups/verify");
    on_store(Operation::streaming("backup.verify", "Check that a backup is complete and unaltered", route, run))
        .docs("Reads, decrypts and checks every byte that a restore would need. It changes nothing.")
        .examples(&[Example { command: "muster backup verify --store /var/backups/muster", says: "the newest backup" }])
        .positional(&["name"])
        .text(|step| text(step, |backup| format!(": {}; {}", contents(backup), size(backup.size_bytes))))
}

async fn run(call: Call<Ports>, input: Input) -> Result<Typed<BackupStep>, OpError> {
    Ok(Store::find(&call, input.store).await?.follow(&call, BackupAction::Verify(input.name.and_then(backup_name))))
}
