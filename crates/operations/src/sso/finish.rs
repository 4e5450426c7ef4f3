//! `sso.finish`: exchanges the issuer's answer for a login.

use auth::sso::{Callback, Subject};
use base::ErrorCode;
use metadata::TokenHolder;
use ports::Ports;
use rpc::{Call, Example, Guard, Idempotency, Method, OpError, Operation, Scope, WRITE_ERRORS};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::access::{Login, issue_login};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The secret from `sso.start`.
    #[schemars(length(min = 1, max = 4096))]
    secret: String,
    /// The same as for `sso.start`.
    #[schemars(length(min = 1, max = 1024))]
    redirect_uri: Option<String>,
    /// The code that the issuer has sent there.
    #[schemars(length(min = 1, max = 8192))]
    code: Option<String>,
    /// The state that came with the code.
    state: Option<String>,
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("sso.finish", "For programs: finish a login at the issuer", (Method::Post, "/v1/sso/finish"), run)
        .docs(
            "The second step of `muster login --sso`, on any node. In the device flow it fails with `not_found` until \
             the user has confirmed, and with `busy` if it is called too often.",
        )
        .examples(&[Example { command: "muster sso finish SECRET", says: "once the user has confirmed the code" }])
        .guard(Guard::Public)
        .scope(Scope::Leader)
        .idempotency(Idempotency::Idempotent)
        .errors(WRITE_ERRORS)
        .limits(super::login_limits())
        .positional(&["secret"])
        .stdin("secret")
}

async fn run(call: Call<Ports>, input: Input) -> Result<Login, OpError> {
    let callback = match (input.redirect_uri, input.code, input.state) {
        (Some(redirect_uri), Some(code), Some(state)) => Some(Callback { redirect_uri, code, state }),
        (None, None, None) => None,
        _ => return Err(OpError::field("code", "must be given together with `state` and `redirect_uri`")),
    };
    let client = super::client(&call).await?;
    let provider = client.provider.clone();
    let subject = call.context.issuers.finish(client, input.secret, callback).await?;
    let sso = super::current(&call).await?;
    if sso.settings.provider != provider {
        return Err(OpError::new(ErrorCode::StaleEpoch, "single sign-on was reconfigured meanwhile: start again"));
    }
    let Subject { name, groups, .. } = super::admit_subject(&sso, &subject)?;
    issue_login(&call, TokenHolder::External { name, groups }, call.clock.now().wall.plus(sso.settings.session)).await
}
