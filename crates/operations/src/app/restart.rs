//! `app.restart`: replaces all replicas.

use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission};

use super::{AppName, AppView, WAIT};
use crate::common::latest;

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/apps/{name}/restart");
    Operation::new("app.restart", "Replace all replicas of an app", route, run)
        .docs(
            "Rolls out the same settings as a new revision. The new replicas get the current values of secrets, \
             and are spread over the current nodes.",
        )
        .examples(&[Example { command: "muster app restart web --wait", says: "pick up a changed secret" }])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .positional_names(&["name"])
        .follow_up(WAIT)
        .text(AppView::rollout_text)
}

async fn run(call: Call<Ports>, AppName { name }: AppName) -> Result<AppView, OpError> {
    let metadata = latest(&call).await?;
    let app = super::find(&metadata, &name)?;
    super::redeploy(&call, app, app.spec()).await
}
