//! `sso.logout`: ends the logins of one of the issuer's users.

use metadata::{SSO_PREFIX, SsoChange};
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct User {
    /// The user's name, as in `muster sso show`.
    #[schemars(length(min = 1, max = 300))]
    name: String,
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("sso.logout", "End all logins of a user", (Method::Post, "/v1/sso/logout"), run)
        .docs("For somebody who was blocked at the issuer. Its bearer tokens stay valid until they expire.")
        .examples(&[Example { command: "muster sso logout ann@example.org", says: "in all browsers and terminals" }])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .audited(&["name"])
        .positional(&["name"])
        .text(|user: User| format!("{} is logged out", human::one_line(&user.name)))
}

async fn run(call: Call<Ports>, User { name }: User) -> Result<User, OpError> {
    let name = format!("{SSO_PREFIX}{}", name.strip_prefix(SSO_PREFIX).unwrap_or(&name));
    super::change(&call, SsoChange::LogOut(name.clone())).await?;
    Ok(User { name })
}
