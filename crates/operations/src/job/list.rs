//! `job.list`: all jobs.

use rpc::{Call, Column, Example, Guard, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{JobView, Viewer};
use crate::Ports;
use crate::common::{keys_after, page, read};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Only jobs whose names come after this one: the `next` of the answer before.
    after: Option<String>,
    /// How many to return at most.
    #[schemars(range(min = 1))]
    limit: Option<u32>,
    /// Answer from this node's copy of the state, without asking the leader.
    #[serde(default)]
    stale: bool,
}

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

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let metadata = read(&call, input.stale).await?;
    let viewer = Viewer::new(&call, &metadata).await;
    let visible = metadata.jobs.range(keys_after(input.after)).filter(|(name, _)| call.principal.sees(name));
    let (jobs, next) = page(
        visible.map(|(_, job)| viewer.job(job)),
        input.limit,
        |job| 1_536 + job.reason.len(),
        |last| last.name.clone(),
    );
    Ok(Output { jobs, next })
}
