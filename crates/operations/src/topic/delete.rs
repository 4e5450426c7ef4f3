//! `topic.delete`: deletes a topic and its records.

use compute::job::JobRecord;
use metadata::{Command, EVENTS_TOPIC};
use ports::Ports;
use rpc::{Call, Example, Guard, Idempotency, Method, OpError, Operation, Permission, Role, human};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::common::{Named, command};
use crate::rights;
use crate::warned::Warned;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The topic's name.
    #[schemars(length(min = 1, max = 249))]
    name: String,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("topic.delete", "Delete a topic and its records", (Method::Delete, "/v1/topics/{name}"), run)
        .docs(
            "This is irreversible. The topics `muster.events` and `muster.audit` cannot be deleted, nor the \
             console of a VM that still exists.",
        )
        .examples(&[Example { command: "muster topic delete orders", says: "delete the topic and all its records" }])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .guard(Guard::Handler)
        .positional(&["name"])
        .aliases(&["rm"])
        .text(|output: Warned<Named>| output.text(|topic| format!("topic {} is deleted", human::one_line(&topic.name))))
}

async fn run(call: Call<Ports>, input: Input) -> Result<Warned<Named>, OpError> {
    rights::topic(&call, Role::Operator, &input.name)?;
    if input.name == EVENTS_TOPIC {
        let problem = format!("is {EVENTS_TOPIC}, which the cluster needs for its events: it cannot be deleted");
        return Err(OpError::field("name", problem));
    }
    let delete = Command::DeleteTopic { name: input.name.clone() };
    let (_, metadata) =
        command(&call, delete).await.map_err(|failed| super::with_nearest(&call, &input.name, failed))?;
    let jobs = metadata.jobs.values().filter(|job| !job.deleting && call.principal.sees(&job.name));
    let warnings = jobs.filter_map(|job| stranded(job, &input.name)).collect();
    Ok(Warned { result: Named { name: input.name }, warnings })
}

/// The warning for a job that cannot go on without the topic. A topic for dead letters is created again when it is needed.
fn stranded(job: &JobRecord, topic: &str) -> Option<String> {
    let each = job.spec.each.as_ref()?;
    let verb = match &each.output {
        _ if each.topic == topic => "reads",
        Some(output) if output == topic => "writes to",
        _ => return None,
    };
    let name = &job.name;
    Some(format!(
        "job {name} {verb} it, and waits until it is created again; `muster job delete {name}` removes the job"
    ))
}
