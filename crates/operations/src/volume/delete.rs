//! `volume.delete`: deletes a volume and its snapshots.

use compute::VolumeChange;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};

use super::ByName;
use super::task::Task;
use crate::common::Named;

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Delete, "/v1/volumes/{name}");
    Operation::new("volume.delete", "Delete a volume and its snapshots", route, run)
        .docs(
            "This is irreversible. It is refused while a VM has the volume, \
             even a stopped one. Clones are not affected.",
        )
        .examples(&[Example { command: "muster volume delete data", says: "delete data with everything on it" }])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .positional_names(&["name"])
        .aliases(&["rm"])
        .text(|output: Named| format!("volume {} is deleted", human::one_line(&output.name)))
}

async fn run(call: Call<Ports>, input: ByName) -> Result<Named, OpError> {
    super::outwait_deleted_vms(&call, &input.name).await?;
    Task::begin(call, &input.name, VolumeChange::Delete).await?.finish().await?;
    Ok(Named { name: input.name })
}
