//! `volume.restore`: takes a volume back to a snapshot.

use compute::VolumeChange;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, Typed};

use super::BySnapshot;
use super::task::{self, Step, Task};

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/volumes/{name}/restore");
    Operation::streaming("volume.restore", "Take a volume back to a snapshot", route, run)
        .docs(
            "Everything written since the snapshot is lost. The volume keeps its size and all its snapshots. Its \
             VM must be stopped. Reports progress until the copy is complete; it continues if the caller leaves.",
        )
        .examples(&[Example {
            command: "muster volume restore data monday",
            says: "data holds again what it held then",
        }])
        .changes_state(Permission::Operate, Idempotency::Idempotent)
        .names(&["name"])
        .positional(&["name", "snapshot"])
        .text(|step| task::text(step, "is restored"))
}

async fn run(call: Call<Ports>, input: BySnapshot) -> Result<Typed<Step>, OpError> {
    Ok(Task::begin(call, &input.name, VolumeChange::Restore(input.snapshot)).await?.follow())
}
