//! `access.logout`: ends the caller's login.

use auth::Identity;
use metadata::AccessChange;
use ports::Ports;
use rpc::{Call, Example, Guard, Idempotency, Method, NoInput, OpError, Operation, Scope, WRITE_ERRORS};
use schemars::JsonSchema;
use serde::Serialize;

#[derive(Serialize, JsonSchema)]
struct Output {
    /// False if the call was not made with the token of a login.
    ended: bool,
}

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/logout");
    Operation::new("access.logout", "End the login that makes this call, as `muster logout` does", route, run)
        .docs("Its token stops working. An API token is not affected: use `api-token revoke`.")
        .examples(&[Example { command: "muster access logout", says: "for programs; people use `muster logout`" }])
        .guard(Guard::Login)
        .scope(Scope::Leader)
        .idempotency(Idempotency::Idempotent)
        .errors(WRITE_ERRORS)
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    let Identity::Token(hash) = call.principal.identity else { return Ok(Output { ended: false }) };
    let ended =
        call.context.core.metadata().access.tokens.get(&hash).is_some_and(|token| token.holder.user().is_some());
    if ended {
        super::change(&call, AccessChange::RevokeToken { hash }).await?;
    }
    Ok(Output { ended })
}
