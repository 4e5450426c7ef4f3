//! `job.runs`: the open runs of a job, and those that ended last.

use std::collections::BTreeMap;

use ports::Ports;
use rpc::{Call, Column, Example, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::view::{RunView, Viewer};
use crate::listing::ListInput;

#[derive(Deserialize, JsonSchema)]
struct Input {
    /// The job's name.
    #[schemars(length(min = 1, max = 50))]
    name: String,
    #[serde(flatten)]
    list: ListInput<u64>,
}

#[derive(Serialize, JsonSchema)]
struct Output {
    runs: Vec<RunView>,
    /// Pass this as `after` to get the next runs; null at the end of the list.
    next: Option<u64>,
}

pub(super) const COLUMNS: &[Column] = &[
    Column::plain("RUN", "/run"),
    Column::plain("STATE", "/state"),
    Column::plain("EXIT", "/exit_code"),
    Column::plain("DONE", "/succeeded"),
    Column::plain("TASKS", "/count"),
    Column::plain("FOR", "/trigger"),
    Column::duration("AGE", "/age_ms"),
    Column::duration("DURATION", "/duration_ms"),
    Column::plain("REASON", "/reason"),
];

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/jobs/{name}/runs");
    Operation::new("job.runs", "List the runs of a job", route, run)
        .docs("Lists all open runs, and up to 100 that ended last. `muster job inspect NAME RUN` shows the attempts of one.")
        .examples(&[Example { command: "muster job runs report", says: "with exit codes and durations" }])
        .positional_names(&["name"])
        .reads_state()
        .pages("runs", "run")
        .table("/runs", COLUMNS, "no runs yet")
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let metadata = input.list.read(&call).await?;
    let job = super::find(&metadata, &input.name)?;
    let viewer = Viewer::new(&call, &metadata).await;
    let all: BTreeMap<_, _> = job.ended.values().chain(job.open.values()).map(|run| (run.number, run)).collect();
    let (runs, next) = input.list.page(all.range(input.list.range()), |_| true, |_, run| Some(viewer.run(job, run)));
    Ok(Output { runs, next })
}
