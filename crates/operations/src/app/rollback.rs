//! `app.rollback`: rolls out the settings of an earlier revision.

use ports::Ports;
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
    /// The revision to return to; by default the last one that worked and had other settings.
    to: Option<u64>,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/apps/{name}/rollback");
    Operation::new("app.rollback", "Return an app to earlier settings", route, run)
        .docs(
            "Rolls them out as a new revision. The number of replicas, data on volumes and the values of secrets \
             stay as they are.",
        )
        .examples(&[Example { command: "muster app rollback web --wait", says: "undo the last update" }])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .positional_names(&["name"])
        .follow_up(WAIT)
        .text(AppView::rollout_text)
}

async fn run(call: Call<Ports>, Input { name, to }: Input) -> Result<AppView, OpError> {
    let metadata = latest(&call).await?;
    let app = super::find(&metadata, &name)?;
    let earlier = match to {
        Some(number) => app.revisions.get(&number),
        None => app.revisions.values().rfind(|revision| revision.succeeded && revision.spec != *app.spec()),
    };
    let Some(earlier) = earlier else {
        let which = to.map_or("earlier settings that worked".to_owned(), |number| format!("revision {number}"));
        return Err(OpError::failed_precondition(format!("app {name} has no {which}"))
            .hint(format!("`muster app inspect {name}` lists its revisions")));
    };
    crate::vm::rollback::authorize(&call, &app.spec().vm, &earlier.spec.vm)?;
    super::claims::authorize(&call, &metadata, Some(app), &earlier.spec)?;
    super::redeploy(&call, app, &earlier.spec).await
}
