//! `volume.snapshot`: keeps a copy of what a volume holds.

use compute::VolumeChange;
use ports::{BACKUP_SNAPSHOT, Ports};
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, Typed};

use super::BySnapshot;
use super::task::{self, Step, Task};

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/volumes/{name}/snapshots");
    Operation::streaming("volume.snapshot", "Take a snapshot of a volume", route, run)
        .docs(
            "The snapshot is a copy on the same node. The VM may keep running: the snapshot then shows the moment \
             at which the copy ends. Reports progress until the copy is complete; it continues if the caller \
             leaves.",
        )
        .examples(&[Example {
            command: "muster volume snapshot data monday",
            says: "keep what data holds now as monday",
        }])
        .changes_state(Permission::Operate, Idempotency::Idempotent)
        .names(&["name"])
        .positional(&["name", "snapshot"])
        .text(|step| task::text(step, "has a new snapshot"))
}

async fn run(call: Call<Ports>, input: BySnapshot) -> Result<Typed<Step>, OpError> {
    if input.snapshot == BACKUP_SNAPSHOT {
        let problem = format!("backups use the name {BACKUP_SNAPSHOT}, and delete such a snapshot");
        return Err(OpError::invalid_argument(problem).hint("choose another name"));
    }
    Ok(Task::begin(call, &input.name, VolumeChange::Snapshot(input.snapshot)).await?.follow())
}
