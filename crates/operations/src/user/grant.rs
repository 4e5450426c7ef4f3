//! `user.grant`: gives a user a role.

use metadata::UserChange;
use ports::Ports;
use rpc::{Call, Example, Guard, Idempotency, Method, OpError, Operation, Permission};

use super::{ByRole, Roles};

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("user.grant", "Give a user a role", (Method::Post, "/v1/users/{name}/roles"), run)
        .docs("Roles add up. An administrator of a prefix can grant roles within that prefix to any user.")
        .examples(&[Example {
            command: "muster user grant ann operator:shop-",
            says: "let her manage everything named shop-...",
        }])
        .changes_state(Permission::Admin, Idempotency::Idempotent)
        .guard(Guard::Handler)
        .audited(&["role"])
        .positional(&["name", "role"])
        .text(|user: Roles| crate::access::roles_text(&user.name, &user.roles))
}

async fn run(call: Call<Ports>, input: ByRole) -> Result<Roles, OpError> {
    super::change_role(&call, input, UserChange::Grant).await
}
