//! `job.inspect`: the settings of a job, and the attempts of one run.

use ports::Ports;
use rpc::{Call, Column, Example, Method, OpError, Operation, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::view::{AttemptView, JobView, RunView, Viewer};
use crate::common::latest;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The job's name.
    #[schemars(length(min = 1, max = 50))]
    name: String,
    /// The run's number; by default the latest.
    run: Option<u64>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    #[serde(flatten)]
    job: JobView,
    /// As in a manifest, without defaults, and without the values of variables and files.
    settings: Value,
    /// Null if the job has not run yet.
    run: Option<RunView>,
    attempts: Vec<AttemptView>,
}

const COLUMNS: &[Column] = &[
    Column::plain("INDEX", "/index"),
    Column::plain("ATTEMPT", "/attempt"),
    Column::plain("STATE", "/state"),
    Column::plain("EXIT", "/exit_code"),
    Column::plain("NODE", "/node"),
    Column::plain("VM", "/vm"),
    Column::duration("DURATION", "/duration_ms"),
    Column::plain("REASON", "/reason"),
];

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/jobs/{name}");
    Operation::new("job.inspect", "Show a job's settings, and the attempts of a run", route, run)
        .docs("Of a run with more than 500 attempts, the successful ones are left out first.")
        .examples(&[Example { command: "muster job inspect report 7", says: "with the attempts of run 7" }])
        .names(&["name"])
        .positional(&["name", "run"])
        .reads_state()
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let metadata = latest(&call).await?;
    let job = super::find(&metadata, &input.name)?;
    let run = super::find_run(job, input.run);
    let run = if input.run.is_some() { Some(run?) } else { run.ok() };
    let mut settings = super::declared::describe(&metadata, job);
    crate::vm::entry::hide_values(&mut settings);
    let viewer = Viewer::new(&call, &metadata).await;
    Ok(Output {
        job: viewer.job(job),
        settings,
        run: run.map(|run| viewer.run(job, run)),
        attempts: run.map(|run| viewer.attempts(run)).unwrap_or_default(),
    })
}

fn text(mut output: Output) -> String {
    if let Some(words) = output.settings["command"].as_array() {
        output.settings["command"] = words
            .iter()
            .filter_map(Value::as_str)
            .map(crate::vm::settings_view::quoted)
            .collect::<Vec<_>>()
            .join(" ")
            .into();
    }
    let mut parts = vec![human::table_of(super::list::COLUMNS, &[output.job]), human::fields(&output.settings)];
    if let Some(run) = output.run {
        parts.push(human::table_of(super::runs::COLUMNS, &[run]));
    }
    if !output.attempts.is_empty() {
        parts.push(human::table_of(COLUMNS, &output.attempts));
    }
    parts.join("\n\n")
}
