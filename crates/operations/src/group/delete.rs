//! `group.delete`: deletes a consumer group.

use coordinator::GroupsRequest;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, Scope, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::GROUP_ERRORS;
use crate::Ports;
use crate::common::latest;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The group's name.
    #[schemars(length(min = 1, max = 249))]
    name: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    name: String,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("group.delete", "Delete a consumer group", (Method::Delete, "/v1/groups/{name}"), run)
        .docs(
            "Its committed offsets are deleted with it: consumers that use the name again begin where their own settings \
             say. A group with members is refused.",
        )
        .examples(&[Example { command: "muster group delete billing", says: "delete the group and its offsets" }])
        .permission(Permission::Operate)
        .positional_names(&["name"])
        .scope(Scope::Owner)
        .idempotency(Idempotency::Keyed)
        .errors(GROUP_ERRORS)
        .aliases(&["rm"])
        .text(|output: Output| format!("consumer group {} is deleted", human::one_line(&output.name)))
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let metadata = latest(&call).await?;
    super::ask(&call, &metadata, &input.name, GroupsRequest::Delete { group: input.name.clone() }).await?;
    Ok(Output { name: input.name })
}
