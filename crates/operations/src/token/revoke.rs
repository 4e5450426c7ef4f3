//! `token.revoke`: revokes a join token.

use base::ErrorCode;
use metadata::Command;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::command;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The token's id, from `token list`.
    id: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    id: u64,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("token.revoke", "Revoke a join token", (Method::Delete, "/v1/tokens/{id}"), run)
        .docs("No further nodes can join with the token. Nodes that have joined with it stay in the cluster.")
        .examples(&[Example { command: "muster token revoke 3", says: "no further nodes can join with token 3" }])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .positional(&["id"])
        .aliases(&["rm"])
        .text(|output: Output| format!("join token {} is revoked", output.id))
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let revoked = command(&call, Command::RevokeToken { token_id: input.id }).await;
    revoked.map_err(|error| error.hint_if(ErrorCode::NotFound, "see all tokens with `muster token list`"))?;
    Ok(Output { id: input.id })
}
