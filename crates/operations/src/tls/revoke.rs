//! `tls.revoke`: ends client certificates.

use metadata::{AccessChange, UserChange};
use ports::Ports;
use rpc::human::{self, count};
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tls::Fingerprint;

use crate::common::latest;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The user whose certificates are revoked.
    user: String,
    /// Only this one, from `tls status`.
    fingerprint: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    user: String,
    /// How many certificates were revoked.
    revoked: usize,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Delete, "/v1/tls/certificates/{user}");
    Operation::new("tls.revoke", "Revoke client certificates of a user", route, run)
        .docs("Takes effect at once, also on open connections. The user's password and logins are not affected.")
        .examples(&[Example { command: "muster tls revoke billing", says: "all certificates of this user" }])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .positional_names(&["user"])
        .audited(&["fingerprint"])
        .text(text)
}

async fn run(call: Call<Ports>, Input { user, fingerprint }: Input) -> Result<Output, OpError> {
    let only = fingerprint.map(|text| text.parse().map(|Fingerprint(bytes)| bytes)).transpose();
    let only = only.map_err(|error| OpError::invalid_argument(error.to_string()))?;
    let metadata = latest(&call).await?;
    crate::access::credentials::require_manager(&call, &metadata, &user)?;
    let held = metadata.access.users.get(&user).into_iter().flat_map(|user| &user.certificates);
    let revoked = held.filter(|(known, _)| only.is_none_or(|only| only == *known)).count();
    if revoked == 0 && only.is_some() {
        let error = OpError::not_found(format!("{user:?} has no certificate with this fingerprint"));
        return Err(error.hint("see all certificates with `muster tls status`"));
    }
    let change = AccessChange::ChangeUser { name: user.clone(), change: UserChange::RemoveCertificates(only) };
    crate::access::change(&call, change).await?;
    Ok(Output { user, revoked })
}

fn text(output: Output) -> String {
    let revoked = count(output.revoked, "certificate");
    format!("revoked {revoked} of {}", human::one_line(&output.user))
}
