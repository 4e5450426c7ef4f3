//! `app.delete`: removes an app with its replicas.

use metadata::{AppChange, Command};
use ports::Ports;
use rpc::{Call, Example, FollowUp, Idempotency, Method, OpError, Operation, Permission};

use super::{AppName, WAIT};
use crate::common::{Named, command};

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Delete, "/v1/apps/{name}");
    Operation::new("app.delete", "Delete an app with its replicas and logs", route, run)
        .docs("The replicas finish their connections first. Volumes stay.")
        .examples(&[Example { command: "muster app delete web --wait", says: "delete it, and wait until it is gone" }])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .positional_names(&["name"])
        .follow_up(FollowUp { help: "Wait until it is gone", ..WAIT })
        .aliases(&["rm"])
        .text(|app: Named| format!("app {} is being deleted", app.name))
}

async fn run(call: Call<Ports>, AppName { name }: AppName) -> Result<Named, OpError> {
    command(&call, Command::ChangeApp { name: name.clone(), change: AppChange::Delete }).await?;
    Ok(Named { name })
}
