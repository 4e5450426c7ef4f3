//! `job.cancel`: ends runs early.

use metadata::{Command, JobChange, RunSelection};
use ports::Ports;
use rpc::human::count;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{command, latest};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The job's name.
    #[schemars(length(min = 1, max = 50))]
    name: String,
    /// The run's number; by default all runs that wait or run.
    run: Option<u64>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    name: String,
    /// How many of the chosen runs had not ended.
    cancelled: usize,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/jobs/{name}/cancel");
    Operation::new("job.cancel", "Cancel runs of a job", route, run)
        .docs("Their programs get the stop signal and the grace time. The runs end with exit code 130.")
        .examples(&[Example { command: "muster job cancel report 7", says: "cancel run 7" }])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .names(&["name"])
        .positional(&["name", "run"])
        .text(|output: Output| format!("cancelled {} of job {}", count(output.cancelled, "open run"), output.name))
}

async fn run(call: Call<Ports>, Input { name, run }: Input) -> Result<Output, OpError> {
    let metadata = latest(&call).await?;
    let job = super::find(&metadata, &name)?;
    let runs = match run {
        Some(_) => RunSelection::One(super::find_run(job, run)?.number),
        None if job.spec.each.is_some() => {
            let error = OpError::failed_precondition(format!("job {name} would run again for the same records"));
            return Err(error.hint(format!("stop it with `muster job pause {name}`")));
        }
        None => RunSelection::All,
    };
    command(&call, Command::ChangeJob { name: name.clone(), change: JobChange::Cancel(runs) }).await?;
    Ok(Output { name, cancelled: job.open.values().filter(|run| runs.includes(run)).count() })
}
