//! `app.list`: all apps.

use ports::Ports;
use rpc::{Call, Column, Example, Guard, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::Serialize;

use super::AppView;
use crate::listing::ListInput;
use crate::silent_nodes::SilentNodes;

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

async fn run(call: Call<Ports>, input: ListInput) -> Result<Output, OpError> {
    let metadata = input.read(&call).await?;
    let replicas = metadata.vms.values().filter(|vm| vm.spec.app().is_some());
    let hosts = replicas.filter_map(compute::VmRecord::reporting_node).collect();
    let silent = SilentNodes::among(&call, hosts).await;
    let (apps, next) = input.page(
        metadata.apps.range(input.range()),
        |name| call.principal.sees(name),
        |_, app| Some(AppView::new(&call, &metadata, app, &silent)),
    );
    Ok(Output { apps, next })
}
