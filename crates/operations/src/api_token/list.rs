//! `api-token.list`: the tokens of programs, without their secrets.

use auth::Role;
use itertools::Itertools;
use metadata::TokenHolder;
use ports::Ports;
use rpc::{Call, Column, Example, Guard, Method, OpError, Operation, Permission, READ_ERRORS};
use schemars::JsonSchema;
use serde::Serialize;

use crate::access;
use crate::listing::ReadInput;

#[derive(Serialize, JsonSchema)]
struct Output {
    tokens: Vec<TokenView>,
}

#[derive(Serialize, JsonSchema)]
struct TokenView {
    name: String,
    roles: Vec<String>,
    /// `valid` or `expired`.
    state: &'static str,
    /// In RFC 3339.
    expires: String,
    created_by: String,
}

const COLUMNS: &[Column] = &[
    Column::plain("TOKEN", "/name"),
    Column::plain("ROLES", "/roles"),
    Column::plain("STATE", "/state"),
    Column::plain("EXPIRES", "/expires"),
    Column::plain("CREATED BY", "/created_by"),
];

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("api-token.list", "List API tokens", (Method::Get, "/v1/api-tokens"), run)
        .docs("Expired tokens are listed until they are revoked. Secrets are never shown.")
        .examples(&[Example { command: "muster api-token list", says: "roles and expiry dates" }])
        .permission(Permission::Admin)
        .guard(Guard::Handler)
        .errors(READ_ERRORS)
        .table("/tokens", COLUMNS, "there are no API tokens")
}

async fn run(call: Call<Ports>, input: ReadInput) -> Result<Output, OpError> {
    let (metadata, now) = (input.read(&call).await?, call.clock.now().wall);
    let views = metadata.access.tokens.values().filter_map(|token| match &token.holder {
        TokenHolder::Service { name, grants, created_by } if call.principal.may(Role::Admin, name) => Some(TokenView {
            name: name.clone(),
            roles: access::roles(grants),
            state: if now < token.expires { "valid" } else { "expired" },
            expires: access::expiry::text(token.expires),
            created_by: created_by.clone(),
        }),
        _ => None,
    });
    Ok(Output { tokens: views.sorted_by(|one, other| one.name.cmp(&other.name)).collect() })
}
