//! `volume.grow`: makes a volume larger.

use compute::VolumeChange;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::Deserialize;

use super::VolumeView;
use super::task::Task;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The volume.
    #[schemars(length(min = 1, max = 63))]
    name: String,
    /// Its new size, such as 20G.
    size: String,
}

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/volumes/{name}/grow");
    Operation::new("volume.grow", "Make a volume larger", route, run)
        .docs("If its VM runs, the file system grows at once, otherwise at the next start. A volume cannot shrink.")
        .examples(&[Example { command: "muster volume grow data --size 20G", says: "data has 20 GiB afterwards" }])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .positional_names(&["name"])
        .aliases(&["resize"])
        .text(|volume| super::summary(volume, "has grown"))
}

async fn run(call: Call<Ports>, input: Input) -> Result<VolumeView, OpError> {
    let change = VolumeChange::Grow(super::size_mib(&input.size)?);
    Task::begin(call, &input.name, change).await?.finish().await?.view()
}
