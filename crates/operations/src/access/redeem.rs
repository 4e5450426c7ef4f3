//! `access.redeem`: exchanges an invitation for a token.

use auth::TokenHash;
use metadata::AccessChange;
use ports::Ports;
use rpc::{Call, Example, Guard, Idempotency, Limits, Method, OpError, Operation, Scope, WRITE_ERRORS};
use schemars::JsonSchema;
use serde::Deserialize;

use super::Login;
use crate::common::{latest, random};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The secret from `muster user invite`.
    invitation: String,
}

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/invitations/redeem");
    Operation::new("access.redeem", "Exchange an invitation for a token, as `muster login` does", route, run)
        .docs("It needs no login. Each invitation works once.")
        .examples(&[Example { command: "muster access redeem -", says: "read the invitation from standard input" }])
        .guard(Guard::Public)
        .positional(&["invitation"])
        .stdin("invitation")
        .limits(Limits { per_second: 10, burst: 100, ..Limits::default() })
        .scope(Scope::Leader)
        .idempotency(Idempotency::Keyed)
        .errors(WRITE_ERRORS)
        .text(super::token_text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Login, OpError> {
    let (invitation, now) = (TokenHash::of(input.invitation.trim()), call.clock.now().wall);
    // Checked here as well, so that strangers cannot write to the log.
    let metadata = latest(&call).await?;
    let user = metadata.access.invited(&invitation, now).map_err(|(code, message)| OpError::new(code, message))?;
    let (token, expires) = (auth::token_text(&random(&call)?), now.plus(auth::limits::LOGIN_LIFETIME));
    super::change_secret(&call, AccessChange::Redeem { invitation, login: TokenHash::of(&token), expires }).await?;
    Ok(Login { token, user: user.to_owned(), expires_ms: expires.0 })
}
