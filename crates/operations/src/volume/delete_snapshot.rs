//! `volume.delete-snapshot`: deletes one snapshot.

use compute::VolumeChange;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};

use super::BySnapshot;
use super::task::Task;

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Delete, "/v1/volumes/{name}/snapshots/{snapshot}");
    Operation::new("volume.delete-snapshot", "Delete a snapshot of a volume", route, run)
        .docs("The volume, its other snapshots and its clones are not affected.")
        .examples(&[Example {
            command: "muster volume delete-snapshot data monday",
            says: "delete the snapshot monday of data",
        }])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .names(&["name"])
        .positional(&["name", "snapshot"])
        .text(text)
}

async fn run(call: Call<Ports>, input: BySnapshot) -> Result<BySnapshot, OpError> {
    Task::begin(call, &input.name, VolumeChange::DeleteSnapshot(input.snapshot.clone())).await?.finish().await?;
    Ok(input)
}

fn text(output: BySnapshot) -> String {
    format!("snapshot {} of volume {} is deleted", human::one_line(&output.snapshot), human::one_line(&output.name))
}
