//! `sso.revoke`: takes a role from a group of the issuer.

use metadata::SsoChange;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission};

use super::grant::Input;
use super::show::{SsoView, roles};

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("sso.revoke", "Take a role from a group", (Method::Post, "/v1/sso/revoke"), run)
        .docs("This takes effect at once, also for logins and open connections.")
        .examples(&[Example { command: "muster sso revoke shop operator:shop-", says: "undo `sso grant`" }])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .audited(&["group", "role"])
        .positional(&["group", "role"])
        .text(roles)
}

async fn run(call: Call<Ports>, input: Input) -> Result<SsoView, OpError> {
    let (group, grant) = input.parse()?;
    super::change(&call, SsoChange::Revoke(group, grant)).await
}
