//! `sso.disable`: removes the identity provider.

use metadata::SsoChange;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, NoInput, OpError, Operation, Permission};

use super::show::{SsoView, text};

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("sso.disable", "Switch single sign-on off", (Method::Delete, "/v1/sso"), run)
        .docs("Removes the settings and the roles of all groups, and ends all logins through the issuer.")
        .examples(&[Example { command: "muster sso disable", says: "only local users and API tokens remain" }])
        .changes_state(Permission::Admin, Idempotency::Idempotent)
        .text(text)
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<SsoView, OpError> {
    super::change(&call, SsoChange::Disable).await
}
