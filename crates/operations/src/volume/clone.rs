//! `volume.clone`: creates a volume as a copy of another.

use compute::VolumeChange;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, Typed};
use schemars::JsonSchema;
use serde::Deserialize;

use super::task::{self, Step, Task};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The volume to copy.
    #[schemars(length(min = 1, max = 63))]
    name: String,
    /// The name of the new volume.
    #[schemars(length(min = 1, max = 63))]
    new_name: String,
    /// Copy this snapshot instead of what the volume holds now.
    #[schemars(length(min = 1, max = 63))]
    snapshot: Option<String>,
}

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/volumes/{name}/clone");
    Operation::streaming("volume.clone", "Copy a volume or a snapshot to a new volume", route, run)
        .docs(
            "The new volume is on the same node, or has as many replicas. It is independent of the original, whose VM may keep running. \
             Reports progress until the copy is complete; it continues if the caller leaves.",
        )
        .examples(&[
            Example { command: "muster volume clone data staging", says: "staging holds what data holds now" },
            Example { command: "muster volume clone data old --snapshot monday", says: "the same from a snapshot" },
        ])
        .changes_state(Permission::Operate, Idempotency::Idempotent)
        .positional_names(&["name", "new_name"])
        .text(|step| task::text(step, "is created"))
}

async fn run(call: Call<Ports>, input: Input) -> Result<Typed<Step>, OpError> {
    let change = VolumeChange::Clone { source: input.name, snapshot: input.snapshot };
    Ok(Task::begin(call, &input.new_name, change).await?.follow())
}
