//! Apps: replicas behind one address.

pub(crate) mod certificates;
pub(crate) mod claims;
pub(crate) mod declared;
mod delete;
mod deploy;
pub(crate) mod inspect;
mod list;
mod logs;
mod maintenance;
mod restart;
mod rollback;
mod scale;
mod scaling;
mod settings;
pub(crate) mod view;
pub(crate) mod wait;

use compute::app::{AppRecord, AppSpec};
use metadata::{AppChange, Command, Metadata};
use ports::Ports;
use rpc::{Call, FollowUp, OpError, Operation};
use schemars::JsonSchema;
use serde::Deserialize;

use self::view::AppView;
use crate::common::command;

const WAIT: FollowUp = FollowUp {
    flag: "wait",
    operation: "app.wait",
    help: "Show the progress until all replicas are ready; fail if the roll-out does",
};

pub(crate) fn operations() -> Vec<Operation<Ports>> {
    vec![
        delete::operation(),
        deploy::operation(),
        inspect::operation(),
        list::operation(),
        logs::operation(),
        maintenance::operation(),
        restart::operation(),
        rollback::operation(),
        scale::operation(),
        wait::operation(),
    ]
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct AppName {
    /// The app's name.
    #[schemars(length(min = 1, max = 50))]
    name: String,
}

fn find<'a>(metadata: &'a Metadata, name: &str) -> Result<&'a AppRecord, OpError> {
    metadata.apps.get(name).ok_or_else(|| {
        let error = OpError::not_found(format!("there is no app {name:?}"));
        error.hint("`muster app list` shows all apps").suggest(name, metadata.apps.keys().map(String::as_str))
    })
}

async fn change(call: &Call<Ports>, name: &str, change: AppChange) -> Result<AppView, OpError> {
    let (_, metadata) = command(call, Command::ChangeApp { name: name.to_owned(), change }).await?;
    Ok(AppView::current(call, &metadata, find(&metadata, name)?).await)
}

/// Rolls out `spec` as the app's next revision.
async fn redeploy(call: &Call<Ports>, app: &AppRecord, spec: &AppSpec) -> Result<AppView, OpError> {
    let deploy = AppChange::Deploy { after: app.last_revision(), spec: Box::new(spec.clone()), count: app.count };
    change(call, &app.name, deploy).await
}
