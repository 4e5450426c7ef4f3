//! `job.update`: changes the settings of a job.

use metadata::{JobChange, Metadata};
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::Deserialize;

use super::JobView;
use super::settings::{JobSettings, REFUSED_FLAGS, unset};
use crate::common::latest;
use crate::vm::settings::with_setting_flags;
use crate::warned::Warned;

#[derive(Deserialize, JsonSchema)]
pub(super) struct Input {
    /// The job's name.
    #[schemars(length(min = 1, max = 50))]
    name: String,
    #[serde(flatten)]
    settings: JobSettings,
    /// Settings to remove, such as `schedule`, `timeout` or `env:NAME`.
    #[serde(default)]
    #[schemars(length(max = 1_024))]
    unset: Vec<String>,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/jobs/{name}/update");
    let operation = Operation::new("job.update", "Change the settings of a job", route, run)
        .docs("Settings that are not given stay as they are. All later attempts get the new ones, also those of open runs.")
        .examples(&[Example { command: "muster job update report --image report:2", says: "use another image" }])
        .changes_state(Permission::Operate, Idempotency::Idempotent)
        .positional_names(&["name"])
        .text(|job: Warned<JobView>| job.text(|job| job.confirmation("is updated")));
    with_setting_flags(operation).hidden(REFUSED_FLAGS)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Warned<JobView>, OpError> {
    let name = input.name.clone();
    let metadata = latest(&call).await?;
    let warnings = input.settings.warnings(&metadata, &name);
    let change = plan(&call, &metadata, input)?;
    Ok(Warned { result: super::change(&call, &name, change).await?, warnings })
}

pub(super) fn plan(call: &Call<Ports>, metadata: &Metadata, input: Input) -> Result<JobChange, OpError> {
    let job = super::find(metadata, &input.name)?;
    let mut spec = job.spec.clone();
    input.unset.iter().try_for_each(|setting| unset(&mut spec, setting))?;
    let spec = input.settings.apply(call, metadata, &input.name, Some(spec))?;
    Ok(JobChange::Put { version: Some(job.version), spec: Box::new(spec) })
}
