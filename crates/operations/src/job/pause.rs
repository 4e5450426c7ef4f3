//! `job.pause` and `job.resume`: whether ticks and records start runs.

use metadata::JobChange;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission};

use super::{JobName, JobView};

pub(super) fn pause() -> Operation<Ports> {
    let route = (Method::Post, "/v1/jobs/{name}/pause");
    Operation::new("job.pause", "Stop a job's schedule, or its reading of records", route, run::<true>)
        .docs("Its ticks are left out, and records wait. `muster job run` still works. A paused job raises no alert.")
        .examples(&[Example { command: "muster job pause tidy", says: "until `muster job resume tidy`" }])
        .changes_state(Permission::Operate, Idempotency::Idempotent)
        .positional_names(&["name"])
        .text(|job: JobView| job.confirmation("is paused"))
}

pub(super) fn resume() -> Operation<Ports> {
    let route = (Method::Post, "/v1/jobs/{name}/resume");
    Operation::new("job.resume", "Continue a paused job", route, run::<false>)
        .docs("It continues with its next tick, or with the first record that it has not processed.")
        .examples(&[Example { command: "muster job resume tidy", says: "also after a restore" }])
        .changes_state(Permission::Operate, Idempotency::Idempotent)
        .positional_names(&["name"])
        .text(|job: JobView| job.confirmation("is resumed"))
}

async fn run<const PAUSED: bool>(call: Call<Ports>, JobName { name }: JobName) -> Result<JobView, OpError> {
    if !PAUSED && let Some(each) = &super::find(&*crate::common::latest(&call).await?, &name)?.spec.each {
        crate::rights::authorize_topics(&call, &name, each)?;
    }
    super::change(&call, &name, JobChange::Pause(PAUSED)).await
}
