//! Jobs: programs that run to their end, on request, on a schedule, or for the records of a topic.

mod cancel;
mod create;
pub(crate) mod declared;
mod delete;
mod inspect;
mod list;
mod logs;
mod pause;
mod run;
mod runs;
mod settings;
#[cfg(test)]
mod tests;
mod update;
pub(crate) mod view;
pub(crate) mod wait;

use compute::job::{Ending, JobRecord, Run};
use metadata::{Command, JobChange, Metadata};
use ports::Ports;
use rpc::{Call, OpError, Operation};
use schemars::JsonSchema;
use serde::Deserialize;

use self::view::{JobView, Viewer};
use crate::common::command;

pub(crate) fn operations() -> Vec<Operation<Ports>> {
    vec![
        cancel::operation(),
        create::operation(),
        delete::operation(),
        inspect::operation(),
        list::operation(),
        logs::operation(),
        pause::pause(),
        pause::resume(),
        run::operation(),
        runs::operation(),
        update::operation(),
        wait::operation(),
    ]
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct JobName {
    /// The job's name.
    #[schemars(length(min = 1, max = 50))]
    name: String,
}

fn find<'a>(metadata: &'a Metadata, name: &str) -> Result<&'a JobRecord, OpError> {
    metadata.jobs.get(name).ok_or_else(|| {
        let error = OpError::not_found(format!("there is no job {name:?}"));
        error.hint("`muster job list` shows all jobs").suggest(name, metadata.jobs.keys().map(String::as_str))
    })
}

/// The run with this number, or else the latest one that was not skipped.
fn find_run(job: &JobRecord, number: Option<u64>) -> Result<&Run, OpError> {
    let name = &job.name;
    let Some(number) = number else {
        let ended =
            job.ended.values().filter(|run| run.outcome.as_ref().is_some_and(|it| it.ending != Ending::Skipped));
        let latest = ended.chain(job.open.values().next_back()).max_by_key(|run| run.number);
        return latest.ok_or_else(|| {
            OpError::not_found(format!("job {name} has not run yet")).hint(format!("see `muster job inspect {name}`"))
        });
    };
    job.run(number).ok_or_else(|| {
        let why =
            if (1..=job.last_run).contains(&number) { "has ended and is no longer kept" } else { "does not exist" };
        OpError::not_found(format!("run {number} of job {name} {why}"))
            .hint(format!("`muster job runs {name}` lists its runs"))
    })
}

async fn change(call: &Call<Ports>, name: &str, change: JobChange) -> Result<JobView, OpError> {
    let (_, metadata) = command(call, Command::ChangeJob { name: name.to_owned(), change }).await?;
    Ok(Viewer::new(call, &metadata).await.job(find(&metadata, name)?))
}
