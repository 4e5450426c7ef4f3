//! `user.grant`: gives a user a role.

use metadata::UserChange;
use rpc::{Call, Example, Guard, Idempotency, Method, OpError, Operation, Permission, Scope};

use super::{ByRole, Roles};
use crate::Ports;
use crate::common::WRITE_ERRORS;

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("user.grant", "Give a user a role", (Method::Post, "/v1/users/{name}/roles"), run)
        .docs("Roles add up. An administrator of a prefix can grant roles within that prefix to any user.")
        .examples(&[Example {
            command: "muster user grant ann operator:shop-",
            says: "let her manage everything named shop-...",
        }])
        .permission(Permission::Admin)
        .guard(Guard::Handler)
        .audited(&["role"])
        .positional(&["name", "role"])
        .scope(Scope::Leader)
        .idempotency(Idempotency::Idempotent)
        .errors(WRITE_ERRORS)
        .text(|user: Roles| super::roles_text(&user.name, &user.roles))
}

async fn run(call: Call<Ports>, input: ByRole) -> Result<Roles, OpError> {
    super::change_role(&call, input, UserChange::Grant).await
}
