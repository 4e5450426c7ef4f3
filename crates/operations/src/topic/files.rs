//! `topic.files`: how far a topic's columns and text index are.

use ports::{GetQueryFiles, Ports, QueryFiles, failure, keeper};
use rpc::{Call, Column, Example, Method, OpError, Operation, Role};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::export::Input;
use crate::common::latest;
use crate::rights;
use crate::sql::dispatch;

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    files: Vec<QueryFiles>,
}

const COLUMNS: &[Column] = &[
    Column::plain("KIND", "/kind"),
    Column::plain("NODE", "/node"),
    Column::plain("PARTS", "/parts"),
    Column::bytes("SIZE", "/bytes"),
    Column::plain("COVERED", "/covered"),
    Column::plain("BEHIND", "/behind"),
    Column::plain("PROBLEM", "/problem"),
];

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/topics/{name}/files");
    dispatch::runs_job(Operation::new("topic.files", "Show how far a topic's columns and text index are", route, run))
        .docs(
            "The settings query.columns and query.index have one node keep these files. Queries read the offsets that \
             the files are behind from the log.",
        )
        .examples(&[Example { command: "muster topic files orders", says: "their node, size and progress" }])
        .positional(&["name"])
        .table("/files", COLUMNS, "no files: the topic has neither query.columns=true nor query.index=true")
}

async fn run(call: Call<Ports>, Input { name }: Input) -> Result<Output, OpError> {
    rights::topic(&call, Role::Viewer, &name)?;
    let metadata = latest(&call).await?;
    let Some(node) = keeper(&metadata, super::find(&metadata, &name)?) else { return Ok(Output { files: Vec::new() }) };
    Ok(Output { files: call.context.hosts.call(node, call.deadline, GetQueryFiles(name)).await.map_err(failure)? })
}
