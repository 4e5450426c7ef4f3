//! `backup.unschedule`: ends the schedule.

use metadata::{BackupChange, Command};
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, NoInput, OpError, Operation, Permission};

use super::status::{Status, text, view};
use crate::common::command;

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("backup.unschedule", "End the schedule of backups", (Method::Delete, "/v1/backups/schedule"), run)
        .docs("The cluster forgets the store's credentials, and that a backup has failed. The backups stay.")
        .examples(&[Example { command: "muster backup schedule --off", says: "make no more backups automatically" }])
        .words(&["backup", "schedule", "--off"])
        .changes_state(Permission::Admin, Idempotency::Idempotent)
        .text(text)
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Status, OpError> {
    Ok(view(&call, &command(&call, Command::ChangeBackups { change: BackupChange::Schedule(None) }).await?.1))
}
