//! `user.revoke`: takes a role from a user.

use metadata::UserChange;
use ports::Ports;
use rpc::{Call, Example, Guard, Idempotency, Method, OpError, Operation, Permission};

use super::{ByRole, Roles};

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("user.revoke", "Take a role from a user", (Method::Delete, "/v1/users/{name}/roles"), run)
        .docs("It also takes effect on open connections and streams.")
        .examples(&[Example { command: "muster user revoke ann operator:shop-", says: "written as in `user list`" }])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .guard(Guard::Handler)
        .audited(&["role"])
        .positional(&["name", "role"])
        .text(|user: Roles| crate::access::roles_text(&user.name, &user.roles))
}

async fn run(call: Call<Ports>, input: ByRole) -> Result<Roles, OpError> {
    super::change_role(&call, input, UserChange::Revoke).await
}
