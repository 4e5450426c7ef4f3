//! `job.create`: defines a job.

use metadata::{JobChange, Metadata};
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::Deserialize;

use super::JobView;
use super::settings::{JobSettings, REFUSED_FLAGS};
use crate::common::latest;
use crate::vm::settings::with_setting_flags;
use crate::warned::Warned;

#[derive(Deserialize, JsonSchema)]
pub(super) struct Input {
    /// Lower-case letters, digits and `-`, as in a host name.
    #[schemars(length(min = 1, max = 50))]
    name: String,
    #[serde(flatten)]
    settings: JobSettings,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/jobs");
    let operation = Operation::new("job.create", "Define a program that runs to its end", route, run)
        .docs(
            "It runs on `muster job run`, on its schedule, or for the records of a topic. Each attempt gets a new VM.",
        )
        .examples(&[
            Example {
                command: "muster job create report --retries 3 --timeout 1h -- report.sh",
                says: "runs on request",
            },
            Example {
                command: "muster job create tidy --schedule @daily --timezone Europe/Berlin -- tidy.sh",
                says: "runs at midnight",
            },
            Example {
                command: "muster job create shout --each words --output loud -- tr a-z A-Z",
                says: "runs for each record",
            },
        ])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .positional_names(&["name"])
        .text(|job: Warned<JobView>| job.text(|job| job.confirmation("is created")));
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
    Ok(JobChange::Put { version: None, spec: Box::new(input.settings.apply(call, metadata, &input.name, None)?) })
}
