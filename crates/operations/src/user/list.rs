//! `user.list`: users and their roles.

use auth::Role;
use metadata::UserRecord;
use ports::Ports;
use rpc::{Call, Column, Example, Guard, Method, OpError, Operation, Permission, READ_ERRORS};
use schemars::JsonSchema;
use serde::Serialize;

use crate::access;
use crate::common::age_ms;
use crate::listing::ReadInput;

#[derive(Serialize, JsonSchema)]
struct Output {
    users: Vec<UserView>,
}

#[derive(Serialize, JsonSchema)]
struct UserView {
    name: String,
    /// Each as `ROLE` or `ROLE:PREFIX`.
    roles: Vec<String>,
    /// What the user can log in with: `password`, `certificate`, `login` (a token from `muster login`), `invitation`.
    credentials: Vec<&'static str>,
    age_ms: u64,
}

const COLUMNS: &[Column] = &[
    Column::plain("USER", "/name"),
    Column::plain("ROLES", "/roles"),
    Column::plain("CREDENTIALS", "/credentials"),
    Column::duration("AGE", "/age_ms"),
];

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("user.list", "List users and their roles", (Method::Get, "/v1/users"), run)
        .docs("An administrator of a prefix sees the users who have a name or a role within it.")
        .examples(&[Example { command: "muster user list", says: "who may do what" }])
        .permission(Permission::Admin)
        .guard(Guard::Handler)
        .errors(READ_ERRORS)
        .table("/users", COLUMNS, "there are no users")
}

async fn run(call: Call<Ports>, input: ReadInput) -> Result<Output, OpError> {
    let (metadata, now) = (input.read(&call).await?, call.clock.now().wall);
    let valid = metadata.access.tokens.values().filter(|token| now < token.expires);
    let tokens: std::collections::BTreeSet<_> =
        valid.map(|token| (token.holder.user(), token.holder.is_invitation())).collect();
    let view = |user: &UserRecord| {
        let credentials = [
            ("password", !user.password.is_empty()),
            ("certificate", user.certificates.iter().any(|(_, expires)| now < *expires)),
            ("login", tokens.contains(&(Some(&user.name), false))),
            ("invitation", tokens.contains(&(Some(&user.name), true))),
        ];
        let credentials = credentials.into_iter().filter_map(|(kind, has)| has.then_some(kind)).collect();
        UserView {
            name: user.name.clone(),
            roles: access::roles(&user.grants),
            credentials,
            age_ms: age_ms(&call, user.created),
        }
    };
    let administers = |name: &str| call.principal.may(Role::Admin, name);
    let shown = |user: &&UserRecord| administers(&user.name) || user.grants.iter().any(|it| administers(&it.prefix));
    Ok(Output { users: metadata.access.users.values().filter(shown).map(view).collect() })
}
