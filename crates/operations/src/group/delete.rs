//! `group.delete`: deletes a consumer group.

use coordinator::GroupsRequest;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, READ_ERRORS, Scope, human};

use super::{ByName, GROUP_ERRORS};
use crate::common::{Named, latest};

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
        .errors(READ_ERRORS)
        .errors(GROUP_ERRORS)
        .aliases(&["rm"])
        .text(|output: Named| format!("consumer group {} is deleted", human::one_line(&output.name)))
}

async fn run(call: Call<Ports>, input: ByName) -> Result<Named, OpError> {
    let metadata = latest(&call).await?;
    crate::coordinators::ask(&call, &metadata, &input.name, GroupsRequest::Delete { group: input.name.clone() })
        .await?;
    Ok(Named { name: input.name })
}
