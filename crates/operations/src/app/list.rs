//! `app.list`: all apps.

use rpc::{Call, Column, Example, Guard, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::AppView;
use crate::Ports;
use crate::common::{keys_after, page, read};
use crate::vm::SilentNodes;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Only apps whose names come after this one: the `next` of the answer before.
    after: Option<String>,
    /// How many apps to return at most.
    #[schemars(range(min = 1))]
    limit: Option<u32>,
    /// Answer from this node's copy of the state, without asking the leader.
    #[serde(default)]
    stale: bool,
}

#[derive(Serialize, JsonSchema)]
struct Output {
    apps: Vec<AppView>,
    /// Pass this as `after` to get the next apps; null at the end of the list.
    next: Option<String>,
}

const COLUMNS: &[Column] = &[
    Column::plain("APP", "/name"),
    Column::plain("STATE", "/state"),
    Column::plain("READY", "/ready"),
    Column::plain("REPLICAS", "/replicas"),
    Column::plain("REVISION", "/revision"),
    Column::plain("IMAGE", "/image"),
    Column::plain("PORTS", "/publish"),
    Column::plain("HOSTS", "/host"),
    Column::duration("AGE", "/age_ms"),
    Column::plain("REASON", "/reason"),
];

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/apps");
    Operation::new("app.list", "List the apps", route, run)
        .docs("Replicas on unreachable nodes do not count as ready.")
        .examples(&[Example { command: "muster app list", says: "every app with its state" }])
        .guard(Guard::Handler)
        .reads_state()
        .pages("apps", "name")
        .aliases(&["ls"])
        .table("/apps", COLUMNS, "no apps; create one with `muster app deploy NAME --image IMAGE`")
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let metadata = read(&call, input.stale).await?;
    let replicas = metadata.vms.values().filter(|vm| vm.spec.app().is_some());
    let hosts = replicas.filter_map(compute::VmRecord::reporting_node).collect();
    let silent = SilentNodes::among(&call, hosts).await;
    let visible = metadata.apps.range(keys_after(input.after)).filter(|(name, _)| call.principal.sees(name));
    let views = visible.map(|(_, app)| AppView::new(&call, &metadata, app, &silent));
    let size = |app: &AppView| 4_096 + app.reason.len() + 640 * app.vms.len();
    let (apps, next) = page(views, input.limit, size, |last| last.name.clone());
    Ok(Output { apps, next })
}
