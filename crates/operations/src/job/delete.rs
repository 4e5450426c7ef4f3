//! `job.delete`: removes a job.

use metadata::{Command, JobChange};
use ports::Ports;
use rpc::{Call, Example, FollowUp, Idempotency, Method, OpError, Operation, Permission};

use super::JobName;
use crate::common::{Named, command};

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Delete, "/v1/jobs/{name}");
    Operation::new("job.delete", "Delete a job with its runs and its log", route, run)
        .docs("Open runs are cancelled. Volumes, topics and the offsets in its consumer group stay.")
        .examples(&[Example { command: "muster job delete report --wait", says: "and wait until its VMs are gone" }])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .positional_names(&["name"])
        .follow_up(FollowUp { flag: "wait", operation: "job.wait", help: "Wait until it is gone" })
        .aliases(&["rm"])
        .text(|job: Named| format!("job {} is being deleted", job.name))
}

async fn run(call: Call<Ports>, JobName { name }: JobName) -> Result<Named, OpError> {
    command(&call, Command::ChangeJob { name: name.clone(), change: JobChange::Delete }).await?;
    Ok(Named { name })
}
