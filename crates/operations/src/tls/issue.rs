//! `tls.issue`: a client certificate for a user.

use base::Millis;
use metadata::{AccessChange, UserChange};
use ports::{Ports, failure, unexpected};
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tls::Issued;
use tls::limits::{CERTIFICATE_LIFETIME_MAX, CERTIFICATE_LIFETIME_MIN, USER_CERTIFICATE_LIFETIME};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The user whom the certificate identifies.
    user: String,
    /// After how many seconds it expires.
    #[serde(default = "year")]
    #[schemars(range(min = CERTIFICATE_LIFETIME_MIN.0 / 1_000, max = CERTIFICATE_LIFETIME_MAX.0 / 1_000))]
    expires_in_s: u64,
}

fn year() -> u64 {
    USER_CERTIFICATE_LIFETIME.0 / 1_000
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    /// In PEM.
    certificate: String,
    /// The private key: PKCS #8 in PEM. The cluster keeps no copy.
    key: String,
    /// By which it is listed and revoked.
    fingerprint: String,
    /// When it expires, in milliseconds since 1970.
    expires_ms: i64,
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("tls.issue", "Issue a client certificate to a user", (Method::Post, "/v1/tls/certificates/{user}"), run)
        .docs(
            "Prints a new private key and its certificate, with which Kafka and HTTP clients log in as the user. Save both in a \
             file that only the client can read: the key is shown only once. Earlier certificates stay valid.",
        )
        .examples(&[Example { command: "muster tls issue billing --expires-in-s 90d", says: "valid for 90 days" }])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .positional_names(&["user"])
        .text(|output: Output| human::many_lines((output.key + &output.certificate).trim_end()))
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    crate::access::credentials::require_manager(&call, &*crate::common::latest(&call).await?, &input.user)?;
    let Issued { certificate, key, description } =
        issue_for(&call, &input.user, Millis(input.expires_in_s * 1_000)).await?;
    Ok(Output { certificate, key, fingerprint: description.fingerprint.to_string(), expires_ms: description.expires.0 })
}

/// Issues a certificate and adds it to the user's record. The caller's right to that must have been checked.
pub(crate) async fn issue_for(call: &Call<Ports>, user: &str, lifetime: Millis) -> Result<Issued, OpError> {
    let metadata = crate::authority::with_authority(call).await?;
    // The newest, so that the certificate outlasts a rotation.
    let record = metadata.authorities.last().ok_or_else(unexpected)?;
    let authority = crate::authority::open_authority(&*call.context.vault, record).map_err(failure)?;
    let issued = authority.issue_to_user(user, call.clock.now().wall, lifetime).map_err(crate::authority::internal)?;
    let change = UserChange::AddCertificate(issued.description.fingerprint.0, issued.description.expires);
    let change = AccessChange::ChangeUser { name: user.to_owned(), change };
    // A retry through another node has another key, which must be recorded too.
    crate::access::change_secret(call, change).await?;
    Ok(issued)
}
