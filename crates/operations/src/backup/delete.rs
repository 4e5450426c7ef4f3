//! `backup.delete`: removes a backup from its store.

use ports::{BackupAction, BackupStep, Ports, StoreAccess};
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Typed};
use schemars::JsonSchema;
use serde::Deserialize;

use super::progress::text;
use super::store::{Store, on_store};

#[derive(Deserialize, JsonSchema)]
struct Input {
    /// The backup's name.
    #[schemars(length(min = 1, max = 64))]
    name: String,
    #[serde(flatten)]
    store: StoreAccess,
}

pub(super) fn operation() -> Operation<Ports> {
    on_store(Operation::streaming("backup.delete", "Delete a backup", (Method::Post, "/v1/backups/delete"), run))
        .docs("Data that other backups need stays, so they can be deleted in any order. It is irreversible.")
        .examples(&[Example {
            command: "muster backup delete 20260131-030000-042",
            says: "from the store of the schedule",
        }])
        .idempotency(Idempotency::Idempotent)
        .audited(&["name"])
        .positional(&["name"])
        .aliases(&["rm"])
        .text(|step| text(step, |_| String::new()))
}

async fn run(call: Call<Ports>, input: Input) -> Result<Typed<BackupStep>, OpError> {
    Ok(Store::find(&call, input.store).await?.follow(&call, BackupAction::Delete(input.name)))
}
