//! `secret.rotate_key`: starts a new key for secrets.

use ports::{Ports, failure};
use rpc::{Call, Example, Idempotency, Method, NoInput, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    /// The number of the new key.
    key: u32,
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("secret.rotate_key", "Encrypt future secrets with a new key", (Method::Post, "/v1/secret-keys"), run)
        .docs(
            "Use it after changing or losing `secrets_key_file`: the new key depends on the file that the called node \
             has, if any. Stored values keep their old key until they are set again.",
        )
        .examples(&[Example { command: "muster secret rotate-key", says: "start a new key" }])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .words(&["secret", "rotate-key"])
        .text(|output: Output| format!("secrets that are set from now on use key {}", output.key))
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    Ok(Output { key: call.context.vault.rotate(call.deadline).await.map_err(failure)? })
}
