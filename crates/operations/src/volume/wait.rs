//! `volume.wait`: follows the change of a volume that is in progress.

use ports::Ports;
use rpc::{Call, Example, Method, OpError, Operation, Scope, Typed, WRITE_ERRORS};

use super::ByName;
use super::task::{self, Step, Task};
use crate::common::latest;

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/volumes/{name}/wait");
    Operation::streaming("volume.wait", "Wait until a change of a volume is complete", route, run)
        .docs("Reports the progress of the latest change, such as a snapshot. Fails if that change has failed.")
        .examples(&[Example { command: "muster volume wait data", says: "follow a copy again after Ctrl-C" }])
        .positional_names(&["name"])
        .scope(Scope::Leader)
        .errors(WRITE_ERRORS)
        .text(|step| task::text(step, "is ready"))
}

async fn run(call: Call<Ports>, input: ByName) -> Result<Typed<Step>, OpError> {
    let metadata = latest(&call).await?;
    let volume = super::find(&metadata, &input.name)?;
    let reports = super::Reports::collect(&call, &metadata, vec![volume]).await;
    let now = super::current_view(&call, &metadata, volume, &reports);
    if matches!(now.state.as_str(), "unreachable" | "stalled") {
        let message = format!("volume {} is not ready: {}", now.name, now.reason);
        return Err(OpError::new(base::ErrorCode::Unreachable, message).hint("start that node again"));
    }
    let ended = volume.succeeded.max(volume.failure.as_ref().map(|failure| failure.task));
    let id = volume.task.as_ref().map(|task| task.id).or(ended).unwrap_or(volume.id);
    Ok(Task { call, name: input.name, id, metadata }.follow())
}
