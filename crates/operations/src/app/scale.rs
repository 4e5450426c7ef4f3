//! `app.scale`: sets the number of replicas.

use metadata::AppChange;
use ports::Ports;
use rpc::human::count;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{AppView, WAIT};
use crate::common::latest;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The app's name.
    #[schemars(length(min = 1, max = 50))]
    name: String,
    /// How many replicas to run.
    #[schemars(range(max = 100))]
    replicas: u32,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/apps/{name}/scale");
    Operation::new("app.scale", "Set the number of an app's replicas", route, run)
        .docs(
            "Surplus replicas finish their connections first. With 0, the app keeps its settings, ports and \
             volumes, and nothing wakes it. With `--max-replicas`, the number is the minimum.",
        )
        .examples(&[Example { command: "muster app scale web 5 --wait", says: "run five replicas" }])
        .changes_state(Permission::Operate, Idempotency::Idempotent)
        .positional(&["name", "replicas"])
        .names(&["name"])
        .follow_up(WAIT)
        .text(|app: AppView| format!("app {} is scaled to {}", app.name, count(app.replicas as usize, "replica")))
}

async fn run(call: Call<Ports>, input: Input) -> Result<AppView, OpError> {
    super::find(&*latest(&call).await?, &input.name)?;
    super::change(&call, &input.name, AppChange::Scale(input.replicas)).await
}
