//! `api-token.revoke`: deletes a token.

use metadata::AccessChange;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::access;
use crate::common::{Named, latest};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The token's name.
    #[schemars(length(min = 1, max = 128))]
    name: String,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("api-token.revoke", "Revoke an API token", (Method::Delete, "/v1/api-tokens/{name}"), run)
        .docs("It stops working, also on open streams.")
        .examples(&[Example { command: "muster api-token revoke ci", says: "after it has leaked" }])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .positional_names(&["name"])
        .aliases(&["rm"])
        .text(|output: Named| format!("API token {} is revoked", human::one_line(&output.name)))
}

async fn run(call: Call<Ports>, Input { name }: Input) -> Result<Named, OpError> {
    let metadata = latest(&call).await?;
    let Some((hash, grants)) = metadata.access.api_token(&name) else {
        return Err(OpError::not_found(format!("there is no API token {name:?}"))
            .hint("see all of them with `muster api-token list`"));
    };
    access::require_admin_of(&call, grants)?;
    access::change(&call, AccessChange::RevokeToken { hash }).await?;
    Ok(Named { name })
}
