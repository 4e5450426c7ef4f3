//! `job.run`: queues a run.

use compute::job::Trigger;
use metadata::{Command, CommandResult, JobChange, RunRequest};
use ports::{Ports, unexpected};
use rpc::{Call, Example, FollowUp, Idempotency, Limits, Local, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::Deserialize;

use super::view::{RunView, Viewer};
use crate::common::{command, latest};
use crate::limits::RUN_ENV_BYTES_MAX;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The job's name.
    #[schemars(length(min = 1, max = 50))]
    name: String,
    /// A variable as NAME=VALUE, for this run only.
    #[serde(default)]
    env: Vec<String>,
    /// Tasks of this run, if not as the job says.
    #[schemars(range(min = 1, max = 100_000))]
    count: Option<u32>,
    /// Tasks at a time, if not as the job says.
    #[schemars(range(min = 1, max = 1_000))]
    parallel: Option<u32>,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/jobs/{name}/runs");
    Operation::new("job.run", "Start a run of a job", route, run)
        .docs(
            "Returns once the run is recorded. It goes on without the caller, and waits until a node has room for it.",
        )
        .examples(&[Example { command: "muster job run report -e MONTH=5 --wait", says: "and end with its exit code" }])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .positional_names(&["name"])
        .limits(Limits { per_second: 2_000, burst: 2_000, ..Limits::default() })
        .short(&[("env", 'e')])
        .local(&[("env", Local::Environment)])
        .follow_up(FollowUp {
            flag: "wait",
            operation: "job.wait",
            help: "Show its progress, and end with its exit code",
        })
        .text(|run: RunView| {
            format!("run {1} of job {0} is queued; `muster job logs -f {0} {1}` shows its output", run.job, run.run)
        })
}

async fn run(call: Call<Ports>, Input { name, env, count, parallel }: Input) -> Result<RunView, OpError> {
    let is_variable = |entry: &String| entry.find('=') > Some(0) && !entry.contains('\0');
    if !env.iter().all(is_variable) || env.iter().map(String::len).sum::<usize>() > RUN_ENV_BYTES_MAX {
        return Err(OpError::field("env", format!("must be NAME=VALUE, at most {RUN_ENV_BYTES_MAX} bytes in all")));
    }
    let metadata = latest(&call).await?;
    let job = super::find(&metadata, &name)?;
    // Variables can make a program do anything.
    if !env.is_empty() {
        crate::rights::require_vm_roles(&call, &job.spec.vm)?;
    }
    let change = JobChange::Run(RunRequest { trigger: Trigger::Manual, env, count, parallel });
    let (result, metadata) = command(&call, Command::ChangeJob { name: name.clone(), change }).await?;
    let CommandResult::RunCreated { run } = result else { return Err(unexpected()) };
    let job = super::find(&metadata, &name)?;
    Ok(Viewer::of_tables(&call, &metadata).run(job, super::find_run(job, Some(run))?))
}
