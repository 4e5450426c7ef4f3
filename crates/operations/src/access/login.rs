//! `access.login`: exchanges a password for a token.

use auth::Identity;
use metadata::TokenHolder;
use ports::Ports;
use rpc::{Call, Example, Guard, Idempotency, Method, OpError, Operation, Scope, WRITE_ERRORS};
use schemars::JsonSchema;
use serde::Deserialize;

use super::Login;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Let the token expire sooner than usual.
    #[schemars(range(min = 1))]
    lifetime_ms: Option<u64>,
}

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/login");
    Operation::new("access.login", "Exchange a password for a token, as `muster login` does", route, run)
        .docs(
            "Send user name and password as `Authorization: Basic`. The token has the user's current roles, and \
                 lasts for 90 days or until the password is changed.",
        )
        .examples(&[Example { command: "muster access login", says: "for programs; people use `muster login`" }])
        .guard(Guard::Login)
        .scope(Scope::Leader)
        .idempotency(Idempotency::Keyed)
        .errors(WRITE_ERRORS)
        .text(super::token_text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Login, OpError> {
    super::require_enabled(&call.context.core.metadata())?;
    // A token that could renew itself would never expire.
    let Identity::User { name, .. } = &call.principal.identity else {
        return Err(OpError::failed_precondition("only a password can be exchanged for a token")
            .hint("use `muster login`, or send `Authorization: Basic`"));
    };
    let lifetime = auth::limits::LOGIN_LIFETIME.min(base::Millis(input.lifetime_ms.unwrap_or(u64::MAX)));
    let expires = call.clock.now().wall.plus(lifetime);
    super::issue_login(&call, TokenHolder::User(name.clone()), expires).await
}
