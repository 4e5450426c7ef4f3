//! `link.status`: a link's lag and obstacles.

use ports::Ports;
use rpc::{Call, Column, Example, Method, OpError, Operation, human};

use super::Named;
use super::view::{LinkView, lags, section};
use crate::common::latest;

const TOPICS: &[Column] =
    &[Column::plain("TOPIC", "/name"), Column::plain("PARTITIONS", "/partitions"), Column::plain("LAG", "/lag")];

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("link.status", "Show the lag and the obstacles of a link", (Method::Get, "/v1/links/{name}"), run)
        .docs("The state is `ready` once the link can be promoted.")
        .examples(&[Example { command: "muster link status old", says: "how far the copy is" }])
        .reads_state()
        .positional(&["name"])
        .text(text)
}

pub(super) async fn look(call: &Call<Ports>, name: &str) -> Result<LinkView, OpError> {
    let metadata = latest(call).await?;
    Ok(LinkView::new(call, &metadata, name, super::find(&metadata, name)?, lags(call).await.get(name)))
}

async fn run(call: Call<Ports>, Named { name }: Named) -> Result<LinkView, OpError> {
    look(&call, &name).await
}

fn text(link: LinkView) -> String {
    human::paragraphs([
        human::table_of(super::list::COLUMNS, &[&link]),
        if link.topics.is_empty() { String::new() } else { human::table_of(TOPICS, &link.topics) },
        section("Obstacles", &link.obstacles),
        section("Missed", &link.missed),
        section("Notes", &link.notes),
        section("Before a promotion", &link.unfinished),
    ])
}
