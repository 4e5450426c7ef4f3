//! `user.password`: replaces a user's password.

use auth::Identity;
use metadata::{AccessChange, UserChange};
use ports::Ports;
use rpc::{Call, Example, Guard, Idempotency, Local, Method, OpError, Operation, Scope, WRITE_ERRORS, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::access;
use crate::common::latest;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The user.
    #[schemars(length(min = 1, max = 128))]
    name: String,
    /// The password, of at least 8 bytes. Without it, one is generated.
    password: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    name: String,
    /// The generated password, shown only once; null if one was given.
    password: Option<String>,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("user.password", "Set a new password", (Method::Put, "/v1/users/{name}/password"), run)
        .docs(
            "Users can set their own, administrators that of others. It ends the user's logins, except for the one \
             that makes this call.",
        )
        .examples(&[Example { command: "muster user password billing", says: "generate one and show it once" }])
        .guard(Guard::Login)
        .positional(&["name"])
        .local(&[("password", Local::Secret)])
        .limits(super::hashing_limits())
        .scope(Scope::Leader)
        .idempotency(Idempotency::Keyed)
        .errors(WRITE_ERRORS)
        .text(text)
}

async fn run(call: Call<Ports>, Input { name, password }: Input) -> Result<Output, OpError> {
    if call.principal.name != name {
        crate::access::credentials::require_manager(&call, &*latest(&call).await?, &name)?;
    }
    Ok(Output { password: replace(&call, &name, password.as_deref()).await?, name })
}

/// Returns the new password if none was given.
pub(super) async fn replace(call: &Call<Ports>, name: &str, given: Option<&str>) -> Result<Option<String>, OpError> {
    let (record, password) = crate::access::credentials::new_password(call, given)?;
    let kept = if let Identity::Token(hash) = call.principal.identity { Some(hash) } else { None };
    let change = UserChange::SetPassword(record, kept);
    access::change_secret(call, AccessChange::ChangeUser { name: name.to_owned(), change }).await?;
    Ok(password)
}

fn text(output: Output) -> String {
    format!("user {} has a new password{}", human::one_line(&output.name), super::password_line(output.password))
}
