//! `app.maintenance`: has the entrance answer with a page in place of an app.

use compute::limits::APP_MAINTENANCE_PAGE_BYTES_MAX;
use metadata::AppChange;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Local, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::Deserialize;

use super::AppView;
use crate::common::latest;

const PAGE_DEFAULT: &str = r#"<!doctype html>
<html lang="en">
<meta name="viewport" content="width=device-width">
<title>Down for maintenance</title>
<h1>Down for maintenance</h1>
<p>Please try again in a few minutes.</p>
"#;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The app's name.
    #[schemars(length(min = 1, max = 50))]
    name: String,
    /// Whether the page is shown.
    mode: Mode,
    /// Your own page in HTML. It is the answer for every path, so it must contain its styles and pictures.
    #[schemars(length(min = 1))]
    page: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Mode {
    On,
    Off,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/apps/{name}/maintenance");
    Operation::new("app.maintenance", "Show a maintenance page in place of an app", route, run)
        .docs(
            "New requests for its hosts get the page with status 503, and do not wake it. Its replicas keep running, and \
             can be reached through its ports and from other VMs. Updates leave the mode as it is.",
        )
        .examples(&[
            Example { command: "muster app maintenance web on", says: "show a plain page" },
            Example { command: "muster app maintenance web off", says: "show the app again" },
        ])
        .changes_state(Permission::Operate, Idempotency::Idempotent)
        .positional(&["name", "mode"])
        .names(&["name"])
        .local(&[("page", Local::Text)])
        .text(|app: AppView| format!("the maintenance page of app {} is {}", app.name, if app.maintenance { "on" } else { "off" }))
}

async fn run(call: Call<Ports>, input: Input) -> Result<AppView, OpError> {
    let metadata = latest(&call).await?;
    let app = super::find(&metadata, &input.name)?;
    let page = match (input.mode, input.page) {
        (Mode::Off, None) => None,
        (Mode::Off, Some(_)) => return Err(OpError::field("page", "needs the mode `on`")),
        (Mode::On, _) if app.spec().routes.is_empty() => {
            return Err(OpError::failed_precondition(format!("app {} has no host name", app.name))
                .hint("the page is shown only for the names of `app deploy --host`"));
        }
        (Mode::On, Some(page)) if page.len() > APP_MAINTENANCE_PAGE_BYTES_MAX => {
            return Err(OpError::field(
                "page",
                format!("must have at most {}", human::bytes(APP_MAINTENANCE_PAGE_BYTES_MAX)),
            ));
        }
        (Mode::On, page) => page.or_else(|| app.maintenance.clone()).or(Some(PAGE_DEFAULT.to_owned())),
    };
    super::change(&call, &input.name, AppChange::Maintain(page)).await
}
