//! `volume.delete-snapshot`: deletes one snapshot.

use compute::VolumeChange;
use rpc::{Call, Example, Human, Idempotency, Method, OpError, Operation, Permission, Scope};
use serde_json::Value;

use super::BySnapshot;
use super::task::Task;
use crate::Ports;
use crate::common::WRITE_ERRORS;

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Delete, "/v1/volumes/{name}/snapshots/{snapshot}");
    Operation::new("volume.delete-snapshot", "Delete a snapshot of a volume", route, run)
        .docs("The volume, its other snapshots and its clones are not affected.")
        .examples(&[Example {
            command: "muster volume delete-snapshot data monday",
            says: "delete the snapshot monday of data",
        }])
        .permission(Permission::Operate)
        .names(&["name"])
        .scope(Scope::Leader)
        .idempotency(Idempotency::Keyed)
        .errors(WRITE_ERRORS)
        .positional(&["name", "snapshot"])
        .human(Human::Text(text))
}

async fn run(call: Call<Ports>, input: BySnapshot) -> Result<BySnapshot, OpError> {
    Task::begin(call, &input.name, VolumeChange::DeleteSnapshot(input.snapshot.clone())).await?.finish().await?;
    Ok(input)
}

fn text(output: &Value) -> String {
    let [name, snapshot] = ["name", "snapshot"].map(|field| rpc::human::text(&output[field]));
    format!("snapshot {snapshot} of volume {name} is deleted")
}
