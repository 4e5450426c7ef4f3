//! `topic.delete`: deletes a topic and its records.

use metadata::{Command, EVENTS_TOPIC};
use rpc::{Call, Example, Guard, Idempotency, Method, OpError, Operation, Permission, Role, human};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::Ports;
use crate::common::{Named, command};
use crate::rights;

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
        .text(|output: Named| format!("topic {} is deleted", human::one_line(&output.name)))
}

async fn run(call: Call<Ports>, input: Input) -> Result<Named, OpError> {
    rights::topic(&call, Role::Operator, &input.name)?;
    if input.name == EVENTS_TOPIC {
        let problem = format!("is {EVENTS_TOPIC}, which the cluster needs for its events: it cannot be deleted");
        return Err(OpError::field("name", problem));
    }
    let delete = Command::DeleteTopic { name: input.name.clone() };
    command(&call, delete).await.map_err(|failed| super::with_nearest(&call, &input.name, failed))?;
    Ok(Named { name: input.name })
}
