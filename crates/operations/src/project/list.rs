//! `project.list`: all projects.

use ports::Ports;
use rpc::{Call, Column, Example, Guard, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::Serialize;

use super::ProjectView;
use crate::listing::ListInput;

#[derive(Serialize, JsonSchema)]
struct Output {
    projects: Vec<ProjectView>,
    /// Pass this as `after` to get the next projects; null at the end of the list.
    next: Option<String>,
}

const COLUMNS: &[Column] = &[
    Column::plain("PROJECT", "/name"),
    Column::plain("APPS", "/apps"),
    Column::plain("VOLUMES", "/volumes"),
    Column::plain("CACHE", "/caches"),
];

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("project.list", "List the projects", (Method::Get, "/v1/projects"), run)
        .docs("Applying a Compose file creates a project. It is listed for as long as it has an app, a volume or an image.")
        .examples(&[Example { command: "muster project list", says: "every project with its apps and volumes" }])
        .guard(Guard::Handler)
        .reads_state()
        .pages("projects", "name")
        .aliases(&["ls"])
        .table("/projects", COLUMNS, "no projects; run `muster apply` beside a Compose file")
}

async fn run(call: Call<Ports>, input: ListInput) -> Result<Output, OpError> {
    let all = super::all(&call, &*input.read(&call).await?);
    let (projects, next) = input.page(all.range(input.range()), |_| true, |_, project| Some(project.clone()));
    Ok(Output { projects, next })
}
