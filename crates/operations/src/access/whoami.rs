//! `access.whoami`: the caller, as the cluster sees them.

use auth::{AccessMode, Identity, Principal};
use ports::Ports;
use rpc::{Call, Example, Guard, Method, NoInput, OpError, Operation, READ_ERRORS, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Output {
    name: String,
    /// `socket`, `password`, `token`, `certificate`, `sso` or `none`.
    method: String,
    /// Each as `ROLE` or `ROLE:PREFIX`.
    pub roles: Vec<String>,
    /// When the token expires, in RFC 3339; null without one.
    expires: Option<String>,
    /// Whether the cluster requires logins.
    mode: AccessMode,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("access.whoami", "Show who you are logged in as, and your roles", (Method::Get, "/v1/whoami"), run)
        .docs("It needs no role.")
        .examples(&[Example { command: "muster whoami", says: "find out why a command is refused" }])
        .guard(Guard::Login)
        .words(&["whoami"])
        .errors(READ_ERRORS)
        .text(text)
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    let (Principal { name, identity, grants }, access) = (call.principal, &call.context.core.metadata().access);
    let expires = match &identity {
        Identity::Token(hash) => access.tokens.get(hash).map(|token| token.expires),
        Identity::External { expires, .. } => Some(*expires),
        _ => None,
    };
    let (roles, expires) = (super::roles(&grants), expires.map(super::expiry::text));
    Ok(Output { name, method: identity.method().into(), roles, expires, mode: access.mode })
}

fn text(output: Output) -> String {
    let until = output.expires.map(|time| format!(", until {time}")).unwrap_or_default();
    let roles = crate::access::roles_text(&output.name, &output.roles);
    format!("{roles} (login: {}{until})", human::one_line(&output.method))
}
