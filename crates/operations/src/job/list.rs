//! `job.list`: all jobs.

use ports::Ports;
use rpc::{Call, Column, Example, Guard, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::Serialize;

use super::{JobView, Viewer};
use crate::listing::ListInput;

#[derive(Serialize, JsonSchema)]
struct Output {
    jobs: Vec<JobView>,
    /// Pass this as `after` to get the next jobs; null at the end of the list.
    next: Option<String>,
}

pub(super) const COLUMNS: &[Column] = &[
    Column::plain("JOB", "/name"),
    Column::plain("STATE", "/state"),
    Column::plain("RUNS ON", "/runs_on"),
    Column::plain("NEXT", "/next_tick"),
    Column::plain("RUNNING", "/running"),
    Column::plain("WAITING", "/waiting"),
    Column::plain("SUCCEEDED", "/succeeded"),
    Column::plain("FAILED", "/failed"),
    Column::plain("REASON", "/reason"),
];

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/jobs");
    Operation::new("job.list", "List the jobs", route, run)
        .docs("Counts the runs of each, and says why they wait or why the last one failed.")
        .examples(&[Example { command: "muster job list", says: "every job with its state" }])
        .guard(Guard::Handler)
        .reads_state()
        .pages("jobs", "name")
        .aliases(&["ls"])
        .table("/jobs", COLUMNS, "no jobs; create one with `muster job create NAME -- COMMAND`")
}

async fn run(call: Call<Ports>, input: ListInput) -> Result<Output, OpError> {
    let metadata = input.read(&call).await?;
    let viewer = Viewer::new(&call, &metadata).await;
    let (jobs, next) = input.page(
        metadata.jobs.range(input.range()),
        |name| call.principal.sees(name),
        |_, job| Some(viewer.job(job)),
    );
    Ok(Output { jobs, next })
}
