//! `image.list`: all imported images.

use rpc::{Call, Cell, Column, Example, Guard, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ImageView;
use crate::Ports;
use crate::common::read;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Answer from this node's copy of the state, without asking the leader.
    #[serde(default)]
    stale: bool,
}

#[derive(Serialize, JsonSchema)]
struct Output {
    images: Vec<ImageView>,
}

const COLUMNS: &[Column] = &[
    Column::plain("IMAGE", "/name"),
    Column::plain("KIND", "/kind"),
    Column { title: "SIZE", pointer: "/size_mib", cell: Cell::Mebibytes },
    Column::plain("NODES", "/nodes"),
    Column::duration("AGE", "/age_ms"),
];

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("image.list", "List the imported images", (Method::Get, "/v1/images"), run)
        .docs("Shows which nodes have each image. The built-in image `minimal` is not listed.")
        .examples(&[Example { command: "muster image list", says: "every image with its size" }])
        .guard(Guard::Handler)
        .reads_state()
        .aliases(&["ls"])
        .table(
            "/images",
            COLUMNS,
            "no images besides `minimal`; add one with `muster image pull` or `muster image import`",
        )
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let metadata = read(&call, input.stale).await?;
    let visible = metadata.images.iter().filter(|(name, _)| call.principal.sees(name));
    Ok(Output { images: visible.map(|(name, record)| super::view(&call, &metadata, name, record)).collect() })
}
