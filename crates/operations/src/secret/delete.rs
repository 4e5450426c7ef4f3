//! `secret.delete`: removes a secret.

use metadata::{Command, SecretChange};
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::command;

#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Named {
    /// The secret.
    #[schemars(length(min = 1, max = 128))]
    name: String,
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("secret.delete", "Delete a secret", (Method::Delete, "/v1/secrets/{name}"), run)
        .docs("Refused while a VM or webhook refers to it.")
        .examples(&[Example { command: "muster secret delete db-password", says: "delete the secret db-password" }])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .positional_names(&["name"])
        .aliases(&["rm"])
        .text(|output: Named| format!("secret {} is deleted", human::one_line(&output.name)))
}

async fn run(call: Call<Ports>, secret: Named) -> Result<Named, OpError> {
    command(&call, Command::ChangeSecrets { change: SecretChange::Delete(secret.name.clone()) }).await?;
    Ok(secret)
}
