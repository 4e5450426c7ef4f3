//! `user.logout`: ends all logins of a user.

use metadata::{AccessChange, UserChange};
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};

use super::ByName;
use crate::access;
use crate::common::{Named, latest};

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("user.logout", "End all of a user's logins", (Method::Delete, "/v1/users/{name}/logins"), run)
        .docs("An open invitation ends too. The password and client certificates stay valid. A login can set a new password, so \
             use `user password` if one may have been stolen.")
        .examples(&[Example { command: "muster user logout ann", says: "on all of her machines" }])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .positional_names(&["name"])
        .text(|output: Named| format!("user {} is logged out", human::one_line(&output.name)))
}

async fn run(call: Call<Ports>, ByName { name }: ByName) -> Result<Named, OpError> {
    crate::access::credentials::require_manager(&call, &*latest(&call).await?, &name)?;
    access::change(&call, AccessChange::ChangeUser { name: name.clone(), change: UserChange::LogOut }).await?;
    Ok(Named { name })
}
