//! `image.list`: all imported images.

use ports::Ports;
use rpc::{Call, Cell, Column, Example, Guard, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::Serialize;

use super::ImageView;
use crate::listing::ReadInput;

#[derive(Serialize, JsonSchema)]
struct Output {
    images: Vec<ListedImage>,
}

#[derive(Serialize, JsonSchema)]
struct ListedImage {
    #[serde(flatten)]
    image: ImageView,
    /// The space that one copy takes on disk; null if none of its nodes tells.
    used_bytes: Option<u64>,
    /// The VMs that boot it.
    vms: Vec<String>,
}

const COLUMNS: &[Column] = &[
    Column::plain("IMAGE", "/name"),
    Column::plain("KIND", "/kind"),
    Column { title: "SIZE", pointer: "/size_mib", cell: Cell::Mebibytes },
    Column::bytes("USED", "/used_bytes"),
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

async fn run(call: Call<Ports>, input: ReadInput) -> Result<Output, OpError> {
    let metadata = input.read(&call).await?;
    let nodes = metadata.nodes.keys().copied().filter(|_| !metadata.images.is_empty()).collect();
    let files = crate::usage::ask(&call, &metadata, nodes, ports::GetFiles { with_journal: false }).await;
    let visible = metadata.images.iter().filter(|(name, _)| call.principal.sees(name));
    let images = visible.map(|(name, record)| ListedImage {
        image: super::view(&call, &metadata, name, record),
        used_bytes: files.values().filter_map(|files| files.images.get(&record.image.digest).copied()).max(),
        vms: super::users(&call, &metadata, &record.image),
    });
    Ok(Output { images: images.collect() })
}
