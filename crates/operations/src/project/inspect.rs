//! `project.inspect`: the parts of one project.

use ports::Ports;
use rpc::{Call, Column, Example, Guard, Human, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::Deserialize;

use super::ProjectView;
use crate::listing::ReadInput;

#[derive(Deserialize, JsonSchema)]
struct Input {
    /// The project's name.
    #[schemars(length(min = 1, max = 48))]
    name: String,
    #[serde(flatten)]
    state: ReadInput,
}

const FIELDS: &[Column] = &[
    Column::plain("project", "/name"),
    Column::plain("apps", "/apps"),
    Column::plain("volumes", "/volumes"),
    Column::plain("build cache", "/caches"),
    Column::plain("images", "/images"),
    Column::plain("other volumes", "/other_volumes"),
    Column::plain("secrets", "/secrets"),
];

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("project.inspect", "Show what belongs to a project", (Method::Get, "/v1/projects/{name}"), run)
        .docs("Also shows the secrets and other volumes that its apps use.")
        .examples(&[Example { command: "muster project inspect shop", says: "look before you delete it" }])
        .guard(Guard::Handler)
        .reads_state()
        .positional(&["name"])
        .human(Human::Record(FIELDS))
}

async fn run(call: Call<Ports>, input: Input) -> Result<ProjectView, OpError> {
    rpc::require(&call.principal, rpc::Role::Viewer, &format!("{}-", input.name))?;
    super::find(&call, &*input.state.read(&call).await?, &input.name)
}
