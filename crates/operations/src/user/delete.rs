//! `user.delete`: deletes a user.

use metadata::AccessChange;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};

use super::ByName;
use crate::access;
use crate::common::{Named, latest};

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("user.delete", "Delete a user", (Method::Delete, "/v1/users/{name}"), run)
        .docs(
            "The user's password, logins and certificates stop working, also on open connections. API tokens that \
             the user has created remain: see `api-token list`.",
        )
        .examples(&[Example { command: "muster user delete ann", says: "when she leaves the team" }])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .positional_names(&["name"])
        .text(|output: Named| format!("user {} is deleted", human::one_line(&output.name)))
}

async fn run(call: Call<Ports>, ByName { name }: ByName) -> Result<Named, OpError> {
    crate::access::credentials::require_manager(&call, &*latest(&call).await?, &name)?;
    access::change(&call, AccessChange::DeleteUser { name: name.clone() }).await?;
    Ok(Named { name })
}
