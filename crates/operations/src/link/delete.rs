//! `link.delete`: removes a link.

use metadata::Command;
use metadata::links::LinkChange;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};

use super::Named;
use crate::common::command;

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("link.delete", "Delete a promoted link", (Method::Delete, "/v1/links/{name}"), run)
        .docs("All that it has copied stays.")
        .examples(&[Example { command: "muster link delete old", says: "after `link promote`" }])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .positional(&["name"])
        .aliases(&["rm"])
        .text(|output: Named| format!("link {} is deleted", human::one_line(&output.name)))
}

async fn run(call: Call<Ports>, link: Named) -> Result<Named, OpError> {
    command(&call, Command::ChangeLink { name: link.name.clone(), change: LinkChange::Delete }).await.map_err(
        |error| error.hint_if(base::ErrorCode::FailedPrecondition, "the topics keep their records either way"),
    )?;
    Ok(link)
}
