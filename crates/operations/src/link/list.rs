//! `link.list`: all links.

use ports::Ports;
use rpc::{Call, Column, Example, Method, NoInput, OpError, Operation};
use schemars::JsonSchema;
use serde::Serialize;

use super::view::{LinkView, lags};
use crate::common::latest;

#[derive(Serialize, JsonSchema)]
struct Output {
    links: Vec<LinkView>,
}

pub(super) const COLUMNS: &[Column] = &[
    Column::plain("NAME", "/name"),
    Column::plain("FROM", "/from"),
    Column::plain("STATE", "/state"),
    Column::plain("LAG", "/lag"),
    Column::duration("MEASURED AGO", "/measured_ago_ms"),
];

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("link.list", "List the links", (Method::Get, "/v1/links"), run)
        .docs("The lag counts the source's offsets that are not copied yet.")
        .examples(&[Example { command: "muster link list", says: "all links with their lag" }])
        .reads_state()
        .aliases(&["ls"])
        .table("/links", COLUMNS, "no links; create one with `muster link create`")
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    let metadata = latest(&call).await?;
    let lags = if metadata.links.is_empty() { Default::default() } else { lags(&call).await };
    Ok(Output {
        links: metadata
            .links
            .iter()
            .map(|(name, link)| LinkView::new(&call, &metadata, name, link, lags.get(name)))
            .collect(),
    })
}
